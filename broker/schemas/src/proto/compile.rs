//! Compiles a file and its references into a descriptor. Imports resolve only to the references and the
//! [well-known](super::well_known) files.

use std::collections::HashMap;

use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage, Value};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use super::{print, well_known};
use crate::Source;

/// The file name under which the schema itself is compiled.
const ROOT_FILE: &str = "default";
/// Limit on nested brackets and on the components of a name, because the Protobuf libraries recurse on both.
pub(super) const MAX_NESTING: usize = 32;

pub(super) const IMPORT_HINT: &str = "imports are not fetched, so register the file and list it in references";

struct ImportResolver {
    root: File,
    references: HashMap<String, File>,
}

impl FileResolver for ImportResolver {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        match (self.references.get(name), well_known::file_source(name)) {
            _ if name == ROOT_FILE => Ok(self.root.clone()),
            (Some(file), _) => Ok(file.clone()),
            (None, Some(text)) => File::from_source(name, &text),
            (None, None) => GoogleFileResolver::new().open_file(name),
        }
    }
}

pub(super) fn from_text(text: &str, sources: &[Source<'_>]) -> Result<FileDescriptor, String> {
    compile(parse(ROOT_FILE, text)?, sources)
}

pub(super) fn from_descriptor(mut bytes: Vec<u8>, sources: &[Source<'_>]) -> Result<FileDescriptor, String> {
    let unreadable = |error| format!("the schema is base64, but not a file descriptor: {error}");
    let described = DynamicMessage::decode(FileDescriptorProto::default().descriptor(), bytes.as_slice());
    if has_uninterpreted_options(&described.map_err(unreadable)?) {
        return Err(
            "the descriptor has uninterpreted options: send it as protoc writes it, or send the .proto".to_owned(),
        );
    }
    // Override the file name by appending the field again: the last occurrence wins.
    bytes.extend([1 << 3 | 2, ROOT_FILE.len() as u8]);
    bytes.extend(ROOT_FILE.bytes());
    compile(
        File::decode_file_descriptor_proto(bytes.as_slice()).map_err(unreadable)?,
        sources,
    )
}

/// If a descriptor uses Confluent's options without importing them, adds the import and returns the printed and
/// compiled file.
pub(super) fn with_confluent_options(mut bytes: Vec<u8>, sources: &[Source<'_>]) -> Option<(String, FileDescriptor)> {
    const CONFLUENT_META_IMPORT: &str = "confluent/meta.proto";
    let imports = FileDescriptorProto::decode(bytes.as_slice()).ok()?.dependency;
    if imports.iter().any(|it| it == CONFLUENT_META_IMPORT) {
        return None;
    }
    bytes.extend([3 << 3 | 2, CONFLUENT_META_IMPORT.len() as u8]);
    bytes.extend(CONFLUENT_META_IMPORT.bytes());
    let file = from_descriptor(bytes, sources).ok()?;
    Some((print::print_file(&file, false), file)).filter(|(text, _)| text.contains("(.confluent."))
}

fn compile(root: File, sources: &[Source<'_>]) -> Result<FileDescriptor, String> {
    let references = sources
        .iter()
        .map(|it| Ok((it.name.to_owned(), parse(it.name, it.text)?)));
    let references = references.collect::<Result<_, String>>()?;
    let mut compiler = Compiler::with_file_resolver(ImportResolver { root, references });
    compiler.open_file(ROOT_FILE).map_err(error_message)?;
    let file = compiler.descriptor_pool().get_file_by_name(ROOT_FILE);
    file.ok_or_else(|| "not a Protobuf file".to_owned())
}

fn parse(name: &str, text: &str) -> Result<File, String> {
    if max_nesting(text) > MAX_NESTING {
        return Err(format!(
            "the schema has more than {MAX_NESTING} levels of brackets, or parts in a name"
        ));
    }
    File::from_source(name, text).map_err(error_message)
}

fn error_message(error: Error) -> String {
    // Only the `Debug` output includes the line and column.
    let text = format!("{error:?}");
    let text = text.strip_prefix("default:").unwrap_or(&text).trim_start();
    match error.is_file_not_found() {
        true => format!("{text}: {IMPORT_HINT}"),
        false => text.to_owned(),
    }
}

/// Detects uninterpreted options, which contain text that has not been validated.
fn has_uninterpreted_options(message: &DynamicMessage) -> bool {
    let within = |value: &Value| value.as_message().is_some_and(has_uninterpreted_options);
    message.fields().any(|(field, value)| {
        field.name() == "uninterpreted_option"
            || within(value)
            || value.as_list().is_some_and(|list| list.iter().any(within))
    })
}

/// Returns the maximum bracket depth or number of dots in a name, ignoring strings and comments.
fn max_nesting(text: &str) -> usize {
    let (mut max, mut open, mut dots) = (0, 0usize, 0);
    let mut rest = text.chars().peekable();
    while let Some(next) = rest.next() {
        match next {
            '{' | '<' | '[' => open += 1,
            '}' | '>' | ']' => open = open.saturating_sub(1),
            '.' => dots += 1,
            ';' | '=' | ',' | ':' => dots = 0,
            '"' | '\'' => {
                while let Some(inner) = rest.next().filter(|it| *it != next && *it != '\n') {
                    rest.next_if(|_| inner == '\\');
                }
            }
            '#' => _ = rest.find(|it| *it == '\n'),
            '/' if rest.next_if_eq(&'/').is_some() => _ = rest.find(|it| *it == '\n'),
            '/' if rest.next_if_eq(&'*').is_some() => {
                while rest
                    .next()
                    .is_some_and(|inner| inner != '*' || rest.next_if_eq(&'/').is_none())
                {}
            }
            _ => {}
        }
        max = max.max(open).max(dots);
    }
    max
}
