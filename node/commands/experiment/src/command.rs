//! Runs the commands of `shoal chaos`.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use shoal_cli::list::confirm;
use shoal_cli::output::{ColumnOf, OutputForm, escaped, optional, table};
use shoal_cli::response::{read, to_json};
use shoal_cli::say;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::chaos::{FAULTS_PATH, FaultList, Halted};
use shoal_v1::experiments::{self, ExperimentReport, ExperimentSummary, ReportList, Verdict};

use crate::builtin::{BUILTINS, Builtin};
use crate::file::{self, Clients, Experiment};
use crate::flags::{ChaosCommand, InjectFlags, RunFlags};
use crate::{faults, report, runner};

type Connect<'a> = &'a dyn Fn() -> Result<Client, Failure>;

impl ChaosCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// The input is invalid, or the API refuses.
    pub fn run(&self, client: Connect<'_>, form: OutputForm) -> Result<ExitCode, Failure> {
        match self {
            ChaosCommand::Run(flags) => return run(client, form, flags),
            ChaosCommand::Inject(flags) => inject(client, form, flags),
            ChaosCommand::Halt { data: Some(_), .. } => {
                Err(Failure::needs_node("chaos halt --data"))
            }
            ChaosCommand::Halt { name, data: None } => {
                halted(form, &faults::halt(&client()?, name.as_deref())?)
            }
            ChaosCommand::Builtins => {
                let columns = [
                    ColumnOf::<Builtin>::new("NAME", |row| row.name.to_owned()),
                    ColumnOf::new("FAULT", |row| row.description.to_owned()),
                ];
                confirm(form, &to_json(&BUILTINS), &table(BUILTINS, &columns))
            }
            ChaosCommand::List => {
                let document = client()?.get(FAULTS_PATH)?;
                confirm(
                    form,
                    &document,
                    &faults::list(&read::<FaultList>(&document)?.faults),
                )
            }
            ChaosCommand::Reports { id: None } => {
                let document = client()?.get(experiments::PATH)?;
                confirm(
                    form,
                    &document,
                    &report::list(&read::<ReportList>(&document)?.reports),
                )
            }
            ChaosCommand::Reports { id: Some(id) } => {
                let document = client()?.get(&format!("{}/{id}", experiments::PATH))?;
                let stored: ExperimentReport = read(&document)?;
                confirm(
                    form,
                    &document,
                    &format!(
                        "{}\n{}",
                        report::timeline(&stored),
                        report::text(&stored, &[])
                    ),
                )
            }
        }?;
        Ok(ExitCode::SUCCESS)
    }
}

fn usage(why: String) -> Failure {
    Failure::new(Exit::Usage, why, "")
}

fn inject(client: Connect<'_>, form: OutputForm, flags: &InjectFlags) -> Result<(), Failure> {
    let spec = flags.spec();
    spec.validate().map_err(usage)?;
    let name = flags
        .name
        .clone()
        .unwrap_or_else(|| faults::random_name(spec.action.as_str()));
    let client = client()?;
    let halt = faults::halt_command(&client, &spec)?;
    let fault = faults::inject(&client, &name, &spec, flags.dry_run)?;
    let text = match flags.dry_run {
        true => faults::planned(&fault),
        false => format!(
            "injected {name} for {} with seed {}; `{halt}` ends it\n{}",
            fault.spec.time_limit(),
            optional(fault.spec.seed),
            faults::targets(&fault)
        ),
    };
    confirm(form, &to_json(&fault), &text)
}

/// Prints the result of `shoal chaos halt`.
///
/// # Errors
/// A node was not reached.
pub fn halted(form: OutputForm, halted: &Halted) -> Result<(), Failure> {
    let text = match (halted.faults.is_empty(), halted.unreached.is_empty()) {
        (true, _) => "no fault to halt\n".to_owned(),
        (false, true) => format!("halted {}\n", halted.faults.join(", ")),
        (false, false) => format!(
            "halted {} on the reachable nodes\n",
            halted.faults.join(", ")
        ),
    };
    confirm(form, &to_json(halted), &escaped(&text))?;
    match halted.unreached.is_empty() {
        true => Ok(()),
        false => {
            let hint = "run `shoal chaos halt --data DIR` on those machines to end it now";
            Err(Failure::new(
                Exit::Failed,
                faults::unreached(&halted.unreached),
                hint,
            ))
        }
    }
}

