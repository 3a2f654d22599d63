//! Sizes, CPU amounts and durations as users write them.

use std::time::Duration;

/// Splits off a leading decimal number.
fn amount(text: &str) -> Option<(f64, &str)> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let amount = text[..text.len() - rest.len()].parse().ok()?;
    Some((amount, rest.trim_start()))
}

/// A size such as `2GB`, `512Mi` or `1.5g`, in MiB. As in Mesos and Docker, every unit is a power of 1024.
pub fn megabytes(text: &str) -> Option<f64> {
    let (amount, unit) = amount(text)?;
    let unit = unit.to_ascii_lowercase();
    let (prefix, suffix) = unit.split_at_checked(1)?;
    let power = ["k", "m", "g", "t"].iter().position(|own| *own == prefix)?;
    let is_bytes = matches!(suffix, "" | "b" | "i" | "ib");
    is_bytes.then(|| amount * 1024_f64.powi(power as i32 - 1))
}

/// Thousandths of a CPU, such as `500m`, in CPUs.
pub fn cpus(text: &str) -> Option<f64> {
    let (amount, unit) = amount(text)?;
    (unit == "m").then_some(amount / 1000.0)
}

/// A duration such as `90s`, `1h30m` or `PT10M`, in seconds.
pub fn seconds(text: &str) -> Option<f64> {
    let Some(period) = text.strip_prefix('P') else {
        return sum_of_units(text);
    };
    // Before the `T`, an `M` is a month, which has no fixed length.
    let (days, time) = period.split_once('T').unwrap_or((period, ""));
    let is_fixed = !days.contains(['M', 'm']);
    sum_of_units(&format!("{days}{time}").to_ascii_lowercase()).filter(|_| is_fixed)
}

/// The duration of a flag or a node's setting: as in [`seconds`], or in Mesos' further units, such as `1weeks`.
pub fn duration(text: &str) -> Option<Duration> {
    let seconds = match amount(text) {
        Some((amount, "weeks")) => amount * 604_800.0,
        Some((amount, "us")) => amount / 1e6,
        Some((amount, "ns")) => amount / 1e9,
        Some(_) | None => seconds(text)?,
    };
    Duration::try_from_secs_f64(seconds).ok()
}

/// Reads a bare number, or a duration that is a whole multiple of `unit`.
pub fn count_of(unit: Duration, text: &str) -> Option<u32> {
    text.parse().ok().or_else(|| {
        let (nanos, unit) = (duration(text)?.as_nanos(), unit.as_nanos());
        u32::try_from(nanos / unit)
            .ok()
            .filter(|_| nanos.is_multiple_of(unit))
    })
}

fn sum_of_units(mut text: &str) -> Option<f64> {
    let mut total = 0.0;
    loop {
        let (amount, rest) = amount(text)?;
        text = rest.trim_start_matches(char::is_alphabetic);
        total += match &rest[..rest.len() - text.len()] {
            "ms" => amount / 1000.0,
            "s" | "sec" | "secs" | "second" | "seconds" => amount,
            "m" | "min" | "mins" | "minute" | "minutes" => amount * 60.0,
            "h" | "hr" | "hrs" | "hour" | "hours" => amount * 3600.0,
            "d" | "day" | "days" => amount * 86_400.0,
            _ => return None,
        };
        text = text.trim_start();
        if text.is_empty() {
            return Some(total);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_converted() {
        let sizes = ["2GB", "1.5 GiB", "64Mi", "512k", "2", "2 GBit", "1,5G"];
        let read = sizes.map(|size| megabytes(size).unwrap_or(-1.0));
        assert_eq!(read, [2048.0, 1536.0, 64.0, 0.5, -1.0, -1.0, -1.0]);
        let times = ["1h 30m", "250ms", "P1DT10M", "P1M", "1M", "1h30", "P"];
        let read = times.map(|time| seconds(time).unwrap_or(-1.0));
        assert_eq!(read, [5400.0, 0.25, 87_000.0, -1.0, -1.0, -1.0, -1.0]);
        assert_eq!((cpus("250m"), cpus("250M")), (Some(0.25), None));
    }

    #[test]
    fn a_setting_has_the_units_of_files_and_of_mesos() {
        for (text, millis) in [
            ("1h30m", 5_400_000),
            ("90secs", 90_000),
            ("2.5mins", 150_000),
            ("3hrs", 10_800_000),
            ("1days", 86_400_000),
            ("1weeks", 604_800_000),
            ("7ms", 7),
            ("7000us", 7),
            ("0ns", 0),
        ] {
            assert_eq!(
                duration(text),
                Some(Duration::from_millis(millis)),
                "{text}"
            );
        }
        for bad in ["", "90", "1h30", "-1s", "1w", "99999999999999999999999d"] {
            assert_eq!(duration(bad), None, "{bad}");
        }
    }
}
