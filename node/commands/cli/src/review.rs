//! Shows the consequences of a change before it is made, for `--dry-run` and `--fail-on`, and sends `--accept`.

use clap::{Args, ValueEnum};
use serde::Serialize;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::consequences::{ACCEPT, ALLOW_SECOND_WRITER, DryRun, dry_run_path};
use shoal_v1::warning::{Class, Code, Severity, Warning};

use crate::foreign::old_master::lacks_route;
use crate::list::confirm;
use crate::output::placement::counted;
use crate::output::{OutputForm, print_json, report};
use crate::response::{parse, to_json};

/// What a command does about its consequences.
#[derive(Args, Clone, Debug, Default)]
pub struct ReviewFlags {
    /// Show the consequences, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// The classes that fail the command.
    #[command(flatten)]
    pub fail_on: FailOn,
    /// The harms that do not refuse the change.
    #[command(flatten)]
    pub accept: Accept,
}

/// `--accept`.
#[derive(Args, Clone, Debug, Default)]
pub struct Accept {
    /// Make the change despite this harm, such as volume_replaced:/shop/db. A refusal prints the value. Can be repeated.
    #[arg(long = "accept", value_name = "CODE:OBJECT", value_parser = consent)]
    consents: Vec<String>,
}

fn consent(text: &str) -> Result<String, String> {
    let object = text
        .split_once(':')
        .map(|it| it.1)
        .filter(|it| !it.is_empty());
    match object.is_some_and(|object| Code::ALL.iter().any(|it| it.consent(object) == text)) {
        true => Ok(text.to_owned()),
        false => Err("expected the code and the object that the refusal prints, such as volume_replaced:/shop/db".to_owned()),
    }
}

impl Accept {
    /// A client whose changes carry these consents.
    pub(crate) fn confirm(&self, client: &Client) -> Client {
        client.confirming(ACCEPT, &self.consents)
    }
}

/// `--fail-on`.
#[derive(Args, Clone, Debug, Default)]
pub struct FailOn {
    /// Fail, and change nothing, if there is a warning of one of these classes.
    #[arg(long = "fail-on", value_name = "CLASSES", value_delimiter = ',')]
    classes: Vec<Selected>,
}

/// `--allow-second-writer`.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct WriterFlag {
    /// Let a volume get a second writer, although it holds a database or its service has `container_name`.
    #[arg(long)]
    allow_second_writer: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Selected {
    Data,
    Connections,
    Exposure,
    Needs,
    All,
}

/// What the dry run before a change has led to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Previewed {
    /// The consequences are printed, and the change follows.
    Proceed,
    /// The master is too old for a dry run, and the change follows.
    Unsupported,
    /// The command is complete, because of `--dry-run`.
    Done,
}

impl WriterFlag {
    /// A client whose changes carry this confirmation.
    pub(crate) fn confirm(self, client: &Client) -> Client {
        client.confirming(
            ALLOW_SECOND_WRITER,
            self.allow_second_writer.then_some("true"),
        )
    }
}

impl FailOn {
    pub(crate) fn is_set(&self) -> bool {
        !self.classes.is_empty()
    }

    fn selects(&self, class: Class) -> bool {
        self.classes.iter().any(|it| match it {
            Selected::Data => class == Class::Data,
            Selected::Connections => class == Class::Connections,
            Selected::Exposure => class == Class::Exposure,
            Selected::Needs => class == Class::Needs,
            Selected::All => Class::MODELS.contains(&class),
        })
    }

