//! `sim`: runs seeds of the simulator and reports the violations.
//!
//! `sim --seeds N [--seed S] [--minutes M] [--world WORLD] [--plant BUG]`: N runs of each world
//! from seed S on (1 by default), each with M minutes of faults (5 by default), without or with an
//! injected bug. Exit code 0 if every invariant held, 1 if one was violated, 2 if the arguments are
//! invalid. Each violation is printed with the command that replays it.
//!
//! `sim --lane-agents N [--seed S]`: compares the batch times of a lane on N agents with those of
//! an ideal central scheduler. Exit code 1 if the median misses its target.
//!
//! `sim --plants [--seeds N] [--seed S] [--minutes M] [--world WORLD] [--plant BUG]`: searches for
//! every injected bug, or for one, in at most N seeds (400 by default) of M minutes (1 by default)
//! each. It prints which invariant caught each bug, and after how many seeds and simulated minutes.
//! Exit code 0 if an expected invariant caught each one, 1 otherwise.
//!
//! `sim --uplinks SITES [--seed S] [--minutes M]`: observes that many idle sites behind slow
//! uplinks for M minutes, and prints their traffic. Exit code 1 if the cluster is unstable or the
//! traffic exceeds its budget.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use shoal_sim::bug::{Bug, INJECTIONS, Injection};
use shoal_sim::cluster::uplink;
use shoal_sim::coverage::Coverage;
use shoal_sim::lanes::model;
use shoal_sim::report::{Report, Violation};
use shoal_sim::trace::Trace;
use shoal_sim::worlds::World;

#[derive(Debug)]
struct Arguments {
    seeds: Option<u64>,
    first: u64,
    lane_agents: Option<u64>,
    minutes: Option<u64>,
    bugs: bool,
    uplinks: Option<u64>,
    worlds: Vec<World>,
    bug: Option<Bug>,
}

/// The default of `--minutes`.
const MINUTES: u64 = 5;
/// The default of `--seeds` with `--plants`.
const PATIENCE: u64 = 400;
/// The largest number of sites in the model of uplinks.
const MOST_SITES: u64 = 2_000;

const HELP: &str = "Runs seeds of the simulator, with M minutes of faults each, and says what they found: \
     exit code 0 if every promise held, 1 if one was broken.\n\
     With --plants it looks for every planted bug.\n\
     With --uplinks it measures the traffic of that many idle sites behind slow uplinks.\n";

const USAGE: &str = "usage: sim [--plants] [--seeds N] [--seed S] [--minutes M] \
     [--world replicas|lanes|floating|feed|cluster|alone|services|sites|site-data|exclusive|kv|controllers|whole] \
     [--plant BUG]\n       sim --lane-agents N [--seed S]\n       \
     sim --uplinks SITES [--seed S] [--minutes M]";

/// Parses the arguments. Returns `None` for a help request.
fn parse(mut words: impl Iterator<Item = String>) -> Result<Option<Arguments>, String> {
    let mut arguments = Arguments {
        seeds: None,
        first: 1,
        lane_agents: None,
        minutes: None,
        bugs: false,
        uplinks: None,
        worlds: World::ALL.to_vec(),
        bug: None,
    };
    while let Some(word) = words.next() {
        if word == "--help" || word == "-h" {
            return Ok(None);
        }
        if word == "--plants" {
            arguments.bugs = true;
            continue;
        }
        let value = words
            .next()
            .ok_or_else(|| format!("{word} needs a value"))?;
        let number = || {
            value
                .parse::<u64>()
                .map_err(|_| format!("{word} {value} is no number"))
        };
        match word.as_str() {
            "--seeds" => arguments.seeds = Some(number()?),
            "--lane-agents" => arguments.lane_agents = Some(number()?.clamp(1, 2_000)),
            "--seed" => arguments.first = number()?,
            "--minutes" => arguments.minutes = Some(number()?),
            "--uplinks" => arguments.uplinks = Some(number()?.clamp(1, MOST_SITES)),
            "--world" => {
                let world =
                    World::named(&value).ok_or_else(|| format!("there is no world {value}"))?;
                arguments.worlds = vec![world];
            }
            "--plant" => {
                let bug = Bug::named(&value).ok_or_else(|| format!("there is no bug {value}"))?;
                arguments.bug = Some(bug);
            }
            other => return Err(format!("{other} is not known")),
        }
    }
    Ok(Some(arguments))
}

