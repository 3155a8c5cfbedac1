//! Compiles `proto/tandem/v1/mesh.proto`, without protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Use a path relative to the crate's directory, where cargo runs this script. An absolute path could point into
    // another clone that shares the target directory.
    let root = "../../../proto";
    println!("cargo:rerun-if-changed={root}/tandem/v1/mesh.proto");
    let files = protox::compile(["tandem/v1/mesh.proto"], [root])?;
    tonic_prost_build::configure().bytes(".").emit_rerun_if_changed(false).compile_fds(files)?;
    Ok(())
}
