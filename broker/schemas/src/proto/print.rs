//! Prints a descriptor as a `.proto` file without comments. Message order is preserved, including map entry types,
//! because payloads identify messages by index.

use std::collections::{HashSet, VecDeque};

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    ServiceDescriptor, Syntax,
};

use super::compile::MAX_NESTING;
use super::options::{self, in_brackets, quoted};

struct Printer {
    text: String,
    level: usize,
    syntax: Syntax,
    /// Whether to sort imports, fields and enum values.
    sort: bool,
    groups: HashSet<String>,
}

/// The messages of a scope that are not printed yet.
struct PendingMessages {
    all: VecDeque<MessageDescriptor>,
    /// Messages that a field declares implicitly: groups and map entries.
    implicit: HashSet<String>,
}

pub(super) fn print_file(file: &FileDescriptor, sort: bool) -> String {
    let (syntax, proto) = (file.syntax(), file.file_descriptor_proto());
    let mut printer = Printer {
        text: String::new(),
        level: 0,
        syntax,
        sort,
        groups: HashSet::new(),
    };
    printer.print_line(&format!(
        "syntax = \"proto{}\";",
        if syntax == Syntax::Proto3 { 3 } else { 2 }
    ));
    if !file.package_name().is_empty() {
        printer.print_line(&format!("package {};", file.package_name()));
    }
    let mut imports: Vec<_> = proto.dependency.iter().zip(0..).collect();
    if sort {
        imports.sort();
    }
    for (import, index) in imports {
        let public = if proto.public_dependency.contains(&index) {
            "public "
        } else {
            ""
        };
        printer.print_line(&format!("import {public}{};", quoted(import.as_bytes())));
    }
    printer.print_options(&file.options());
    printer.print_scope(file.messages().collect(), Vec::new(), file.extensions().collect());
    file.enums().for_each(|it| printer.print_enum(&it));
    file.services().for_each(|it| printer.print_service(&it));
    printer.text
}

impl Printer {
    fn print_scope(
        &mut self,
        all: VecDeque<MessageDescriptor>,
        mut fields: Vec<FieldDescriptor>,
        extensions: Vec<ExtensionDescriptor>,
    ) {
        let declared = fields
            .iter()
            .filter(|it| it.is_map() || it.is_group())
            .map(FieldDescriptor::kind);
        let declared = declared.chain(
            extensions
                .iter()
                .filter(|it| it.is_group())
                .map(ExtensionDescriptor::kind),
        );
        let implicit = declared.map(|kind| type_name(&kind)).collect();
        let mut pending = PendingMessages { all, implicit };
        // `prost_reflect` returns fields in number order, so restore the declaration order.
        if !self.sort {
            fields.sort_by_key(|field| field.path().last().copied());
        }
        let mut oneofs = HashSet::new();
        for field in &fields {
            let Some(oneof) = field.containing_oneof().filter(|oneof| !oneof.is_synthetic()) else {
                self.print_messages_before(
                    (field.is_map() || field.is_group()).then_some(&field.kind()),
                    &mut pending,
                );
                self.print_field(field.field_descriptor_proto(), &field.kind(), &field.options(), false);
                continue;
            };
            if oneofs.insert(oneof.name().to_owned()) {
                let mut members: Vec<_> = oneof.fields().collect();
                if self.sort {
                    members.sort_by_key(FieldDescriptor::number);
                }
                for group in members.iter().filter(|member| member.is_group()) {
                    self.print_messages_before(Some(&group.kind()), &mut pending);
                }
                self.print_block(&format!("oneof {}", oneof.name()), |this| {
                    this.print_options(&oneof.options());
                    for member in members {
                        this.print_field(member.field_descriptor_proto(), &member.kind(), &member.options(), true);
                    }
                });
            }
        }
        for extension in extensions {
            self.print_messages_before(extension.is_group().then_some(&extension.kind()), &mut pending);
            self.print_block(
                &format!("extend .{}", extension.containing_message().full_name()),
                |this| {
                    this.print_field(
                        extension.field_descriptor_proto(),
                        &extension.kind(),
                        &extension.options(),
                        false,
                    );
                },
            );
        }
        while let Some(message) = pending.all.pop_front() {
            self.print_message(&message, &pending);
        }
    }

    /// Prints the pending messages that precede `declared`, the group or map entry type of the next field.
    fn print_messages_before(&mut self, declared: Option<&Kind>, pending: &mut PendingMessages) {
        let Some(declared) = declared.and_then(Kind::as_message) else {
            return;
        };
        while let Some(message) = pending.all.pop_front_if(|message| message.path() < declared.path()) {
            self.print_message(&message, pending);
        }
    }