#[expect(clippy::print_stdout, reason = "the report is what the program is for")]
fn say(world: World, report: &Report, took: Duration, arguments: &Arguments) {
    let counts: Vec<String> = report
        .counts
        .iter()
        .map(|(name, count)| format!("{name} {count}"))
        .collect();
    let pace = report.simulated.as_secs_f64() / took.as_secs_f64().max(1e-9);
    println!(
        "world {} seed {}: {}; {pace:.0} times real time; trace {}",
        world.name(),
        report.seed,
        counts.join(", "),
        report.trace
    );
    if let Some(violation) = &report.violation {
        println!("VIOLATION of {violation}");
        let bug = arguments.bug.map(|bug| format!(" --plant {}", bug.name()));
        println!(
            "replay: sim --world {} --seeds 1 --seed {} --minutes {}{}",
            world.name(),
            report.seed,
            arguments.minutes.unwrap_or(MINUTES),
            bug.unwrap_or_default()
        );
    }
}

#[expect(clippy::print_stdout, reason = "the report is what the program is for")]
fn model_lanes(agents: u64, seed: u64) -> ExitCode {
    let found = model::compare(seed, agents as usize, 2_000);
    let (batches, tasks, ratio) = (found.batches, found.tasks, found.ratio());
    println!("{agents} agents at 80 % load, {batches} batches of {tasks} tasks");
    for (name, times) in [("lanes", found.lanes), ("ideal", found.ideal)] {
        println!("{name}: p50 {:.1?}, p95 {:.1?}", times.p50, times.p95);
    }
    println!(
        "ratio of the medians: {ratio:.3} (target: at most {})",
        model::TARGET
    );
    ExitCode::from(u8::from(ratio > model::TARGET))
}

/// The search for one injected bug.
#[derive(Debug)]
struct Search {
    seeds: u64,
    simulated: Duration,
    found: Option<Violation>,
}

fn search(injection: &Injection, arguments: &Arguments) -> Search {
    let faulty = Duration::from_secs(arguments.minutes.unwrap_or(1) * 60);
    let mut search = Search {
        seeds: 0,
        simulated: Duration::ZERO,
        found: None,
    };
    let last = arguments
        .first
        .saturating_add(arguments.seeds.unwrap_or(PATIENCE));
    for seed in arguments.first..last {
        let report = injection.world.run(seed, faulty, Some(injection.bug));
        search.seeds += 1;
        search.simulated += report.simulated;
        if report.violation.is_some() {
            search.found = report.violation;
            break;
        }
    }
    search
}

