//! The init process of containers, as an executable that this crate embeds. `program.rs` is its source.

/// A statically linked program that runs as `init -- PROGRAM [ARGUMENT]...`. It is empty on an architecture other than
/// x86-64, AArch64 and RISC-V.
pub const INIT_PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/init"));