    fn print_message(&mut self, message: &MessageDescriptor, pending: &PendingMessages) {
        if !pending.implicit.contains(&format!(".{}", message.full_name())) {
            self.print_block(&format!("message {}", message.name()), |this| {
                this.print_message_body(message)
            });
        }
    }

    fn print_message_body(&mut self, message: &MessageDescriptor) {
        self.print_options(&message.options());
        let (messages, extensions) = (message.child_messages().collect(), message.child_extensions().collect());
        self.print_scope(messages, message.fields().collect(), extensions);
        message.child_enums().for_each(|it| self.print_enum(&it));
        let reserved = message.reserved_ranges().map(|range| ("reserved", range));
        for (word, range) in reserved.chain(message.extension_ranges().map(|range| ("extensions", range))) {
            self.print_line(&format!("{word} {} to {};", range.start, range.end.saturating_sub(1)));
        }
        message.reserved_names().for_each(|name| self.print_reserved_name(name));
    }

    fn print_field(&mut self, field: &FieldDescriptorProto, kind: &Kind, options: &DynamicMessage, is_in_oneof: bool) {
        let suffix = format!(
            "= {}{}",
            field.number(),
            in_brackets(&options::format_field_options(field, kind, options))
        );
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() || self.syntax == Syntax::Proto2 && !is_in_oneof => "optional ",
            Label::Optional => "",
        };
        match kind.as_message() {
            Some(entry) if entry.is_map_entry() => {
                let [key, value] =
                    [entry.map_entry_key_field(), entry.map_entry_value_field()].map(|it| type_name(&it.kind()));
                self.print_line(&format!("map<{key}, {value}> {} {suffix};", field.name()));
            }
            // Print each group only once, because a descriptor may contain a recursive group.
            Some(group) if field.r#type() == Type::Group && self.is_new_group(group) => {
                self.print_block(&format!("{label}group {} {suffix}", group.name()), |this| {
                    this.print_message_body(group)
                });
            }
            _ => self.print_line(&format!("{label}{} {} {suffix};", type_name(kind), field.name())),
        }
    }

    fn is_new_group(&mut self, group: &MessageDescriptor) -> bool {
        self.level < MAX_NESTING && self.groups.insert(group.full_name().to_owned())
    }

    fn print_enum(&mut self, enumeration: &EnumDescriptor) {
        let mut values: Vec<_> = enumeration.values().collect();
        if !self.sort {
            values.sort_by_key(|value| value.path().last().copied());
        }
        self.print_block(&format!("enum {}", enumeration.name()), |this| {
            this.print_options(&enumeration.options());
            for value in values {
                let options = in_brackets(&options::format_all(&value.options()));
                this.print_line(&format!("{} = {}{options};", value.name(), value.number()));
            }
            for range in enumeration.reserved_ranges() {
                this.print_line(&format!("reserved {} to {};", range.start(), range.end()));
            }
            enumeration
                .reserved_names()
                .for_each(|name| this.print_reserved_name(name));
        });
    }

    fn print_service(&mut self, service: &ServiceDescriptor) {
        let side = |message: MessageDescriptor, streams| {
            format!("({}.{})", if streams { "stream " } else { "" }, message.full_name())
        };
        self.print_block(&format!("service {}", service.name()), |this| {
            this.print_options(&service.options());
            for method in service.methods() {
                let input = side(method.input(), method.is_client_streaming());
                let output = side(method.output(), method.is_server_streaming());
                let head = format!("rpc {}{input} returns {output}", method.name());
                this.print_block(&head, |this| this.print_options(&method.options()));
            }
        });
    }

    fn print_reserved_name(&mut self, name: &str) {
        self.print_line(&format!("reserved {};", quoted(name.as_bytes())));
    }

    fn print_options(&mut self, options: &DynamicMessage) {
        for option in options::format_all(options) {
            self.print_line(&format!("option {option};"));
        }
    }

    fn print_block(&mut self, head: &str, inner: impl FnOnce(&mut Self)) {
        if self.level == 0 {
            self.text.push('\n');
        }
        self.print_line(&format!("{head} {{"));
        self.level += 1;
        inner(self);
        self.level -= 1;
        self.print_line("}");
    }

    fn print_line(&mut self, line: &str) {
        self.text.extend([&"  ".repeat(self.level), line, "\n"]);
    }
}

/// The type's name as written in a field declaration.
pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(enumeration) => format!(".{}", enumeration.full_name()),
        scalar => format!("{scalar:?}").to_lowercase(),
    }
}
