//! Rebuilds the crate when a file of the console is added, changed or removed.

fn main() {
    println!("cargo::rerun-if-changed=web");
}
