//! `gossip`: simulates the gossip, and compares its figures with their targets.
//!
//! `gossip [MEASURE…] [--members N] [--runs N]` runs the named measurements. The default is all
//! that take at most minutes: `crash` (10 runs, or N), `false`, `join`, `event`, `idle`, `calm`,
//! `cold`, `halves` and `one-way`.
//!
//! `large` runs only on request. It compares 5,000 and 10,000 members, or N, with 1,000. Each
//! member needs about 170 bytes for each other member, which is 17 GB for 10,000. From 500 members
//! on, they know each other from the start (except in `cold`), and progress is printed to standard
//! error.
//!
//! The exit code is 0 if every figure meets its target, 1 if one does not, and 2 for invalid
//! arguments.

use std::process::ExitCode;
use std::time::Duration;

use shoal_sim::gossip::measures::{self, Quiet};

const USAGE: &str = "usage: gossip [crash|false|join|event|idle|calm|cold|halves|one-way|large]… \
     [--members N] [--runs N]";

/// Prints the results, and tracks whether all met their targets.
#[derive(Debug, Default)]
struct Table {
    missed: bool,
}

impl Table {
    #[expect(clippy::print_stdout, reason = "this program prints a table")]
    fn line(&mut self, what: &str, figure: &str, goal: &str, reached: bool) {
        self.missed |= !reached;
        let mark = if reached { "yes" } else { "NO" };
        println!("{what:<52} {figure:<44} {goal:<16} {mark}");
    }

    fn time(&mut self, what: &str, time: Option<Duration>, most: f64) {
        let figure = seconds(time);
        let reached = time.is_some_and(|time| time.as_secs_f64() < most);
        self.line(what, &figure, &format!("below {most} s"), reached);
    }

    fn nobody(&mut self, what: &str, quiet: &Quiet) {
        let sums = &quiet.sums;
        let figure = format!(
            "{} of {} members, {} renewals",
            quiet.wronged, quiet.victims, sums.renewals
        );
        let reached = quiet.wronged == 0 && sums.renewals == 0;
        self.line(what, &figure, "none", reached);
        self.line(
            "  doubts vouched for, suspicions, refuted",
            &format!(
                "{}, {}, {}",
                sums.vouched, sums.suspicions, sums.refutations
            ),
            "",
            true,
        );
        self.line("  per member and second", &load(quiet), "", true);
    }
}

fn seconds(time: Option<Duration>) -> String {
    time.map_or("never".to_owned(), |time| {
        format!("{:.2} s", time.as_secs_f64())
    })
}

fn load(quiet: &Quiet) -> String {
    format!(
        "{:.0} B in {:.1} packets, {:.0} µs",
        quiet.bytes(),
        quiet.packets(),
        quiet.micros()
    )
}

fn measure(name: &str, wanted: Option<u32>, runs: u64, table: &mut Table) -> bool {
    let seconds_of = Duration::from_secs;
    let members = wanted.unwrap_or(MEMBERS);
    match name {
        "crash" => {
            for (loss, most) in [(0, 4.0), (250, 8.0)] {
                let times = measures::crashes(50, loss, runs);
                let what = format!("crash seen by the last of 50, {} % loss, median", loss / 10);
                table.time(&what, times[times.len() / 2], most);
                let worst = seconds(times.last().copied().flatten());
                table.line(&format!("  the worst of {runs}"), &worst, "", true);
            }
        }
        "false" => {
            for loss in [100, 250] {
                let mut world = measures::settled(1, 50, loss);
                let quiet = measures::quiet(&mut world, seconds_of(150));
                let what = format!("false failures of 50 in 150 s, {} % loss", loss / 10);
                table.nobody(&what, &quiet);
            }
        }
        "join" => joins(table),
        "event" => events(table),
        "idle" => {
            let mut world = measures::settled(1, 50, 0);
            let quiet = measures::quiet(&mut world, seconds_of(120));
            let most = 1.25 * 314.0;
            let goal = format!("at most {most:.0} B");
            let reached = quiet.bytes() <= most;
            table.line("idle, per member and second", &load(&quiet), &goal, reached);
        }
        "calm" => {
            for loss in [0, 50, 100] {
                let mut world = measures::settled(1, members, loss);
                let quiet = measures::quiet(&mut world, seconds_of(600));
                let what = format!("false failures of {members}, 10 min, {} % loss", loss / 10);
                table.nobody(&what, &quiet);
            }
        }
        "cold" => {
            let members = (2 * members).min(MEMBERS_MOST);
            let time = measures::cold_start(1, members);
            let what = format!("cold start of {members}, every view complete");
            table.time(&what, time, 10.0);
        }
        "halves" => {
            let time = measures::halves(1, members, seconds_of(300));
            let what = format!("halves of {members} apart for 5 min whole after");
            table.time(&what, time, 60.0);
        }
        "one-way" => {
            for (deaf, how) in [(true, "hears nothing"), (false, "says nothing")] {
                let quiet = measures::one_way(1, members, deaf, seconds_of(120));
                let what = format!("1 % of {members} {how}: others removed");
                table.nobody(&what, &quiet);
            }
        }
        "large" => large(wanted, table),
        _ => return false,
    }
    true
}

