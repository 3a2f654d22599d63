//! Repeatable benchmarks. Each starts its own cluster of real processes, and stops it before
//! printing.
//!
//! Figures are printed with their conditions, and are not judged.
//!
//! # Modules
//!
//! - `flags`, `figure`, `conditions`, `floor`: flags, output, measurement conditions and baselines.
//! - `cluster`, `alone`, `runners`: a real cluster; one agent with a stub master; simulated agents.
//! - `api`, `framework`, `guest`, `tls`, `processes`: clients, and the resource usage of processes.
//!
//! Each other module is one benchmark, such as `launch`, `failover` or `scale`.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod agent;
mod allocator;
mod alone;
mod api;
mod apps;
mod cluster;
mod conditions;
mod console;
mod cycles;
mod elections;
mod failover;
mod figure;
pub mod flags;
mod floor;
mod footprint;
mod framework;
mod guest;
mod history;
mod idle;
mod jobs;
mod lanes;
mod launch;
mod ledger;
pub mod limits;
mod listings;
mod losses;
mod memory;
mod polling;
mod processes;
mod publish;
mod restarts;
mod runners;
mod scale;
mod services;
mod sessions;
mod sites;
mod starts;
mod streams;
mod takeovers;
mod tasks;
mod tls;
mod usage;
mod wire;
mod zookeeper;

use std::process::ExitCode;

use clap::Args;
use shoal_cli::output::OutputForm;
use shoal_cli::{print_json, print_text};
use shoal_host::failure::{Exit, Failure};
use shoal_host::progress::during;

use cluster::unless_ended;
use conditions::Conditions;
use figure::{Figure, Report};
use flags::{BenchCommand, BenchFlags};

/// The figures of a benchmark, and its setup.
struct Measured {
    figures: Vec<Figure>,
    setup: Vec<String>,
}

/// Runs one measurement, or lists them.
///
/// # Errors
/// The benchmark cannot be set up, or one of its steps fails.
pub fn run(flags: &BenchFlags, form: OutputForm) -> Result<ExitCode, Failure> {
    match &flags.command {
        _ if flags.list => list(form)?,
        Some(command) => measure(command, form)?,
        None => {
            return Err(Failure::new(
                Exit::Usage,
                "no benchmark was specified",
                "run `shoal bench --list`, then `shoal bench NAME`",
            ));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn measure(command: &BenchCommand, form: OutputForm) -> Result<(), Failure> {
    let conditions = Conditions::before();
    let runtime = match matches!(
        command,
        BenchCommand::Ledger(_) | BenchCommand::Tasks(_) | BenchCommand::Scale(_)
    ) {
        true => ledger::runtime()?,
        false => shoal_host::io_runtime::runtime()?,
    };
    let (name, measured) = during("running the benchmark", || match command {
        BenchCommand::Ledger(flags) => ("ledger", runtime.block_on(ledger::run(flags))),
        BenchCommand::Launch(flags) => ("launch", runtime.block_on(launch::run(flags))),
        BenchCommand::Tasks(flags) => ("tasks", runtime.block_on(tasks::run(flags))),
        BenchCommand::Lanes(flags) => ("lanes", runtime.block_on(lanes::run(flags))),
        BenchCommand::Starts(flags) => {
            ("starts", runtime.block_on(unless_ended(starts::run(flags))))
        }
        BenchCommand::Agent(flags) => ("agent", runtime.block_on(agent::run(flags))),
        BenchCommand::Cycles(flags) => {
            ("cycles", runtime.block_on(unless_ended(cycles::run(flags))))
        }
        BenchCommand::Failover(flags) => ("failover", runtime.block_on(failover::run(flags))),
        BenchCommand::Elections(flags) => ("elections", runtime.block_on(elections::run(flags))),
        BenchCommand::Idle(flags) => ("idle", runtime.block_on(idle::run(flags))),
        BenchCommand::Footprint(flags) => ("footprint", runtime.block_on(footprint::run(flags))),
        BenchCommand::Jobs(flags) => ("jobs", runtime.block_on(jobs::run(flags))),
        BenchCommand::Allocator(flags) => ("allocator", allocator::run(flags)),
        BenchCommand::Memory(flags) => ("memory", memory::run(flags)),
        BenchCommand::Polling(flags) => ("polling", runtime.block_on(polling::run(flags))),
        BenchCommand::Streams(flags) => ("streams", runtime.block_on(streams::run(flags))),
        BenchCommand::Services(flags) => ("services", runtime.block_on(services::run(flags))),
        BenchCommand::Publish(flags) => ("publish", runtime.block_on(publish::run(flags))),
        BenchCommand::Zookeeper(flags) => ("zookeeper", runtime.block_on(zookeeper::run(flags))),
        BenchCommand::Scale(flags) => ("scale", runtime.block_on(scale::run(flags))),
        BenchCommand::Sites(flags) => ("sites", runtime.block_on(sites::run(flags))),
        BenchCommand::Apps(flags) => ("apps", runtime.block_on(apps::run(flags))),
        BenchCommand::History(flags) => ("history", runtime.block_on(history::run(flags))),
        BenchCommand::Restarts(flags) => ("restarts", runtime.block_on(restarts::run(flags))),
        BenchCommand::Losses(flags) => ("losses", runtime.block_on(losses::run(flags))),
        BenchCommand::Takeovers(flags) => ("takeovers", runtime.block_on(takeovers::run(flags))),
        BenchCommand::Sessions(flags) => ("sessions", runtime.block_on(sessions::run(flags))),
        BenchCommand::Wire(flags) => ("wire", wire::run(flags)),
        BenchCommand::Listings(flags) => ("listings", listings::run(flags)),
        BenchCommand::Console(flags) => ("console", runtime.block_on(console::run(flags))),
    });
    let measured = measured?;
    let report = Report {
        name,
        figures: measured.figures,
        conditions: conditions.after(&measured.setup),
    };
    report.print(form)
}

/// The measurements with their own one-line help.
fn list(form: OutputForm) -> Result<(), Failure> {
    let bench = BenchFlags::augment_args(clap::Command::new("bench"));
    let all: Vec<(String, String)> = bench
        .get_subcommands()
        .filter(|command| command.get_name() != "help")
        .map(|command| {
            let about = command.get_about().map(ToString::to_string);
            (command.get_name().to_owned(), about.unwrap_or_default())
        })
        .collect();
    match form {
        OutputForm::Json => {
            let rows = all
                .iter()
                .map(|(name, about)| serde_json::json!({"name": name, "about": about}));
            print_json(&serde_json::json!({ "benches": rows.collect::<Vec<_>>() }))
        }
        OutputForm::Table => {
            let lines = all
                .iter()
                .map(|(name, about)| format!("{name:<10} {about}\n"));
            print_text(&lines.collect::<String>())
        }
    }
}
