//! Compiles the init process of containers, which needs other linker options than the rest of the workspace.

use std::env;
use std::path::Path;
use std::process::Command;

const SOURCE: &str = "src/init/program.rs";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let variable = |name| env::var(name).unwrap_or_else(|_| panic!("cargo sets {name}"));
    let program = Path::new(&variable("OUT_DIR")).join("init");
    if !["x86_64", "aarch64", "riscv64"].contains(&variable("CARGO_CFG_TARGET_ARCH").as_str()) {
        return std::fs::write(program, []).expect("the output directory is writable");
    }
    let mut rustc = Command::new(variable("RUSTC"));
    rustc.args([SOURCE, "--edition=2024", "--target", &variable("TARGET")]);
    rustc.args(["-Dunsafe_code", "-o"]).arg(program);
    rustc.args([
        "-Copt-level=2",
        "-Cpanic=abort",
        "-Cstrip=symbols",
        "-Crelocation-model=static",
        "-Clink-args=-nostdlib -static",
    ]);
    rustc.args(env::var("RUSTC_LINKER").map(|it| format!("-Clinker={it}")));
    let status = rustc.status().expect("cargo has found rustc");
    assert!(status.success(), "cannot compile {SOURCE}");
}