#[expect(clippy::print_stdout, reason = "the report is what the program is for")]
fn find_bugs(arguments: &Arguments) -> ExitCode {
    // An assertion may catch the bug. The table reports that, so no backtrace is needed.
    std::panic::set_hook(Box::new(|_| {}));
    let wanted = INJECTIONS.iter().filter(|injection| {
        arguments.worlds.contains(&injection.world)
            && arguments.bug.is_none_or(|bug| bug == injection.bug)
    });
    let (mut all, mut missed) = (0, 0);
    println!(
        "{:<26} {:<9} {:>5} {:>8}  invariant",
        "plant", "world", "seeds", "minutes"
    );
    for injection in wanted {
        let Search {
            seeds,
            simulated,
            found,
        } = search(injection, arguments);
        let name = found.as_ref().map(|violation| violation.invariant);
        let expected = name.is_some_and(|name| injection.breaks.contains(&name));
        let says = match name {
            Some(name) if expected => name.to_owned(),
            Some(name) => format!("UNEXPECTED: {name}"),
            None => "NOT FOUND".to_owned(),
        };
        let minutes = simulated.as_secs_f64() / 60.0;
        let (bug, world) = (injection.bug.name(), injection.world.name());
        println!("{bug:<26} {world:<9} {seeds:>5} {minutes:>8.1}  {says}");
        if let (Some(violation), true) = (&found, arguments.bug.is_some()) {
            println!("{violation}");
        }
        all += 1;
        missed += u64::from(!expected);
    }
    println!(
        "{} of {all} planted bugs were found as what they are",
        all - missed
    );
    if missed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

#[expect(clippy::print_stdout, reason = "the report is what the program is for")]
fn run(arguments: &Arguments) -> ExitCode {
    let (mut all, mut violations) = (Trace::default(), 0_u64);
    let (mut simulated, began) = (Duration::ZERO, Instant::now());
    let mut coverage = Coverage::default();
    for world in &arguments.worlds {
        let last = arguments.first.saturating_add(arguments.seeds.unwrap_or(1));
        for seed in arguments.first..last {
            let start = Instant::now();
            let faulty = Duration::from_secs(arguments.minutes.unwrap_or(MINUTES) * 60);
            let report = world.run(seed, faulty, arguments.bug);
            say(*world, &report, start.elapsed(), arguments);
            all.content(report.trace.to_string().as_bytes());
            simulated += report.simulated;
            coverage.merge(&report.coverage);
            violations += u64::from(report.violation.is_some());
        }
    }
    let took = began.elapsed().as_secs_f64();
    let hours = simulated.as_secs_f64() / 3600.0;
    println!("trace hash: {all}");
    println!(
        "cluster-hours simulated: {hours:.3} in {took:.1} s, {:.0} times real time",
        simulated.as_secs_f64() / took.max(1e-9)
    );
    if !coverage.is_empty() {
        println!("tables not reached: {:?}", coverage.missed_tables());
        println!("commands not reached: {:?}", coverage.missed_commands());
    }
    println!("violations: {violations}");
    if violations == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

#[expect(clippy::print_stdout, reason = "the report is what the program is for")]
fn model_uplinks(sites: u64, arguments: &Arguments) -> ExitCode {
    let idle = Duration::from_secs(arguments.minutes.unwrap_or(MINUTES) * 60);
    let report = uplink::model(arguments.first, sites as usize, idle);
    println!("{sites} sites of three, 600 ms round trip, 10 % loss, idle for {idle:?}");
    for (name, count) in &report.counts {
        println!("{name}: {count}");
    }
    let Some(violation) = report.violation else {
        return ExitCode::SUCCESS;
    };
    println!("VIOLATION of {violation}");
    ExitCode::FAILURE
}

#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "help goes to standard output, usage errors to standard error"
)]
fn main() -> ExitCode {
    match parse(std::env::args().skip(1)) {
        Ok(None) => {
            println!("{HELP}\n{USAGE}");
            ExitCode::SUCCESS
        }
        Ok(Some(Arguments {
            lane_agents: Some(agents),
            first,
            ..
        })) => model_lanes(agents, first),
        Ok(Some(arguments)) if arguments.bugs => find_bugs(&arguments),
        Ok(Some(arguments)) => match arguments.uplinks {
            Some(sites) => model_uplinks(sites, &arguments),
            None => run(&arguments),
        },
        Err(error) => {
            eprintln!("sim: {error}\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(words: &[&str]) -> Result<Option<Arguments>, String> {
        parse(words.iter().map(|word| (*word).to_owned()))
    }

    #[test]
    fn help_is_no_mistake() {
        assert!(parsed(&["--seeds", "1", "--help"]).unwrap().is_none());
        assert!(parsed(&["--seeds"]).is_err());
        assert!(parsed(&["--plants"]).unwrap().unwrap().bugs);
    }
}
