//! `shoal get`: prints deployed services and jobs in the native format.

use std::collections::BTreeSet;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::export::{PATH, Specs};
use shoal_spec::model::Document;
use shoal_spec::site_rollouts::{RolloutState, SiteRollout};
use shoal_v1::warning::Code;

use crate::output::{OutputForm, print_text, say, warn};
use crate::site_rollouts;

/// `shoal get`.
#[derive(Args, Clone, Debug)]
pub struct GetFlags {
    /// Services, groups, jobs or lanes. Without a name, everything is printed. The output is TOML, or JSON with `-o json`.
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub names: Vec<String>,
}

/// Prints one file, and a warning for each stored field that the file does not express.
///
/// # Errors
/// [`Exit::NotFound`] for an unknown name, or any other error of the API.
pub fn get(client: &Client, form: OutputForm, flags: &GetFlags) -> Result<(), Failure> {
    let mut all = match flags.names.is_empty() {
        true => fetch(client, PATH)?,
        false => Specs::default(),
    };
    let rollouts = site_rollouts::list(client)?;
    for name in &flags.names {
        let specs = match fetch(client, &format!("{PATH}/{}", encode(name))) {
            Err(failure)
                if failure.exit == Exit::NotFound
                    && rollouts.iter().any(|it| is_named(it, name)) =>
            {
                continue;
            }
            specs => specs?,
        };
        all.document.service.extend(specs.document.service);
        all.document.job.extend(specs.document.job);
        all.document.lane.extend(specs.document.lane);
        all.warnings.extend(specs.warnings);
    }
    for rollout in rollouts {
        if flags.names.is_empty() || flags.names.iter().any(|name| is_named(&rollout, name)) {
            replace_members(&mut all, rollout);
        }
    }
    print_text(&match form {
        OutputForm::Table => all.to_toml(),
        OutputForm::Json => all.to_json(),
    })?;
    for warning in BTreeSet::from_iter(&all.warnings) {
        warn(Code::NotConverted, warning);
    }
    if all.multi_site.is_empty() && all.document == Document::default() {
        say("there are no services or jobs");
    }
    Ok(())
}

/// Whether a definition for many sites has this name, or is in the group of this name.
fn is_named(rollout: &SiteRollout, name: &str) -> bool {
    let own = rollout.wanted.name.trim_start_matches('/');
    let rest = own.strip_prefix(name.trim_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Puts a definition for many sites in the place of the services or jobs that it created.
fn replace_members(all: &mut Specs, rollout: SiteRollout) {
    for member in rollout
        .sites
        .iter()
        .filter_map(|site| site.member.as_deref())
    {
        match member.strip_prefix('/') {
            Some(service) => drop(all.document.service.remove(service)),
            None => drop(all.document.job.remove(member)),
        }
    }
    if rollout.state != RolloutState::Removing {
        all.multi_site.push(rollout.wanted);
    }
}

fn fetch(client: &Client, path: &str) -> Result<Specs, Failure> {
    let document =
        client
            .get(path)
            .map_err(|failure| match failure.code == ErrorCode::NoRoute {
                true => Failure::too_old(
                    "this master cannot convert definitions to the native format",
                    "upgrade it, or use `shoal services -o json` and `shoal jobs -o json`",
                ),
                false => failure,
            })?;
    crate::response::parse(document)
}
