//! Protobuf (`proto2` and `proto3`). A schema is a `.proto` file, or a base64 descriptor that [`print`] converts to
//! one.
//!
//! The stored text is printed from the file's [`syntax`], by [`rewrite`] and [`canonical`].
//!
//! A payload starts with the index path of its message type in the file. [`validate`] and [`decode`] read payloads,
//! [`encode`] and [`update`] write them, and [`compatibility`] compares two files.

mod canonical;
mod compatibility;
mod compile;
mod connect;
mod decode;
mod encode;
mod lenient;
mod options;
mod print;
mod rewrite;
mod syntax;
mod update;
mod validate;
mod well_known;
mod wire_value;

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use crate::schema::SchemaTextForms;
use crate::{Invalid, Source};

/// Number of the descriptor field that holds comments and source locations.
const SOURCE_CODE_INFO: u32 = 9;
/// Estimated memory per message type, including imported types.
const MEMORY_PER_MESSAGE_TYPE: usize = 16 << 10;

/// A compiled file with its imports, and its only top-level message that no other message uses.
pub(crate) struct Proto(FileDescriptor, Option<MessageDescriptor>);

impl Proto {
    pub(crate) fn parse(text: &str, sources: &[Source<'_>]) -> Result<(Self, SchemaTextForms), Invalid> {
        let parse = || {
            let descriptor = BASE64_STANDARD.decode(text.trim()).ok();
            let text = match &descriptor {
                Some(descriptor) => print::print_file(&compile::from_descriptor(descriptor.clone(), sources)?, false),
                None => text.to_owned(),
            };
            let strict = compile::from_text(&text, sources);
            let is_strict = strict.is_ok();
            let file = strict.or_else(|error| lenient::compile(&text, sources, error))?;
            let annotated = descriptor
                .clone()
                .and_then(|it| compile::with_confluent_options(it, sources));
            let (printed, pool) = match &annotated {
                Some((text, file)) => (text, file.parent_pool()),
                None => (&text, file.parent_pool()),
            };
            let canonical = syntax::parse(printed).map(|mut tree| {
                if descriptor.is_some() {
                    rewrite::adjust_printed_descriptor(&mut tree);
                }
                rewrite::canonicalize(&mut tree);
                let plain = canonical::format_file(&tree);
                rewrite::normalize(&mut tree, pool);
                [plain, canonical::format_file(&tree)]
            });
            let canonical = canonical.unwrap_or_else(|| [text.clone(), text.clone()]);
            let forms = SchemaTextForms {
                // Lenient compilation drops parts of the source, so its descriptor cannot identify the schema.
                same: match is_strict {
                    true => [false, true].map(|sorts| print::print_file(&file, sorts)),
                    false => canonical.clone(),
                },
                equivalent: canonical.clone(),
                canonical,
                text,
            };
            let outer = encode::outer_message(&file);
            Ok((Proto(file, outer), forms))
        };
        // The Protobuf libraries can panic on malformed descriptors from untrusted clients.
        let parsed = std::panic::catch_unwind(parse);
        parsed
            .unwrap_or_else(|_| Err("the descriptor is inconsistent".to_owned()))
            .map_err(Invalid)
    }

    pub(crate) fn without_extensions(text: &str) -> Option<String> {
        let mut tree = syntax::parse(text)?;
        rewrite::canonicalize(&mut tree);
        rewrite::remove_extensions(&mut tree);
        Some(canonical::format_file(&tree))
    }

    /// The index path of each declared message. Implicit map entry types take up an index too.
    pub(crate) fn message_index_paths(&self) -> BTreeMap<String, Vec<i32>> {
        let all = self.0.parent_pool().all_messages();
        let own = all.filter(|it| it.parent_file() == self.0 && !it.is_map_entry());
        own.map(|it| (it.full_name().to_owned(), it.path().to_vec())).collect()
    }

    pub(crate) fn descriptor_base64(&self) -> String {
        let (whole, mut kept) = (self.0.encode_to_vec(), Vec::new());
        let mut rest = whole.as_slice();
        while let (before, Ok((number, _))) = (rest, wire_value::read_field(&mut rest, 0)) {
            if number != SOURCE_CODE_INFO {
                kept.extend_from_slice(&before[..before.len() - rest.len()]);
            }
        }
        BASE64_STANDARD.encode(kept)
    }

    pub(crate) fn memory_size(&self) -> usize {
        self.0.parent_pool().all_messages().len() * MEMORY_PER_MESSAGE_TYPE
    }
}

#[cfg(test)]
mod tests;
