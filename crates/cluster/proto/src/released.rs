//! Checks that released definitions never change, because nodes of other releases use them. The `call` crate includes
//! this file too.

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use std::collections::BTreeSet;

const PROTOCOL: &str = include_str!("../../../../proto/tandem/v1/released.txt");
const STORED: &str = include_str!("../../../../proto/tandem/stored/v1/released.txt");

#[test]
fn nothing_that_was_released_has_changed() {
    let files = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
    let files: prost_types::FileDescriptorSet = prost::Message::decode(&files[..]).expect("valid descriptors");
    let now: BTreeSet<String> = files.file.iter().flat_map(lines).collect();
    let path = format!("proto/{}/released.txt", files.file[0].package().replace('.', "/"));
    let released = if path.contains("stored") { STORED } else { PROTOCOL };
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
