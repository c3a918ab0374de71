//! Protobuf, `proto2` and `proto3`: a schema is a `.proto` file, or its descriptor in base64, of which [`print`] makes one.
//!
//! A payload begins with the place of its message in the file. [`validate`] and [`decode`] read it, [`encode`] makes it, [`compatibility`] looks at two files.

mod compatibility;
mod compile;
mod decode;
mod encode;
mod item;
mod options;
mod print;
mod validate;
mod well_known;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::FileDescriptor;

use crate::schema::Forms;
use crate::{Invalid, Source};

/// The field of a descriptor that has comments and lines.
const SOURCE_CODE_INFO: u32 = 9;
/// What a message takes in memory, also one of a file that is imported.
const MESSAGE_BYTES: usize = 16 << 10;

/// A file with those that it imports.
pub(crate) struct Proto(FileDescriptor);

impl Proto {
    pub(crate) fn parse(text: &str, sources: &[Source<'_>]) -> Result<(Self, Forms), Invalid> {
        let parse = || {
            let text = match BASE64_STANDARD.decode(text.trim()) {
                Ok(descriptor) => print::file(&compile::descriptor(descriptor, sources)?, false),
                Err(_) => text.to_owned(),
            };
            let file = compile::text(&text, sources)?;
            let forms = Forms {
                text,
                plain: print::file(&file, false),
                normal: print::file(&file, true),
            };
            Ok((Proto(file), forms))
        };
        // The libraries trust descriptors more than those of strangers deserve.
        let parsed = std::panic::catch_unwind(parse);
        parsed
            .unwrap_or_else(|_| Err("the descriptor is inconsistent".to_owned()))
            .map_err(Invalid)
    }

    pub(crate) fn serialized(&self) -> String {
        let (whole, mut kept) = (self.0.encode_to_vec(), Vec::new());
        let mut rest = whole.as_slice();
        while let (before, Ok((number, _))) = (rest, item::next(&mut rest, 0)) {
            if number != SOURCE_CODE_INFO {
                kept.extend_from_slice(&before[..before.len() - rest.len()]);
            }
        }
        BASE64_STANDARD.encode(kept)
    }

    pub(crate) fn weight(&self) -> usize {
        self.0.parent_pool().all_messages().len() * MESSAGE_BYTES
    }
}

#[cfg(test)]
mod tests;
