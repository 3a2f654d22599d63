//! A standalone keeper for tests, equivalent to `shoal keeper`.

use std::process::ExitCode;

fn main() -> ExitCode {
    let result = shoal_keeper::Options::parse(std::env::args().skip(1))
        .and_then(|options| shoal_keeper::run(&options));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            shoal_keeper::log_line(format_args!("shoal-keeper: {error}"));
            ExitCode::FAILURE
        }
    }
}