/// The experiment of the flags. Each fault has its seed.
fn experiment(flags: &RunFlags, seed: u32) -> Result<Experiment, Failure> {
    let builtin = BUILTINS
        .iter()
        .find(|it| Some(it.name) == flags.builtin.as_deref());
    let mut experiment = match (&flags.file, builtin.zip(flags.service.as_deref())) {
        (Some(path), _) => file::read(path)?,
        (None, Some((builtin, service))) => {
            let clients = match flags.url {
                Some(_) => Clients::Url,
                None if flags.no_requests => Clients::Disabled,
                None => Clients::Service {
                    name: service.to_owned(),
                    max_failed: flags.max_failed,
                },
            };
            Experiment {
                clients: Some(clients),
                ..builtin.experiment(service, flags.url.as_deref(), flags.duration)
            }
        }
        (None, None) => unreachable!("the flags require one of them"),
    };
    experiment.recover_within = flags.recover_within.or(experiment.recover_within);
    experiment
        .steady_state
        .iter()
        .try_for_each(file::Probe::validate)
        .map_err(usage)?;
    for (number, fault) in (0..).zip(
        experiment
            .step
            .iter_mut()
            .filter_map(|step| step.fault.as_mut()),
    ) {
        fault.seed.get_or_insert(seed.wrapping_add(number));
        fault.override_limit |= flags.override_limit;
        fault.validate().map_err(usage)?;
    }
    Ok(experiment)
}

fn run(client: Connect<'_>, form: OutputForm, flags: &RunFlags) -> Result<ExitCode, Failure> {
    let seed = flags.seed.unwrap_or(shoal_host::entropy::bits() as u32);
    let experiment = experiment(flags, seed)?;
    let client = faults::with_all_masters(&client()?)?;
    if flags.dry_run {
        return dry_run(&client, form, &experiment, seed);
    }
    // A path that cannot be written must fail before any fault is injected.
    let (json, junit) = (
        Output::create(flags.json.as_ref())?,
        Output::create(flags.junit.as_ref())?,
    );
    let mut report = runner::run(&client, &experiment, seed)?;
    match client
        .post(experiments::PATH, &to_json(&report.stored()))
        .and_then(|it| read::<ExperimentSummary>(&it))
    {
        Ok(stored) => report.common.summary.id = stored.id,
        Err(failure) => say(format_args!(
            "shoal: the cluster has not stored the report: {}",
            failure.error
        )),
    }
    let document = to_json(&report);
    let text = report::text(&report.common, &report.conclusions());
    confirm(form, &document, &format!("\n{text}"))?;
    json.map_or(Ok(()), |file| file.write(&format!("{document:#}\n")))?;
    junit.map_or(Ok(()), |file| file.write(&report::junit(&report.stored())))?;
    Ok(exit_code(report.common.summary.verdict))
}

fn exit_code(verdict: Verdict) -> ExitCode {
    ExitCode::from(match verdict {
        Verdict::Held => 0,
        Verdict::Violated | Verdict::Aborted => 1,
        Verdict::NotInjected => 6,
        Verdict::NotSteady => 7,
        Verdict::Interrupted => 130,
    })
}

fn dry_run(
    client: &Client,
    form: OutputForm,
    experiment: &Experiment,
    seed: u32,
) -> Result<ExitCode, Failure> {
    let specs = experiment
        .step
        .iter()
        .filter_map(|step| step.fault.as_ref());
    let planned =
        specs.map(|spec| faults::inject(client, &faults::random_name("dry-run"), spec, true));
    match planned.collect::<Result<Vec<_>, _>>() {
        Ok(faults) => {
            let text: String = faults.iter().map(faults::planned).collect();
            let text = format!("{text}pass --seed {seed} to select the same targets\n");
            confirm(form, &to_json(&FaultList { faults }), &text).map(|()| ExitCode::SUCCESS)
        }
        Err(failure) => {
            say(format_args!("shoal: {failure}"));
            Ok(exit_code(Verdict::NotInjected))
        }
    }
}

/// A file for a report.
struct Output<'a>(File, &'a Path);

impl<'a> Output<'a> {
    fn create(path: Option<&'a PathBuf>) -> Result<Option<Output<'a>>, Failure> {
        let create = |path: &'a PathBuf| {
            File::create(path)
                .map(|file| Output(file, path))
                .map_err(|error| usage(unwritable(path, &error)))
        };
        path.map(create).transpose()
    }

    fn write(mut self, text: &str) -> Result<(), Failure> {
        let written = self.0.write_all(text.as_bytes());
        written.map_err(|error| Failure::new(Exit::Failed, unwritable(self.1, &error), ""))
    }
}

fn unwritable(path: &Path, error: &std::io::Error) -> String {
    format!("cannot write {}: {error}", path.display())
}
