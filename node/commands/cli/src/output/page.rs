//! The building blocks of the status page: fields, tables, problems and relative times.

use shoal_v1::status::{Problem, RolloutStatus, Severity, by_cause};

use crate::limits::STATUS_ROWS;
use crate::output::style::{Style, Tone};
use crate::output::{calendar, printable};

/// Text under construction. Everything from the cluster is made printable before it gets colour.
#[derive(Debug)]
pub struct Page {
    style: Style,
    /// Seconds since 1970.
    pub(crate) now: f64,
    text: String,
}

impl Page {
    /// An empty page whose times are relative to now.
    pub fn new(style: Style) -> Page {
        Page {
            style,
            now: shoal_host::clock::calendar().as_seconds(),
            text: String::new(),
        }
    }

    /// The text.
    pub fn finish(self) -> String {
        self.text
    }

    /// Ends the previous paragraph, if there is one.
    pub(crate) fn paragraph(&mut self) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
    }

    /// Appends lines that are already printable.
    pub(crate) fn push(&mut self, lines: &str) {
        self.text += lines;
    }

    /// A line with a label. A state word at the start of the value gets its colour.
    pub(crate) fn field(&mut self, label: &str, value: &str) {
        let value = printable(value);
        let (word, rest) = value.split_at(value.find([',', ':']).unwrap_or(value.len()));
        let label = self.style.paint(Tone::Heading, format_args!("{label:<10}"));
        self.text += &format!("{label} {}{rest}\n", self.state(word));
    }

    /// The first causes, each with its effects and the worst of their severities. Returns the number of all causes.
    pub(crate) fn problems(&mut self, problems: &[Problem]) -> usize {
        let groups = by_cause(problems);
        for (root, effects) in groups.iter().take(STATUS_ROWS) {
            let label = match effects
                .iter()
                .map(|it| it.severity)
                .fold(root.severity, Ord::min)
            {
                Severity::Error => self.style.paint(Tone::Bad, "error:"),
                Severity::Warning => self.style.paint(Tone::Warning, "warning:"),
            };
            self.text += &format!("{label} {}\n", printable(&root.message));
            for effect in effects.iter().take(STATUS_ROWS) {
                self.text += &format!("  effect: {}\n", printable(&effect.message));
            }
            if let Some(more @ 1..) = effects.len().checked_sub(STATUS_ROWS) {
                self.text += &format!("  and {more} more effects\n");
            }
            self.text += &format!("  next: {}\n", printable(&root.next));
        }
        groups.len()
    }

    /// A paragraph with a table, unless it has no rows. The second column holds a state.
    pub(crate) fn table<const N: usize>(
        &mut self,
        headings: [&str; N],
        rows: impl Iterator<Item = [String; N]>,
    ) {
        let mut lines = vec![headings.map(str::to_owned)];
        lines.extend(rows.map(|row| row.map(|cell| printable(&cell))));
        if lines.len() == 1 {
            return;
        }
        self.paragraph();
        let width = |at: usize| lines.iter().map(|line| line[at].chars().count()).max();
        let widths: [usize; N] = std::array::from_fn(|at| width(at).unwrap_or_default());
        for line in &lines {
            let mut row = String::new();
            for (at, cell) in line.iter().enumerate() {
                row += &if at == 1 {
                    self.state(cell)
                } else {
                    cell.clone()
                };
                row += &" ".repeat(widths[at] - cell.chars().count() + 2);
            }
            self.text += row.trim_end();
            self.text.push('\n');
        }
    }

    fn state(&self, word: &str) -> String {
        let tone = match word {
            "healthy" | "succeeded" | "scheduled" | "connected" | "up" => Tone::Good,
            "down" | "unhealthy" | "unready" | "unreachable" | "failing" | "failed" | "lost" => {
                Tone::Bad
            }
            "degraded" | "deploying" | "starting" | "pending" | "paused" | "retrying"
            | "missed" | "dark" | "disconnected" | "serving" => Tone::Warning,
            _ => return word.to_owned(),
        };
        self.style.paint(tone, word)
    }

    /// `5m ago` or `in 2h30m`.
    pub(crate) fn relative(&self, time: f64) -> String {
        match time > self.now + 1.0 {
            true => format!("in {}", span(time - self.now)),
            false => format!("{} ago", span(self.now - time)),
        }
    }

    /// The time in UTC to the second, and relative to now.
    pub(crate) fn moment(&self, time: f64) -> String {
        let utc = calendar(Some(time.floor())).replace(".000Z", "Z");
        format!("{utc} ({})", self.relative(time))
    }
}

/// A duration in its two largest units.
pub(crate) fn span(seconds: f64) -> String {
    let seconds = seconds.max(0.0) as u64;
    let pair = |large: u64, large_unit: &str, small: u64, small_unit: &str| match small {
        0 => format!("{large}{large_unit}"),
        _ => format!("{large}{large_unit}{small}{small_unit}"),
    };
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => pair(seconds / 60, "m", seconds % 60, "s"),
        3600..86_400 => pair(seconds / 3600, "h", seconds / 60 % 60, "m"),
        _ => pair(seconds / 86_400, "d", seconds / 3600 % 24, "h"),
    }
}

/// The state of a rollout, with its progress while old instances remain.
pub(crate) fn rollout(rollout: &RolloutStatus, wanted: u32) -> String {
    let awaited = rollout
        .reason
        .clone()
        .filter(|_| rollout.state == "running");
    let state = awaited.unwrap_or_else(|| rollout.state.replace('_', " "));
    match rollout.old {
        0 => state,
        old => format!(
            "{state}, {} of {wanted} updated, {old} old",
            rollout.updated
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_relative_and_cells_are_printable() {
        let mut page = Page::new(Style::PLAIN);
        page.now = 100_000.0;
        assert_eq!(page.relative(99_875.0), "2m5s ago");
        assert_eq!(page.relative(107_200.0), "in 2h");
        assert_eq!(page.moment(0.5), "1970-01-01T00:00:00Z (1d3h ago)");
        page.table(["NONE"], std::iter::empty());
        page.table(
            ["A", "STATE", "C"],
            [["x\x1b", "down", ""].map(str::to_owned)].into_iter(),
        );
        assert_eq!(page.finish(), "A   STATE  C\nx?  down   -\n");
    }
}
