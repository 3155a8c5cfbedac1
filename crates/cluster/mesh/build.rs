//! Compiles `proto/tandem/v1/mesh.proto`, without protoc.

use protox::prost::Message as _;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Use a path relative to the crate's directory, where cargo runs this script. An absolute path could point into
    // another clone that shares the target directory.
    let root = "../../../proto";
    println!("cargo:rerun-if-changed={root}/tandem/v1/mesh.proto");
    let files = protox::compile(["tandem/v1/mesh.proto"], [root])?;
    // For the test of the released fields. As a dev-dependency too, protox would be built differently for `make run` and
    // `make test`, and so would every crate above this one.
    std::fs::write(std::env::var("OUT_DIR")? + "/descriptors.bin", files.encode_to_vec())?;
    tonic_prost_build::configure().bytes(".").emit_rerun_if_changed(false).compile_fds(files)?;
    Ok(())
}
