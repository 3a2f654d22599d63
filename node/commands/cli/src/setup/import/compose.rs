//! `shoal import compose`: prints the native equivalent of a Compose project.

use std::path::PathBuf;

use clap::Args;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::export::Specs;
use shoal_v1::warning::Code;
use shoal_workload::Workload;

use crate::definitions::compose::Project;
use crate::definitions::{self, ComposeFlags, VariableFlags, Warnings};
use crate::output::{OutputForm, note, print_json, print_text, warn};

/// `shoal import compose`.
#[derive(Clone, Debug, Args)]
pub struct ProjectFlags {
    #[command(flatten)]
    compose: ComposeFlags,
    /// Print the merged Compose file as JSON, without translating it.
    #[arg(long)]
    normalized: bool,
    /// A Compose file, followed by its overrides.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

pub(super) fn import(form: OutputForm, flags: &ProjectFlags) -> Result<(), Failure> {
    if flags.normalized {
        return print_json(&definitions::normalize(&flags.files, &flags.compose)?);
    }
    let variables = VariableFlags {
        compose: flags.compose.clone(),
        ..VariableFlags::default()
    };
    let all = definitions::load(&flags.files, &variables, Warnings::Print)?;
    let (project, mut specs) = (Project::of(&all), Specs::default());
    for one in all {
        let (name, document) = (
            one.name.trim_start_matches('/').to_owned(),
            &mut specs.document,
        );
        match (one.project.and(one.native), one.sites) {
            (None, _) => {
                let why = format!(
                    "{}: expected a Compose file, with the key `services`",
                    one.origin
                );
                return Err(Failure::new(Exit::Usage, why, ""));
            }
            (Some(_), Some(sites)) => specs.multi_site.push(sites),
            (Some(Workload::Service(it)), None) => _ = document.service.insert(name, *it),
            (Some(Workload::Job(it)), None) => _ = document.job.insert(name, *it),
            (Some(Workload::Lane(it)), None) => _ = document.lane.insert(name, *it),
        }
    }
    for name in project.iter().flat_map(|it| it.secrets.keys()) {
        note(
            Code::NotConverted,
            format!(
                "the output omits the value of a secret; store it with `shoal secret set {name}`"
            ),
        );
    }
    for (volume, path) in project.iter().flat_map(|it| &it.data) {
        let path = path.display();
        warn(
            Code::NotConverted,
            format!(
                "the output omits the data in {path}; to copy it into the volume {volume}, apply the Compose file first"
            ),
        );
    }
    for path in project.iter().flat_map(|it| it.bundles.values()) {
        warn(
            Code::NotConverted,
            format!(
                "the output omits the files of {}; to upload them, apply the Compose file first",
                path.display()
            ),
        );
    }
    print_text(&match form {
        OutputForm::Table => specs.to_toml(),
        OutputForm::Json => specs.to_json(),
    })
}
