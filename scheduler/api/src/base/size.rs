//! Amounts of bytes as Mesos' flags and messages write them: `10MB`, `512B`.

/// The units, the largest first.
const UNITS: [(&str, u64); 5] = [
    ("TB", 1 << 40),
    ("GB", 1 << 30),
    ("MB", 1 << 20),
    ("KB", 1 << 10),
    ("B", 1),
];

/// Reads an amount: a whole number with its unit.
///
/// # Errors
/// A message for the user.
pub fn parse(text: &str) -> Result<u64, String> {
    let units = UNITS.iter();
    let mut read = units.filter_map(|(name, unit)| {
        let number = text.strip_suffix(name)?.parse::<u64>().ok()?;
        number.checked_mul(*unit)
    });
    let shown: String = text.chars().take(64).collect();
    read.next().ok_or_else(|| {
        format!("'{shown}' is not a valid size: expected a whole number and B, KB, MB, GB or TB")
    })
}

/// Formats an amount in the largest unit that divides it.
pub fn write(bytes: u64) -> String {
    let fits = |(_, unit): &&(&str, u64)| bytes > 0 && bytes.is_multiple_of(*unit);
    let (name, unit) = UNITS.iter().find(fits).unwrap_or(&("B", 1));
    format!("{}{name}", bytes / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_round_trip() {
        for text in ["0B", "1B", "1025B", "10MB", "3KB", "1GB", "7TB"] {
            assert_eq!(write(parse(text).unwrap()), text);
        }
        assert_eq!(write(parse("2048KB").unwrap()), "2MB");
        for bad in ["", "B", "10", "-1B", "1.5MB", "10 MB", "99999999999TB"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
