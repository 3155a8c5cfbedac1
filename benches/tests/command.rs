//! The benchmark driver as a command.

use std::process::Command;

#[test]
fn regression_without_an_earlier_build_is_refused() {
    let output = Command::new(env!("CARGO_BIN_EXE_benches")).arg("regression").output().expect("it starts");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && printed.contains("--before"), "{printed}");
}
