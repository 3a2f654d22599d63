//! Parses `/proc/PID/stat`.

use std::fs;

/// What of a process' `stat` counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// It has not ended: its first thread may have.
    pub lives: bool,
    /// The process that it is a child of.
    pub parent: u32,
    /// By the number of who leads it.
    pub group: u32,
    /// The same.
    pub session: u32,
    /// In ticks since the machine started.
    pub started: u64,
    pub user_ticks: u64,
    pub system_ticks: u64,
    pub pages: u64,
}

impl Stat {
    /// Of a process, if there is one.
    pub fn of(process: u32) -> Option<Stat> {
        parse(&fs::read_to_string(format!("/proc/{process}/stat")).ok()?)
    }
}

pub fn parse(text: &str) -> Option<Stat> {
    // The name stands in parentheses and may hold anything, parentheses too.
    let (_, rest) = text.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    // Numbered from 1 in the manual, where the name is the second.
    let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
    let process = |field| u32::try_from(number(field)?).ok();
    Some(Stat {
        lives: !matches!(*fields.first()?, "Z" | "X") || number(20)? > 1,
        parent: process(4)?,
        group: process(5)?,
        session: process(6)?,
        started: number(22)?,
        // With that of children that have ended, or a task that starts many would seem to do nothing.
        user_ticks: number(14)? + number(16)?,
        system_ticks: number(15)? + number(17)?,
        pages: number(24)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_hold_anything() {
        let text =
            "7 (a) S 1 (b) S 1 42 43 0 -1 4194304 100 0 0 0 8 3 3 1 20 0 1 0 900 1000 27 0\n";
        let stat = Stat {
            lives: true,
            parent: 1,
            group: 42,
            session: 43,
            started: 900,
            user_ticks: 11,
            system_ticks: 4,
            pages: 27,
        };
        assert_eq!(parse(text), Some(stat));
        let ended = parse(&text.replace(") S 1 42", ") Z 1 42"));
        assert_eq!(ended.map(|stat| stat.lives), Some(false));
        assert_eq!(parse(""), None);
        assert_eq!(parse("1 (x) S 1 2"), None);
    }
}
