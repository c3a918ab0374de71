//! Compiles files that Confluent's registry accepts and `protoc` does not, such as those of Kafka Connect's converter.
//!
//! The compiler gets a repaired copy: well-known files are imported where they are used, repeated and missing imports are removed,
//! hyphens in packages become underscores, and undefined custom options are removed. The stored text keeps all of these.

use std::collections::{BTreeSet, HashSet};

use prost_reflect::FileDescriptor;

use super::syntax::{self, Element, Kind};
use super::{canonical, compile, rewrite, well_known};
use crate::Source;

/// `original` is the compiler's error for the unmodified file.
pub(super) fn compile(text: &str, sources: &[Source<'_>], original: String) -> Result<FileDescriptor, String> {
    let attempt = |keeps_options| {
        let own = repair_source(text, sources, keeps_options)?;
        let texts: Vec<_> = sources
            .iter()
            .map(|it| repair_source(it.text, sources, keeps_options))
            .collect();
        let others = sources.iter().zip(&texts).map(|(source, text)| Source {
            text: text.as_deref().unwrap_or(source.text),
            ..*source
        });
        Some(compile::from_text(&own, &others.collect::<Vec<_>>()))
    };
    match attempt(true).filter(Result::is_ok).or_else(|| attempt(false)) {
        Some(Ok(file)) => Ok(file),
        // Strip the line and column, which refer to the repaired copy.
        Some(Err(error)) => match error.trim_start_matches(|it: char| it.is_ascii_digit() || ": ".contains(it)) {
            reason if original.ends_with(reason) || original.ends_with(compile::IMPORT_HINT) => Err(original),
            reason => Err(reason.to_owned()),
        },
        None => Err(original),
    }
}

fn repair_source(text: &str, sources: &[Source<'_>], keeps_options: bool) -> Option<String> {
    let mut file = syntax::parse(text)?;
    let (mut needed, mut imported) = (BTreeSet::new(), HashSet::new());
    let package = file.children.iter().find(|it| it.kind == Kind::Package);
    let own = package.map(|it| it.name.clone()).unwrap_or_default();
    let is_proto3 = file
        .children
        .iter()
        .any(|it| it.kind == Kind::Syntax && it.name == "proto3");
    file.walk(&mut |element| {
        // Normalizing sorts negative values before the zero that `proto3` wants first.
        if is_proto3 && element.kind == Kind::Enum {
            element.children.sort_by_key(|it| it.number != 0);
        }
        element
            .options
            .retain(|it| keeps_options || !rewrite::is_third_party_option(it) && element.kind != Kind::Extensions);
        if element.kind == Kind::Package {
            element.name = element.name.replace('-', "_");
        }
        let options = element
            .options
            .iter_mut()
            .filter(|it| it.is_custom)
            .map(|it| &mut it.name);
        for name in options.chain(&mut element.types) {
            *name = name.replace('-', "_");
            let known = well_known::defining_file(name.trim_start_matches('.'));
            if let Some(known) = known.filter(|it| it.package_name() != own) {
                needed.insert(known.name().to_owned());
                // Make the name absolute: in a package such as `io.confluent.shop`, `confluent.X` would resolve to
                // `io.confluent.X`.
                *name = format!(".{}", name.trim_start_matches('.'));
            }
        }
    });
    let exists = |name: &str| sources.iter().any(|it| it.name == name) || well_known::exists(name);
    file.children.extend(needed.into_iter().map(|name| Element {
        kind: Kind::Import,
        name,
        ..Element::default()
    }));
    file.children
        .retain(|it| it.kind != Kind::Import || exists(&it.name) && imported.insert(it.name.clone()));
    Some(canonical::format_in_source_order(&file))
}
