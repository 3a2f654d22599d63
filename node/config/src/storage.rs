//! The settings that limit the disk usage of an agent's tasks. They use the flag names of Mesos
//! where one exists.

use shoal_agent_shell::settings::storage::{Fraction, LogSize, MachineLog, Size, Span};
use shoal_api::size;

use crate::key::{Setting, Shape};

impl Setting for Size {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "a whole number and B, KB, MB, GB or TB; `0B` for zero";
    const PLACEHOLDER: &'static str = "SIZE";

    fn read(texts: &[String]) -> Result<Self, String> {
        single(texts, |text| size::parse(text).map(Size))
    }

    fn texts(&self) -> Vec<String> {
        vec![size::write(self.0)]
    }
}

impl Setting for MachineLog {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "`journald` or `syslog`, with `:PATH` for a non-standard socket";
    const PLACEHOLDER: &'static str = "LOG";

    fn read(texts: &[String]) -> Result<Self, String> {
        single(texts, MachineLog::parse)
    }

    fn texts(&self) -> Vec<String> {
        vec![self.to_string()]
    }
}

/// Parses a value that consists of one string.
fn single<T>(texts: &[String], read: fn(&str) -> Result<T, String>) -> Result<T, String> {
    match texts {
        [text] => read(text),
        _ => Err("expected one value".to_owned()),
    }
}

impl Setting for LogSize {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str =
        "a whole number and KB, MB, GB or TB, at least `4KB`, or `unlimited`";
    const PLACEHOLDER: &'static str = "SIZE";

    fn read(texts: &[String]) -> Result<Self, String> {
        single(texts, LogSize::parse)
    }

    fn texts(&self) -> Vec<String> {
        vec![self.to_string()]
    }
}

impl Setting for Span {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str =
        "a duration: `90s`, `1h30m`, `7d`, or as in Mesos `90secs`, `1weeks`";
    const PLACEHOLDER: &'static str = "TIME";

    fn read(texts: &[String]) -> Result<Self, String> {
        single(texts, Span::parse)
    }

    fn texts(&self) -> Vec<String> {
        vec![self.to_string()]
    }
}

impl Setting for Fraction {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "a fraction from 0 to 1";
    const PLACEHOLDER: &'static str = "PART";

    fn read(texts: &[String]) -> Result<Self, String> {
        single(texts, Fraction::parse)
    }

    fn texts(&self) -> Vec<String> {
        vec![self.to_string()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_again() {
        fn round<T: Setting>(text: &str) {
            let value = T::read(&[text.to_owned()]).expect("a good value");
            assert_eq!(value.texts(), [text]);
        }
        round::<LogSize>("100MB");
        round::<LogSize>("unlimited");
        round::<Span>("1weeks");
        round::<Span>("1h30m");
        round::<Size>("0B");
        round::<Fraction>("0.1");
        round::<Fraction>("1");
        round::<MachineLog>("journald");
        round::<MachineLog>("syslog:/run/log.sock");
        for bad in ["", "file", "syslog:", "syslog:log.sock"] {
            assert!(MachineLog::parse(bad).is_err(), "{bad}");
        }
        for bad in ["0MB", "1KB", "1", "none", ""] {
            assert!(LogSize::parse(bad).is_err(), "{bad}");
        }
        for bad in ["-0.1", "1.1", "NaN", "", "10%"] {
            assert!(Fraction::parse(bad).is_err(), "{bad}");
        }
    }
}