fn joins(table: &mut Table) {
    let mut seen = Vec::new();
    let mut sees = Vec::new();
    for seed in 0..5 {
        let mut world = measures::settled(seed, 50, 0);
        let (by_all, all) = measures::join(&mut world);
        seen.push(by_all.unwrap_or(Duration::MAX));
        sees.push(all.unwrap_or(Duration::MAX));
    }
    seen.sort();
    sees.sort();
    table.time("join seen by all of 50, median", Some(seen[2]), 0.4);
    table.time("joiner sees all of 50, median", Some(sees[2]), 0.3);
}

fn events(table: &mut Table) {
    let mut world = measures::settled(1, 50, 0);
    let times = measures::events(&mut world, 20);
    table.time("user event at all of 50, median of 20", times[10], 0.3);
    table.time("  the worst", times[19], 0.5);
}

fn large(wanted: Option<u32>, table: &mut Table) {
    let small = {
        let mut world = measures::settled(1, MEMBERS, 0);
        measures::quiet(&mut world, Duration::from_secs(60))
    };
    let what = format!("idle at {MEMBERS}, per member and second");
    table.line(&what, &load(&small), "", true);
    for members in wanted.map_or(vec![5_000, MEMBERS_MOST], |members| vec![members]) {
        large_of(members, &small, table);
        memory(table);
    }
}

/// Prints the peak memory of this process.
fn memory(table: &mut Table) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    let gibibytes = kilobytes.unwrap_or_default() / 1_048_576.0;
    let figure = format!("{gibibytes:.1} GiB");
    table.line(
        "  memory of this program",
        &figure,
        "below 20 GiB",
        gibibytes < 20.0,
    );
}

fn large_of(members: u32, small: &Quiet, table: &mut Table) {
    // Building a world of this size takes as long as all the measurements in it.
    let mut world = measures::settled(1, members, 0);
    for loss in [0, 50] {
        measures::lose(&mut world, loss);
        let quiet = measures::quiet(&mut world, Duration::from_secs(180));
        let what = format!("false failures of {members}, 3 min, {} % loss", loss / 10);
        table.nobody(&what, &quiet);
        if loss == 0 {
            growth(&quiet, small, table);
        }
        let victim = 1 + world.draw(members - 1);
        let time = measures::crash(&mut world, victim);
        let what = format!("crash seen by the last of {members}, {} % loss", loss / 10);
        table.time(&what, time, 10.0);
    }
}

/// Compares the cost per member with that in a smaller world.
fn growth(quiet: &Quiet, small: &Quiet, table: &mut Table) {
    let bytes = quiet.bytes() / small.bytes();
    let what = format!("  bytes of {MEMBERS} members");
    let figure = format!("{bytes:.2} times");
    table.line(&what, &figure, "at most 1.3", bytes <= 1.3);
    let micros = quiet.micros() / small.micros();
    let what = format!("  time of {MEMBERS} members");
    let figure = format!("{micros:.2} times");
    table.line(&what, &figure, "at most 3", micros <= 3.0);
}

const MEMBERS: u32 = 1_000;
const MEMBERS_MOST: u32 = 10_000;
const USUAL: [&str; 9] = [
    "crash", "false", "join", "event", "idle", "calm", "cold", "halves", "one-way",
];

fn main() -> ExitCode {
    let mut names = Vec::new();
    let mut members = None;
    let mut runs = 10;
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        if word == "--members" {
            match words.next().and_then(|number| number.parse().ok()) {
                Some(number) if (3..=MEMBERS_MOST).contains(&number) => members = Some(number),
                Some(_) | None => return refuse("--members takes 3 to 10000"),
            }
        } else if word == "--runs" {
            match words.next().and_then(|number| number.parse().ok()) {
                Some(number) if (1..=1_000).contains(&number) => runs = number,
                Some(_) | None => return refuse("--runs takes 1 to 1000"),
            }
        } else {
            names.push(word);
        }
    }
    if names.is_empty() {
        names = USUAL.map(str::to_owned).to_vec();
    }
    let mut table = Table::default();
    for name in &names {
        if !measure(name, members, runs, &mut table) {
            return refuse(&format!("there is no measure {name}"));
        }
    }
    if table.missed {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

fn refuse(why: &str) -> ExitCode {
    eprintln!("{why}\n{USAGE}");
    ExitCode::from(2)
}
