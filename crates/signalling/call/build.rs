//! Compiles `proto/tandem/stored/v1`, without protoc.

use protox::prost::Message as _;
use std::path::PathBuf;

/// Relative to the crate, because an absolute path could point into another clone that shares the target directory.
const ROOT: &str = "../../../proto";
/// Large fields that most calls lack.
const BOXED: &[&str] = &[
    "CdrExtension.terms",
    "CdrExtension.findings",
    "CdrExtension.stir",
    "CdrExtension.audio",
    "Findings.transfer",
    "CheckpointExtension.received_stir",
    "CheckpointExtension.signed",
    "CheckpointExtension.other_signed",
    "CheckpointExtension.onward",
    "CheckpointExtension.siprec",
    "CheckpointExtension.transfer",
    "CheckpointExtension.actions",
    "CheckpointExtension.waiting",
    "CheckpointExtension.waiting_phone",
    "CheckpointExtension.services",
    "CheckpointExtension.findings",
    "LegCharges.terms",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let names = ["tandem/stored/v1/cdr.proto", "tandem/stored/v1/checkpoint.proto"];
    names.iter().for_each(|name| println!("cargo:rerun-if-changed={ROOT}/{name}"));
    let files = protox::compile(names, [ROOT])?;
    std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("descriptors.bin"), files.encode_to_vec())?;
    let mut config = prost_build::Config::new();
    for field in BOXED {
        config.boxed(format!(".tandem.stored.v1.{field}"));
    }
    Ok(config.compile_fds(files)?)
}
