//! Checks that released definitions never change, because nodes of other releases use them.

use crate::ROOT;
use crate::protobuf::{PROTOCOL, STORED, compile};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use std::collections::BTreeSet;

#[test]
fn released_inter_node_messages_are_unchanged() {
    assert_unchanged(PROTOCOL);
}

#[test]
fn released_stored_messages_are_unchanged() {
    assert_unchanged(STORED);
}

fn assert_unchanged(folder: &str) {
    let now: BTreeSet<String> = compile(folder).file.iter().flat_map(lines).collect();
    let path = format!("proto/{folder}/released.txt");
    let released = std::fs::read_to_string(format!("{ROOT}/{path}")).expect("the list is readable");
    let released: BTreeSet<String> = released.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect();
    let lost: Vec<_> = released.difference(&now).collect();
    assert!(lost.is_empty(), "these are released and may not change or go; a change is v2:\n{lost:#?}");
    let new: Vec<_> = now.difference(&released).cloned().collect();
    assert!(new.is_empty(), "add these to {path}:\n{}", new.join("\n"));
}

fn lines(file: &FileDescriptorProto) -> Vec<String> {
    let mut lines = Vec::new();
    for message in &file.message_type {
        message_lines(message, &mut lines);
    }
    file.enum_type.iter().for_each(|kind| enum_lines(kind, &mut lines));
    for service in &file.service {
        lines.extend(service.method.iter().map(|method| {
            let stream = |streaming: bool| if streaming { "stream " } else { "" };
            format!(
                "{}.{}.{}({}{}) -> {}{}",
                file.package(),
                service.name(),
                method.name(),
                stream(method.client_streaming()),
                method.input_type(),
                stream(method.server_streaming()),
                method.output_type()
            )
        }));
    }
    lines
}

fn message_lines(message: &DescriptorProto, lines: &mut Vec<String>) {
    lines.extend(message.field.iter().map(|field| field_line(message, field)));
    message.enum_type.iter().for_each(|kind| enum_lines(kind, lines));
    message.nested_type.iter().for_each(|nested| message_lines(nested, lines));
}

fn field_line(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let repeated = if field.label() == Label::Repeated { "repeated " } else { "" };
    let scalar = !matches!(field.r#type(), Type::Message | Type::Enum);
    let label = if field.proto3_optional() { "optional " } else { repeated };
    let kind = if scalar { format!("{:?}", field.r#type()).to_lowercase() } else { field.type_name().to_owned() };
    let choice = field.oneof_index.and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?));
    let choice =
        choice.filter(|_| !field.proto3_optional()).map(|choice| format!(" in {}", choice.name())).unwrap_or_default();
    format!("{}.{} = {}: {label}{kind}{choice}", message.name(), field.name(), field.number())
}

fn enum_lines(kind: &EnumDescriptorProto, lines: &mut Vec<String>) {
    lines.extend(kind.value.iter().map(|value| format!("{}.{} = {}", kind.name(), value.name(), value.number())));
}
