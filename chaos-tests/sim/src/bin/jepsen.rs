//! `jepsen`: runs Jepsen's Chronos test against simulated clusters.
//!
//! `jepsen --seeds N [--seed S] [--terms TERMS]` runs N trials from seed S (1 by default), with the
//! original's parameters, a named set, or all sets. Every scheduled time of every acknowledged job
//! must have a run. The stricter sets also forbid extra runs, and runs that are a second late.
//!
//! The exit code is 0 if that holds, 1 if not, and 2 for invalid arguments. Each violation is
//! printed with the command that replays it.

use std::process::ExitCode;
use std::time::Instant;

use shoal_sim::cluster::Cluster;
use shoal_sim::cluster::times::Trial;
use shoal_sim::jepsen::Terms;
use shoal_sim::trace::Trace;

const USAGE: &str = "usage: jepsen [--seeds N] [--seed S] [--terms TERMS|all] [--verbose]";

#[derive(Debug)]
struct Arguments {
    seeds: u64,
    first: u64,
    terms: Vec<Terms>,
    verbose: bool,
}

/// Parses the arguments. Returns `None` for a help request.
fn parse(mut words: impl Iterator<Item = String>) -> Result<Option<Arguments>, String> {
    let mut arguments = Arguments {
        seeds: 1,
        first: 1,
        terms: vec![Terms::ORIGINAL],
        verbose: false,
    };
    while let Some(word) = words.next() {
        match word.as_str() {
            "--help" | "-h" => return Ok(None),
            "--verbose" => {
                arguments.verbose = true;
                continue;
            }
            _ => {}
        }
        let value = words.next();
        let value = value.ok_or_else(|| format!("{word} needs a value"))?;
        let number = || {
            let number = value.parse::<u64>();
            number.map_err(|_| format!("{word} {value} is no number"))
        };
        match word.as_str() {
            "--seeds" => arguments.seeds = number()?,
            "--seed" => arguments.first = number()?,
            "--terms" if value == "all" => arguments.terms = Terms::ALL.to_vec(),
            "--terms" => {
                let names = Terms::ALL.map(|terms| terms.name).join(", ");
                let terms = Terms::named(&value);
                let terms = terms.ok_or_else(|| format!("the terms are {names} or all"))?;
                arguments.terms = vec![terms];
            }
            other => return Err(format!("{other} is not known")),
        }
    }
    Ok(Some(arguments))
}

/// Prints the result of a trial, and returns whether it passed.
#[expect(clippy::print_stdout, reason = "the report is what the program is for")]
fn say(terms: &Terms, trial: &Trial, verbose: bool) -> bool {
    let count = |of: fn(&shoal_sim::jepsen::Judgement) -> usize| {
        trial.jobs.iter().map(|(_, job)| of(job)).sum::<usize>()
    };
    let (kept, missed) = (count(|job| job.kept.len()), count(|job| job.missed.len()));
    let (extra, incomplete) = (
        count(|job| job.extra.len()),
        count(|job| job.incomplete.len()),
    );
    println!(
        "terms {} seed {}: jobs {}, times kept {kept}, missed {missed}, extra runs {extra}, incomplete {incomplete}; \
         trace {}",
        terms.name,
        trial.seed,
        trial.jobs.len(),
        trial.trace
    );
    let is_kept = trial.is_kept(terms);
    if !is_kept || verbose {
        for (asked, job) in &trial.jobs {
            for window in &job.missed {
                println!("  job {} has no run from {window}", asked.name);
            }
            for run in &job.extra {
                println!("  job {} ran once more at {}", asked.name, run.start);
            }
        }
    }
    if let Some(violation) = &trial.violation {
        println!("VIOLATION of {violation}");
    }
    if !is_kept {
        println!(
            "replay: jepsen --terms {} --seed {}",
            terms.name, trial.seed
        );
    }
    is_kept
}

#[expect(clippy::print_stdout, reason = "the report is what the program is for")]
fn run(arguments: &Arguments) -> ExitCode {
    let (mut all, mut broken) = (Trace::default(), 0_u64);
    let began = Instant::now();
    for terms in &arguments.terms {
        let last = arguments.first.saturating_add(arguments.seeds);
        for seed in arguments.first..last {
            let trial = Cluster::keep_times(seed, *terms);
            broken += u64::from(!say(terms, &trial, arguments.verbose));
            all.content(trial.trace.to_string().as_bytes());
        }
    }
    println!("trace hash: {all}, {:.1} s", began.elapsed().as_secs_f64());
    println!("broken trials: {broken}");
    match broken {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "help goes to standard output, usage errors to standard error"
)]
fn main() -> ExitCode {
    match parse(std::env::args().skip(1)) {
        Ok(None) => {
            println!("{USAGE}");
            ExitCode::SUCCESS
        }
        Ok(Some(arguments)) => run(&arguments),
        Err(error) => {
            eprintln!("jepsen: {error}\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_known_by_name() {
        let parsed = |words: &[&str]| parse(words.iter().map(|word| (*word).to_owned()));
        let all = parsed(&["--terms", "all", "--seeds", "2"])
            .unwrap()
            .unwrap();
        assert_eq!((all.terms.len(), all.seeds), (Terms::ALL.len(), 2));
        assert!(parsed(&["--terms", "easy"]).is_err());
        assert!(parsed(&["--help"]).unwrap().is_none());
    }
}
