//! Makes the linker group the code that an idle node runs (`layout/README.md`), and records the git
//! commit for `shoal version`.

use std::env;
use std::path::Path;
use std::process::Command;

const SCRIPT: &str = "layout/idle.ld";

fn main() {
    record_commit();
    println!("cargo::rerun-if-changed={SCRIPT}");
    let said = |name: &str| env::var(name).unwrap_or_default();
    let flags = said("CARGO_ENCODED_RUSTFLAGS");
    // Other linkers take minutes to process the layout script, or do not support it.
    let choices = ["linker", "fuse-ld", "link-self-contained"];
    let is_usual = said("RUSTC_LINKER").is_empty() && !choices.iter().any(|it| flags.contains(it));
    let has_lld = said("TARGET") == "x86_64-unknown-linux-gnu" && is_usual;
    // cargo-zigbuild links with Zig's copy of lld.
    let is_chosen = flags.contains("-fuse-ld=lld") || said("RUSTC_LINKER").contains("zigcc");
    let is_told = said("CARGO_CFG_TARGET_OS") == "linux" && is_chosen;
    // Relocating an unoptimized binary takes a large part of each start, and the tests start it thousands of times.
    if said("PROFILE") == "debug" && has_lld && !flags.contains("crt-static") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    // The script slows linking down, so only `dist` uses it. Cargo names a custom profile only in OUT_DIR.
    let is_dist = Path::new(&said("OUT_DIR"))
        .ancestors()
        .find(|it| it.ends_with("build"))
        .is_some_and(|it| it.ends_with("dist/build"));
    if is_dist && (has_lld || is_told) && flags.contains("mangling-version=v0") {
        let folder = said("CARGO_MANIFEST_DIR");
        println!("cargo::rustc-link-arg-bins=-T{folder}/{SCRIPT}");
    }
}

/// Sets `SHOAL_BUILD_COMMIT` if the source is a git checkout and git is installed.
fn record_commit() {
    // Naming the directory keeps git from finding an unrelated repository above a source archive.
    let rev_parse = |arguments: &[&str]| {
        let mut git = Command::new("git");
        let output = git
            .args(["--git-dir=../.git", "rev-parse"])
            .args(arguments)
            .output()
            .ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        output.status.success().then(|| text.trim().to_owned())
    };
    let Some(commit) = rev_parse(&["--short=12", "HEAD"]) else {
        return;
    };
    println!("cargo::rustc-env=SHOAL_BUILD_COMMIT={commit}");
    for name in ["HEAD", "logs/HEAD"] {
        // Cargo reruns the script on every build if a watched file is missing.
        if let Some(path) = rev_parse(&["--git-path", name]).filter(|path| Path::new(path).exists())
        {
            println!("cargo::rerun-if-changed={path}");
        }
    }
}
