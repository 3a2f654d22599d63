//! Translates the text of a Compose file, without any other file and without an environment.

use std::path::Path;

use shoal_compose::{Context, Entry, Files, Report, Request, Translation};
use shoal_document::{Diagnostic, Position};

/// The virtual path of the file. A project without a `name` is named after this directory.
const PATH: &str = "/compose/<editor>";
const NO_FILES: &str = "the console cannot see the files beside a Compose file; use `shoal apply`";

struct Text<'a>(&'a str);

impl Files for Text<'_> {
    fn entry(&self, path: &Path) -> Result<Entry, String> {
        if path == Path::new(PATH).with_file_name(".env") {
            return Ok(Entry::Missing);
        }
        let bytes = self.read(path)?.len() as u64;
        Ok(Entry::File { bytes, mode: 0o644 })
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        (path == Path::new(PATH))
            .then(|| self.0.into())
            .ok_or_else(|| NO_FILES.to_owned())
    }
}

/// The project in the native format.
pub(super) fn translate(
    text: &str,
    context: &Context,
    warnings: &mut Vec<Diagnostic>,
) -> Result<Translation, Vec<Diagnostic>> {
    let request = Request {
        files: vec![PATH.into()],
        ..Request::default()
    };
    let (files, mut report) = (Text(text), Report::default());
    let project = shoal_compose::load(&request, &files, &mut report);
    let own = project.and_then(|it| shoal_compose::translate(&it, &files, context, &mut report));
    let own = own
        .filter(|_| report.errors.is_empty())
        .ok_or(report.errors)?;
    let start = Position { line: 1, column: 1 };
    if let Some(data) = own.data.first() {
        let why = format!(
            "{NO_FILES}, or start with an empty volume by setting this path to `empty` in `x-shoal.mounts`"
        );
        return Err(vec![Diagnostic::new(data.position, why)]);
    }
    if !own.secrets.is_empty() {
        return Err(vec![Diagnostic::new(
            start,
            "only `shoal apply` stores the values of `secrets`, and the passwords in Traefik's labels",
        )]);
    }
    let why =
        "the project is named `compose`; add `name: NAME` to keep it apart from other projects";
    warnings.extend((own.name == "compose").then(|| Diagnostic::new(start, why)));
    warnings.extend(report.warnings);
    Ok(own)
}