    /// Fails if a warning is of a selected class. Notes and accepted harms never count.
    pub(crate) fn check(&self, findings: &[Warning]) -> Result<(), Failure> {
        let selected = findings.iter().filter(|it| {
            it.severity != Severity::Note && it.consent.is_empty() && self.selects(it.class)
        });
        let mut classes = Vec::from_iter(selected.map(|it| it.class));
        let count = counted(classes.len() as u32, "warning", "warnings");
        classes.sort();
        classes.dedup();
        if classes.is_empty() {
            return Ok(());
        }
        let classes = Vec::from_iter(classes.into_iter().map(Class::as_str)).join(", ");
        let error = format!("--fail-on selects {count} ({classes}), so nothing was changed");
        Err(Failure::new(
            Exit::Failed,
            error,
            "follow the remedy, or omit that class",
        ))
    }
}

impl ReviewFlags {
    /// Whether the change must not be made without its dry run.
    pub(crate) fn is_required(&self) -> bool {
        self.dry_run || self.fail_on.is_set()
    }

    /// Prints the consequences of a `POST` request.
    ///
    /// # Errors
    /// `--fail-on` selects one. With either flag, also any failure of the dry run; without them, the request itself reports that.
    pub(crate) fn preview(
        &self,
        client: &Client,
        form: OutputForm,
        path: &str,
        body: &impl Serialize,
    ) -> Result<Previewed, Failure> {
        let result: DryRun = match client.post(&dry_run_path(path), &to_json(body)) {
            Ok(document) => parse(document)?,
            Err(failure) if lacks_route(&failure) && self.is_required() => return Err(too_old()),
            Err(failure) if lacks_route(&failure) => return Ok(Previewed::Unsupported),
            // After "not found", the command tries the name as a project's.
            Err(failure)
                if self.dry_run && form == OutputForm::Json && failure.exit == Exit::Failed =>
            {
                let refused = serde_json::json!({ "findings": [], "refusal": failure.to_json() });
                return print_json(&refused).and(Err(failure));
            }
            Err(failure) if self.is_required() || failure.exit == Exit::NoMaster => {
                return Err(failure);
            }
            Err(_) => return Ok(Previewed::Proceed),
        };
        report(result.findings.clone());
        let verdict = self.fail_on.check(&result.findings);
        if !self.dry_run {
            return verdict.map(|()| Previewed::Proceed);
        }
        let count = counted(result.findings.len() as u32, "consequence", "consequences");
        confirm(
            form,
            &to_json(&result),
            &format!("dry run: {count}; nothing was changed\n"),
        )?;
        verdict.map(|()| Previewed::Done)
    }

    /// As [`ReviewFlags::preview`]. Returns whether the command is complete.
    pub(crate) fn ends(
        &self,
        client: &Client,
        form: OutputForm,
        path: &str,
        body: &impl Serialize,
    ) -> Result<bool, Failure> {
        Ok(self.preview(client, form, path, body)? == Previewed::Done)
    }
}

/// The failure of a flag that needs the analysis of consequences.
pub(crate) fn too_old() -> Failure {
    let error = "the master is too old for --dry-run, --fail-on and --lose, so nothing was changed";
    Failure::too_old(error, "upgrade the masters")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consent_names_a_known_code_and_an_object() {
        assert!(consent("volume_replaced:/shop/db").is_ok());
        for text in [
            "volume_replaced",
            "volume_replaced:",
            "all:/shop/db",
            "/shop/db",
        ] {
            assert!(consent(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_warnings_of_a_selected_class_fail() {
        let findings = [
            Warning::new(Code::ConnectionBroken, "a"),
            Warning::note(Code::VolumeUnused, "b"),
            Warning::new(Code::KeyIgnored, "c"),
        ];
        let check = |classes: &[Selected], findings| {
            FailOn {
                classes: classes.to_vec(),
            }
            .check(findings)
        };
        assert_eq!(check(&[], &findings), Ok(()));
        assert_eq!(check(&[Selected::Data, Selected::Needs], &findings), Ok(()));
        assert_eq!(check(&[Selected::All], &findings[1..]), Ok(()));
        let failure = check(&[Selected::All], &findings).unwrap_err();
        assert!(
            failure.error.contains("1 warning (connections)"),
            "{failure}"
        );
    }
}
