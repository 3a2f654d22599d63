//! Has the linker put together what an idle node runs (`layout/README.md`).

use std::env;

const SCRIPT: &str = "layout/idle.ld";

fn main() {
    println!("cargo::rerun-if-changed={SCRIPT}");
    let said = |name: &str| env::var(name).unwrap_or_default();
    let flags = said("CARGO_ENCODED_RUSTFLAGS");
    // Other linkers take minutes for it, or do not read it.
    let is_usual = said("RUSTC_LINKER").is_empty() && !flags.contains("link");
    let has_lld = said("TARGET") == "x86_64-unknown-linux-gnu" && is_usual;
    let is_told = said("CARGO_CFG_TARGET_OS") == "linux" && flags.contains("-fuse-ld=lld");
    if (has_lld || is_told) && flags.contains("mangling-version=v0") {
        let folder = said("CARGO_MANIFEST_DIR");
        println!("cargo::rustc-link-arg-bins=-T{folder}/{SCRIPT}");
    }
}
