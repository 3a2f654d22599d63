//! Holds back the lines of `shoal logs --sort`, and writes them in the order of their times.

use std::io::{self, Write};
use std::time::Instant;

use shoal_api::Timestamp;

use crate::limits;
use crate::output::say;

/// The lines that have not been written. Lines with the same time keep their order.
#[derive(Default)]
pub(crate) struct LogOrder {
    lines: Vec<HeldLine>,
    bytes: usize,
}

struct HeldLine {
    time: Timestamp,
    due: Instant,
    text: Vec<u8>,
}

impl LogOrder {
    /// Holds a line that was read at `now`. If the buffer is full, it writes all lines.
    pub fn push(
        &mut self,
        now: Instant,
        time: Timestamp,
        text: Vec<u8>,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let due = now + limits::LOG_SORT_WAIT;
        self.bytes += size_of::<HeldLine>() + text.len();
        self.lines.push(HeldLine { time, due, text });
        if self.bytes <= limits::LOG_SORT_BYTES {
            return Ok(());
        }
        say(format_args!(
            "shoal: too much output to sort at once; select less with --since or --tail"
        ));
        self.release(None, out)
    }

    /// Writes the lines that are due at `now` and those that precede them. With `None`, it writes all lines.
    pub fn release(&mut self, now: Option<Instant>, out: &mut impl Write) -> io::Result<()> {
        let due = (self.lines.iter()).filter(|line| now.is_none_or(|now| line.due <= now));
        let Some(last) = due.map(|line| line.time).max() else {
            return Ok(());
        };
        self.lines.sort_by_key(|line| line.time);
        let count = self.lines.partition_point(|line| line.time <= last);
        let mut out = io::BufWriter::new(out);
        for line in self.lines.drain(..count) {
            self.bytes -= size_of::<HeldLine>() + line.text.len();
            out.write_all(&line.text)?;
        }
        out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_waits_for_earlier_lines_until_it_is_due() {
        let (mut order, mut out) = (LogOrder::default(), Vec::<u8>::new());
        let start = Instant::now();
        let later = start + limits::LOG_SORT_WAIT;
        for (now, time, text) in [
            (start, 2, "b"),
            (start, 2, "c"),
            (later, 3, "d"),
            (later, 1, "a"),
        ] {
            let time = Timestamp::from_nanos(time);
            order.push(now, time, text.into(), &mut out).unwrap();
        }
        for (now, expected) in [(Some(start), ""), (Some(later), "abc"), (None, "abcd")] {
            order.release(now, &mut out).unwrap();
            assert_eq!(out, expected.as_bytes());
        }
    }
}
