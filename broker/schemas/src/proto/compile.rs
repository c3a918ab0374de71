//! From a file and its references to a descriptor. Imports are found among the references and the [known](super::well_known) files alone.

use std::collections::HashMap;

use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage, Value};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use super::{print, well_known};
use crate::Source;

/// What the file itself is called.
const NAME: &str = "default";
/// Brackets in each other, and parts of one name: the libraries recurse for each.
pub(super) const MAX_NESTING: usize = 32;

pub(super) const NOT_FETCHED: &str = "imports are not fetched, so register the file and list it in references";

struct Files {
    own: File,
    others: HashMap<String, File>,
}

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        match (self.others.get(name), well_known::file(name)) {
            _ if name == NAME => Ok(self.own.clone()),
            (Some(file), _) => Ok(file.clone()),
            (None, Some(text)) => File::from_source(name, &text),
            (None, None) => GoogleFileResolver::new().open_file(name),
        }
    }
}

pub(super) fn text(text: &str, sources: &[Source<'_>]) -> Result<FileDescriptor, String> {
    compile(parse(NAME, text)?, sources)
}

pub(super) fn descriptor(mut bytes: Vec<u8>, sources: &[Source<'_>]) -> Result<FileDescriptor, String> {
    let unreadable = |error| format!("the schema is base64, but not a file descriptor: {error}");
    let described = DynamicMessage::decode(FileDescriptorProto::default().descriptor(), bytes.as_slice());
    if has_raw_options(&described.map_err(unreadable)?) {
        return Err(
            "the descriptor has uninterpreted options: send it as protoc writes it, or send the .proto".to_owned(),
        );
    }
    // Of two names the last one counts.
    bytes.extend([1 << 3 | 2, NAME.len() as u8]);
    bytes.extend(NAME.bytes());
    compile(
        File::decode_file_descriptor_proto(bytes.as_slice()).map_err(unreadable)?,
        sources,
    )
}

/// The text and file of a descriptor that has Confluent's options without importing them, with that import added.
pub(super) fn with_confluent_options(mut bytes: Vec<u8>, sources: &[Source<'_>]) -> Option<(String, FileDescriptor)> {
    const META: &str = "confluent/meta.proto";
    let imports = FileDescriptorProto::decode(bytes.as_slice()).ok()?.dependency;
    if imports.iter().any(|it| it == META) {
        return None;
    }
    bytes.extend([3 << 3 | 2, META.len() as u8]);
    bytes.extend(META.bytes());
    let file = descriptor(bytes, sources).ok()?;
    Some((print::file(&file, false), file)).filter(|(text, _)| text.contains("(.confluent."))
}

fn compile(own: File, sources: &[Source<'_>]) -> Result<FileDescriptor, String> {
    let others = sources
        .iter()
        .map(|it| Ok((it.name.to_owned(), parse(it.name, it.text)?)));
    let others = others.collect::<Result<_, String>>()?;
    let mut compiler = Compiler::with_file_resolver(Files { own, others });
    compiler.open_file(NAME).map_err(told)?;
    let file = compiler.descriptor_pool().get_file_by_name(NAME);
    file.ok_or_else(|| "not a Protobuf file".to_owned())
}

fn parse(name: &str, text: &str) -> Result<File, String> {
    if nesting(text) > MAX_NESTING {
        return Err(format!(
            "the schema has more than {MAX_NESTING} levels of brackets, or parts in a name"
        ));
    }
    File::from_source(name, text).map_err(told)
}

fn told(error: Error) -> String {
    // Only this form has line and column.
    let text = format!("{error:?}");
    let text = text.strip_prefix("default:").unwrap_or(&text).trim_start();
    match error.is_file_not_found() {
        true => format!("{text}: {NOT_FETCHED}"),
        false => text.to_owned(),
    }
}

/// Such options have text in them that nobody has looked at.
fn has_raw_options(message: &DynamicMessage) -> bool {
    let within = |value: &Value| value.as_message().is_some_and(has_raw_options);
    message.fields().any(|(field, value)| {
        field.name() == "uninterpreted_option"
            || within(value)
            || value.as_list().is_some_and(|list| list.iter().any(within))
    })
}

/// The most brackets that are open at once, or dots in one name, outside of strings and comments.
fn nesting(text: &str) -> usize {
    let (mut most, mut open, mut dots) = (0, 0usize, 0);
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
        most = most.max(open).max(dots);
    }
    most
}
