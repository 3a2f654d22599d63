//! Parses `/proc/PID/stat`.

use std::fs;

/// The fields of `/proc/PID/stat` that Shoal uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// Whether the process is alive, even if its main thread has exited.
    pub lives: bool,
    /// The parent's pid.
    pub parent: u32,
    /// The process group id.
    pub group: u32,
    /// The session id.
    pub session: u32,
    /// The start time, in clock ticks since boot.
    pub started: u64,
    pub user_ticks: u64,
    pub system_ticks: u64,
    pub pages: u64,
}

impl Stat {
    /// Reads the status of a process. `None` if it does not exist.
    pub fn of(process: u32) -> Option<Stat> {
        parse(&fs::read_to_string(format!("/proc/{process}/stat")).ok()?)
    }
}

pub fn parse(text: &str) -> Option<Stat> {
    // The command name is in parentheses, and may itself contain any character.
    let (_, rest) = text.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    // proc(5) numbers the fields from 1, and the name is field 2.
    let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
    let process = |field| u32::try_from(number(field)?).ok();
    Some(Stat {
        lives: !matches!(*fields.first()?, "Z" | "X") || number(20)? > 1,
        parent: process(4)?,
        group: process(5)?,
        session: process(6)?,
        started: number(22)?,
        // Include reaped children, or a task that forks many short processes would look idle.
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
