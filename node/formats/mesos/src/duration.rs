//! Durations as Mesos' flags and JSON write them: `10mins`, `2.5secs`, `600s`.

use std::time::Duration;

/// The units. A name precedes any that is its suffix.
const UNITS: &[(&str, f64)] = &[
    ("weeks", 604_800.0),
    ("days", 86_400.0),
    ("hrs", 3_600.0),
    ("mins", 60.0),
    ("secs", 1.0),
    ("ms", 1e-3),
    ("us", 1e-6),
    ("ns", 1e-9),
    ("s", 1.0),
];

/// Parses a duration.
///
/// # Errors
/// The string is not a valid duration.
pub fn parse(text: &str) -> Result<Duration, String> {
    let shown: String = text.chars().take(64).collect();
    let unknown = || {
        format!(
            "'{shown}' is not a valid duration: expected a number and ns, us, ms, s, secs, mins, hrs, days or weeks"
        )
    };
    let (number, unit) = UNITS
        .iter()
        .find_map(|(name, unit)| Some((text.strip_suffix(name)?, unit)))
        .ok_or_else(unknown)?;
    let plain = |c: char| c.is_ascii_digit() || c == '.' || c == '-';
    let number: f64 = match number.chars().all(plain) {
        true => number.parse().map_err(|_| unknown())?,
        false => return Err(unknown()),
    };
    if number < 0.0 {
        return Err(format!("'{shown}' is negative"));
    }
    Duration::try_from_secs_f64(number * unit).map_err(|_| format!("'{shown}' is too long"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_with_units_and_nothing_else() {
        let millis = |text: &str| parse(text).map(|duration| duration.as_millis());
        for (text, wanted) in [
            ("600s", 600_000),
            ("2.5secs", 2_500),
            ("10mins", 600_000),
            ("3hrs", 10_800_000),
            ("1days", 86_400_000),
            ("1weeks", 604_800_000),
            ("7ms", 7),
            ("7000us", 7),
            ("0ns", 0),
        ] {
            assert_eq!(millis(text), Ok(wanted), "{text}");
        }
        for text in [
            "", "s", "5", "5 s", "5m", "1e3s", "infs", "--1s", "1.2.3s", "5S",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
        assert_eq!(parse("-1s"), Err("'-1s' is negative".to_owned()));
        assert_eq!(
            parse("99999999999999999999999weeks"),
            Err("'99999999999999999999999weeks' is too long".to_owned())
        );
    }
}
