//! Compiles `proto/tandem/v1`, without protoc.

use prost_types::FileDescriptorProto;
use prost_types::method_options::IdempotencyLevel;
use protox::prost::Message as _;
use std::fs;
use std::path::PathBuf;

/// Relative to the crate, because an absolute path could point into another clone that shares the target directory.
const ROOT: &str = "../../../proto";
const FILES: &str = "calls cdrs control copies events fraud history leader mesh queries raft recordings registrations \
                     settings sip subscriptions takeover trunks visits";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let names: Vec<String> = FILES.split(' ').map(|name| format!("tandem/v1/{name}.proto")).collect();
    names.iter().for_each(|name| println!("cargo:rerun-if-changed={ROOT}/{name}"));
    let mut files = protox::compile(names, [ROOT])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), files.encode_to_vec())?;
    // The `mesh` crate generates its own streams and frames, with tonic.
    files.file.retain(|file| !file.name().ends_with("/mesh.proto"));
    fs::write(out.join("methods.rs"), methods(&files.file))?;
    fs::write(out.join("convert.rs"), convert(&files.file))?;
    prost_build::Config::new().bytes(["."]).btree_map(["."]).compile_fds(files)?;
    Ok(())
}

/// The input of the macro `methods`.
fn methods(files: &[FileDescriptorProto]) -> String {
    let mut rows = String::new();
    for service in files.iter().flat_map(|file| &file.service) {
        for method in &service.method {
            let (service, name) = (service.name(), method.name());
            let [request, reply] = [method.input_type(), method.output_type()].map(|it| it.replace(".tandem.v1.", ""));
            let is_read_only =
                method.options.as_ref().is_some_and(|it| it.idempotency_level() == IdempotencyLevel::NoSideEffects);
            rows += &format!("{name}({request}) -> {reply}, \"/tandem.v1.{service}/{name}\", {is_read_only};\n");
        }
    }
    format!("methods! {{\n{rows}}}\n")
}

/// The macro `convert`, which passes the field names of a message to `convert_fields`.
fn convert(files: &[FileDescriptorProto]) -> String {
    let mut rules = String::new();
    for message in files.iter().flat_map(|file| &file.message_type) {
        let fields: Vec<&str> = message.field.iter().map(|field| field.name()).collect();
        let (name, fields) = (message.name(), fields.join(" "));
        rules += &format!("($type:ty, {name}) => {{ $crate::convert_fields!($type, {name}, {fields}); }};\n");
    }
    let doc =
        "/// `convert!(Type, Message)` implements [`Convert`] for a struct with the same field names as the message.";
    format!("{doc}\n#[macro_export]\nmacro_rules! convert {{\n{rules}}}\n")
}
