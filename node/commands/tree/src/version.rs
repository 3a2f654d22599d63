//! `shoal version`: the package version, the commit and the supported format levels of this binary.

use serde::Serialize;
use shoal_api::FormatLevel;
use shoal_cli::list::confirm;
use shoal_cli::output::OutputForm;
use shoal_host::failure::Failure;

#[derive(Serialize)]
struct Version {
    version: &'static str,
    /// Absent if the binary was not built from a git checkout.
    commit: Option<&'static str>,
    min_level: FormatLevel,
    max_level: FormatLevel,
}

/// Prints the version.
///
/// # Errors
/// Standard output cannot be written.
pub fn run(form: OutputForm, commit: Option<&'static str>) -> Result<(), Failure> {
    let build = Version {
        version: env!("CARGO_PKG_VERSION"),
        commit,
        min_level: FormatLevel::FIRST,
        max_level: FormatLevel::NEWEST,
    };
    let text = format!(
        "shoal {}\ncommit {}\nformat levels {} to {}\n",
        build.version,
        build.commit.unwrap_or("unknown"),
        build.min_level,
        build.max_level
    );
    let document = serde_json::to_value(build).expect("a version is plain data");
    confirm(form, &document, &text)
}
