//! The checker, which matches each scheduled time of a job to a distinct run that started within
//! its window.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::time::Duration;

use shoal_api::Timestamp;

const SECOND: i64 = 1_000_000_000;

/// A job whose addition was acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asked {
    /// Its name, which is a number.
    pub name: u64,
    /// Its first scheduled time.
    pub start: Timestamp,
    /// The interval between scheduled times.
    pub interval: Duration,
    /// The number of scheduled times.
    pub count: u32,
    /// How late a run may begin.
    pub epsilon: Duration,
    /// How long a run takes.
    pub duration: Duration,
}

/// An observed run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ran {
    /// When it began.
    pub start: Timestamp,
    /// Its job.
    pub job: u64,
    /// When it finished. `None` if it died first.
    pub end: Option<Timestamp>,
}

impl Ran {
    /// Parses the file that the original test's command writes: the job, the start and the end.
    /// Returns `None` if the job or the start is missing.
    pub fn parse(text: &str) -> Option<Ran> {
        let mut lines = text.lines();
        // GNU's date writes `2026-01-31T10:20:30,123456789+00:00`, with a dot in some versions.
        let time = |line: &str| {
            let line = line.trim().replace(',', ".");
            let bare = line.trim_end_matches("+00:00").trim_end_matches("+0000");
            format!("{}Z", bare.trim_end_matches('Z')).parse().ok()
        };
        Some(Ran {
            job: lines.next()?.trim().parse().ok()?,
            start: time(lines.next()?)?,
            end: lines.next().and_then(time),
        })
    }
}

/// The window in which the run for a scheduled time may start, in whole seconds, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Window {
    /// The last second.
    pub last: i64,
    /// The first second.
    pub first: i64,
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |seconds| Timestamp::from_nanos(seconds * SECOND);
        write!(f, "{} to {}", time(self.first), time(self.last))
    }
}

/// The outcome of one job, in four categories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// The scheduled times that had a run.
    pub kept: Vec<(Window, Ran)>,
    /// The scheduled times that had none.
    pub missed: Vec<Window>,
    /// The runs that match no scheduled time.
    pub extra: Vec<Ran>,
    /// The runs that did not finish. They are not counted.
    pub incomplete: Vec<Ran>,
}

impl Judgement {
    /// Whether each scheduled time had a run. As in the original test, extra runs are allowed.
    pub fn is_valid(&self) -> bool {
        self.missed.is_empty()
    }
}

