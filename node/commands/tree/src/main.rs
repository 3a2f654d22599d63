//! The client-only `shoal` binary, for Linux, macOS and Windows.

use std::process::ExitCode;

fn main() -> ExitCode {
    shoal_commands::standalone::main(option_env!("SHOAL_BUILD_COMMIT"))
}
