//! The parameters of a trial: its jobs, its faults, and how strictly it is judged.

use std::time::Duration;

use shoal_api::{Prng, Timestamp};

use super::Asked;

/// The kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nemesis {
    /// No faults.
    Nothing,
    /// Two of the five machines are partitioned from the others, as in the original test.
    Halves,
    /// The leader is killed every 20 s and is back a second later.
    Killed,
    /// The leader is killed at the very moment at which a job is due, and is back a second later.
    Due,
    /// The leader is suspended for a while every 40 s, without noticing.
    Paused,
    /// The leader is partitioned from all other machines every 60 s.
    Alone,
    /// A one-way partition between two machines, every 30 s.
    Deaf,
    /// Two pairs of machines reach each other only through the fifth.
    Bridge,
    /// Each machine reaches only its two neighbours.
    Ring,
}

/// The parameters of a trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Their name on the command line.
    pub name: &'static str,
    /// The kind of fault.
    pub nemesis: Nemesis,
    /// The tolerated start delay beyond the job's own limit.
    pub forgiveness: Duration,
    /// Whether jobs are due every few seconds, as in issue 508 of Chronos.
    pub often: bool,
    /// Whether an extra run is also a violation.
    pub exact: bool,
    /// For how long jobs are added.
    pub adds: Duration,
    /// When the faults begin, and when they end.
    pub strikes: (Duration, Duration),
    /// The time from the last addition until the runs are collected.
    pub rest: Duration,
    /// The pause between two additions of one client: the minimum, and the maximum random addition.
    pub pace: (Duration, Duration),
}

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Clients that add jobs, one at each machine.
pub const CLIENTS: u64 = 5;

impl Terms {
    /// The parameters of the original test, to the second.
    pub const ORIGINAL: Terms = Terms {
        name: "original",
        nemesis: Nemesis::Halves,
        forgiveness: seconds(5),
        often: false,
        exact: false,
        adds: seconds(450),
        strikes: (seconds(200), seconds(400)),
        rest: seconds(400),
        pace: (seconds(30), seconds(60)),
    };

    /// The original test, shortened to little more than a minute.
    pub const SHORT: Terms = Terms {
        name: "short",
        adds: seconds(40),
        strikes: (seconds(15), seconds(40)),
        rest: seconds(35),
        pace: (seconds(4), seconds(8)),
        ..Terms::ORIGINAL
    };

    /// All named parameter sets.
    pub const ALL: [Terms; 11] = [
        Terms::ORIGINAL,
        Terms::SHORT,
        Terms {
            name: "punctual",
            forgiveness: Duration::ZERO,
            ..Terms::ORIGINAL
        },
        Terms {
            name: "often",
            nemesis: Nemesis::Nothing,
            often: true,
            ..Terms::strict()
        },
        Terms::against("killed", Nemesis::Killed),
        Terms::against("due", Nemesis::Due),
        Terms::against("paused", Nemesis::Paused),
        Terms::against("alone", Nemesis::Alone),
        Terms::against("deaf", Nemesis::Deaf),
        Terms::against("bridge", Nemesis::Bridge),
        Terms::against("ring", Nemesis::Ring),
    ];

    /// Strict parameters: no late run and no extra run is tolerated.
    const fn strict() -> Terms {
        Terms {
            forgiveness: Duration::ZERO,
            exact: true,
            ..Terms::ORIGINAL
        }
    }

    const fn against(name: &'static str, nemesis: Nemesis) -> Terms {
        Terms {
            name,
            nemesis,
            strikes: (seconds(30), seconds(450)),
            ..Terms::strict()
        }
    }

    /// The terms of that name.
    pub fn named(name: &str) -> Option<Terms> {
        Terms::ALL.into_iter().find(|terms| terms.name == name)
    }

    /// The next job, which begins 10 s from now.
    pub fn draw(&self, rng: &mut Prng, name: u64, now: Timestamp) -> Asked {
        let from = |rng: &mut Prng, least, count| least + rng.below(count);
        let is_hurried = self.often || self.nemesis == Nemesis::Due;
        let (duration, epsilon) = match is_hurried {
            true => (0, 1),
            false => (from(rng, 0, 10), from(rng, 10, 20)),
        };
        let interval = match self.often {
            true => from(rng, 2, 4),
            // A run ends before the next window opens, because Chronos does not let runs overlap.
            false => 1 + duration + epsilon + 5 + from(rng, 0, 30),
        };
        let millis = now.as_nanos().div_euclid(1_000_000) + 10_000;
        Asked {
            name,
            start: Timestamp::from_nanos(millis * 1_000_000),
            interval: seconds(interval),
            count: from(rng, 1, 99) as u32,
            epsilon: seconds(epsilon),
            duration: seconds(duration),
        }
    }

    /// How long a client waits before it adds the next job.
    pub fn wait(&self, rng: &mut Prng) -> Duration {
        let (least, more) = self.pace;
        least + Duration::from_millis(rng.below(more.as_millis() as u64 + 1))
    }
}

impl Asked {
    /// The job exactly as the original test posts it, except for its command.
    pub fn posted(&self, command: &str) -> serde_json::Value {
        let (count, start, every) = (self.count, self.start, self.interval.as_secs());
        serde_json::json!({
            "name": self.name,
            "command": command,
            "schedule": format!("R{count}/{start}/PT{every}S"),
            "scheduleTimeZone": "UTC",
            "owner": "jepsen@jepsen.io",
            "epsilon": format!("PT{}S", self.epsilon.as_secs()),
            "mem": 1,
            "disk": 1,
            "cpus": 0.001,
            "async": false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_are_drawn_as_in_the_original() {
        let now = "2015-08-17T22:42:02.123456Z".parse().unwrap();
        for seed in 0..1000 {
            let job = Terms::ORIGINAL.draw(&mut Prng::new(seed), 1, now);
            assert!((1..100).contains(&job.count) && job.duration < seconds(10));
            assert!((seconds(10)..seconds(30)).contains(&job.epsilon));
            assert!(job.interval > job.duration + job.epsilon + seconds(5));
            assert!(job.interval <= job.duration + job.epsilon + seconds(35));
            let posted = job.posted("true");
            let schedule = posted["schedule"].as_str().unwrap();
            assert!(
                schedule.contains("/2015-08-17T22:42:12.123Z/PT"),
                "{schedule}"
            );
        }
        let names: std::collections::BTreeSet<&str> =
            Terms::ALL.iter().map(|terms| terms.name).collect();
        assert_eq!(names.len(), Terms::ALL.len());
    }
}
