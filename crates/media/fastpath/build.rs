//! Compiles the eBPF programs with clang, if the `ebpf` feature is enabled.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=bpf");
    println!("cargo::rerun-if-env-changed=CLANG");
    if env::var_os("CARGO_FEATURE_EBPF").is_some() {
        ["forward", "steer"].into_iter().for_each(compile);
    }
}

fn compile(program: &str) {
    let source = format!("bpf/{program}.c");
    let variable = |name| env::var(name).expect("cargo sets it");
    let clang = env::var("CLANG").unwrap_or_else(|_| "clang".to_owned());
    let target = if variable("CARGO_CFG_TARGET_ENDIAN") == "big" { "bpfeb" } else { "bpfel" };
    // Debian keeps <asm/types.h> there, and clang does not search it for a BPF target.
    let includes = format!("/usr/include/{}-linux-gnu", variable("CARGO_CFG_TARGET_ARCH"));
    let status = Command::new(&clang)
        .args(["-target", target, "-mcpu=v3", "-O2", "-Wall", "-Wextra", "-idirafter", &includes])
        // The maps are described by BTF, which is derived from the debug information.
        .args(["-g", "-fdebug-compilation-dir=.", "-c", &source, "-o"])
        .arg(Path::new(&variable("OUT_DIR")).join(format!("{program}.o")))
        .status();
    assert!(
        status.as_ref().is_ok_and(std::process::ExitStatus::success),
        "{clang} failed to compile {source} ({status:?}); install clang and libbpf-dev with `scripts/install build`"
    );
}