/// Whole seconds since 1970, as the original compares.
fn floor(at: Timestamp) -> i64 {
    at.as_nanos().div_euclid(SECOND)
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

impl Asked {
    /// The windows of the scheduled times until the runs are collected at `read`. The first list
    /// must have had a run by then, and the runs of the second may be unfinished. `forgiveness` is
    /// the tolerated delay beyond the job's own limit.
    pub fn windows(&self, forgiveness: Duration, read: Timestamp) -> (Vec<Window>, Vec<Window>) {
        let finish = read.as_nanos() - nanos(self.epsilon) - nanos(self.duration);
        let late = nanos(self.epsilon) + nanos(forgiveness);
        let times = (0..i64::from(self.count))
            .map(|number| self.start.as_nanos() + number * nanos(self.interval));
        let times = times.take_while(|time| *time <= read.as_nanos());
        let (due, open): (Vec<i64>, Vec<i64>) = times.partition(|time| *time < finish);
        let window = |time: i64| Window {
            first: time.div_euclid(SECOND),
            last: (time + late).div_euclid(SECOND),
        };
        let windows = |times: Vec<i64>| times.into_iter().map(window).collect();
        (windows(due), windows(open))
    }
}

/// Judges one job against all observed runs, which include those of other jobs. A run that may
/// still be unfinished is neither required nor extra.
pub fn judge(job: &Asked, runs: &[Ran], forgiveness: Duration, read: Timestamp) -> Judgement {
    let own = runs.iter().filter(|run| run.job == job.name).copied();
    let (complete, incomplete): (Vec<Ran>, Vec<Ran>) = own.partition(|run| run.end.is_some());
    let (due, open) = job.windows(forgiveness, read);
    let judged = assign(due, complete);
    let Judgement { extra, .. } = assign(open, judged.extra);
    Judgement {
        extra,
        incomplete,
        ..judged
    }
}

/// Assigns each run to the open window that closes first. This finds a complete assignment whenever
/// one exists.
fn assign(windows: Vec<Window>, mut runs: Vec<Ran>) -> Judgement {
    let mut verdict = Judgement::default();
    runs.sort_unstable();
    let mut ahead = windows.into_iter().peekable();
    let mut open = BinaryHeap::new();
    for run in runs {
        let began = floor(run.start);
        while let Some(window) = ahead.next_if(|window| window.first <= began) {
            open.push(Reverse(window));
        }
        while let Some(Reverse(window)) = open.peek().copied()
            && window.last < began
        {
            open.pop();
            verdict.missed.push(window);
        }
        match open.pop() {
            Some(Reverse(window)) => verdict.kept.push((window, run)),
            None => verdict.extra.push(run),
        }
    }
    let rest = open.into_iter().map(|Reverse(window)| window);
    verdict.missed.extend(rest.chain(ahead));
    verdict.missed.sort_unstable();
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The job of the original's own tests.
    fn job() -> Asked {
        Asked {
            name: 1,
            start: at("2000-01-01T00:00:00Z"),
            interval: Duration::from_secs(60),
            count: 3,
            epsilon: Duration::from_secs(10),
            duration: Duration::ZERO,
        }
    }

    fn at(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    fn run(start: &str, end: Option<&str>) -> Ran {
        let time = |text: &str| at(&format!("2000-01-01T00:{text}Z"));
        Ran {
            job: 1,
            start: time(start),
            end: end.map(time),
        }
    }

    const FORGIVENESS: Duration = Duration::from_secs(5);

    #[test]
    fn windows_are_those_of_the_original() {
        let windows = |read| job().windows(FORGIVENESS, at(read));
        let begin = floor(job().start);
        let expected = [0, 60, 120].map(|first| Window {
            first: begin + first,
            last: begin + first + 15,
        });
        let all = (expected.to_vec(), Vec::new());
        assert_eq!(windows("2001-01-01T00:00:00Z"), all);
        let some = (expected[..1].to_vec(), expected[1..2].to_vec());
        assert_eq!(windows("2000-01-01T00:01:10Z"), some);
    }

    #[test]
    fn all_four_verdicts_are_given() {
        let runs = [
            run("00:03", Some("00:13")),
            run("01:05", Some("01:15")),
            run("02:07", Some("02:17")),
            run("03:00", Some("03:10")),
            run("00:00", None),
        ];
        let read = at("2001-01-01T00:00:00Z");
        let verdict = judge(&job(), &runs, FORGIVENESS, read);
        let kept: Vec<Ran> = verdict.kept.iter().map(|(_, run)| *run).collect();
        assert_eq!(kept, runs[..3]);
        assert!(verdict.is_valid());
        assert_eq!(
            (verdict.extra, verdict.incomplete),
            (vec![runs[3]], vec![runs[4]])
        );
        let without = [runs[0], runs[2], runs[3], runs[4]];
        let verdict = judge(&job(), &without, FORGIVENESS, read);
        let missed: Vec<i64> = verdict.missed.iter().map(|window| window.first).collect();
        assert_eq!(missed, [floor(at("2000-01-01T00:01:00Z"))]);
        let others = Ran { job: 2, ..runs[0] };
        assert_eq!(
            judge(&job(), &[others], FORGIVENESS, read).missed.len(),
            3,
            "runs of other jobs count for nothing"
        );
    }

    #[test]
    fn windows_that_overlap_share_fairly() {
        let job = Asked {
            interval: Duration::from_secs(2),
            ..job()
        };
        let verdict = |starts: &[&str]| {
            let runs: Vec<Ran> = starts.iter().map(|at| run(at, Some("59:00"))).collect();
            judge(&job, &runs, Duration::ZERO, at("2001-01-01T00:00:00Z"))
        };
        // The first is open to 10 s, the second to 12 s, the third to 14 s.
        assert!(verdict(&["00:10", "00:12", "00:14"]).is_valid());
        assert!(verdict(&["00:04", "00:04", "00:04"]).is_valid());
        assert_eq!(verdict(&["00:11", "00:12", "00:14"]).missed.len(), 1);
        assert_eq!(verdict(&["00:11", "00:12", "00:14"]).extra.len(), 1);
    }

    #[test]
    fn files_of_runs_are_read() {
        let text = "7\n2015-08-17T22:42:12,123456789+00:00\n2015-08-17T22:42:14.5+0000\n";
        let run = Ran::parse(text).unwrap();
        assert_eq!(run.job, 7);
        assert_eq!(run.start, at("2015-08-17T22:42:12.123456789Z"));
        assert_eq!(run.end, Some(at("2015-08-17T22:42:14.5Z")));
        assert_eq!(
            Ran::parse("7\n2015-08-17T22:42:12,1+00:00\n").unwrap().end,
            None
        );
        assert_eq!(Ran::parse("7\n"), None);
        assert_eq!(Ran::parse(""), None);
    }
}
