//! Ranges of instance indexes as text, such as `0-2,5`.

/// The most ranges in one list.
const RANGES: usize = 1_000;

/// Parses a list of indexes and inclusive ranges. The result is sorted, and overlapping ranges are merged.
///
/// # Errors
/// The text is no such list.
pub fn parse_indexes(text: &str) -> Result<Vec<(u32, u32)>, String> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
        (first <= last).then_some((first, last))
    };
    if text.split(',').count() > RANGES {
        return Err(format!("expected at most {RANGES} ranges of indexes"));
    }
    let ranges: Option<Vec<(u32, u32)>> = text.split(',').map(range).collect();
    let mut ranges = ranges.ok_or("expected indexes and ascending ranges, such as 0-2,5")?;
    ranges.sort_unstable();
    ranges.dedup_by(|next, kept| {
        let touches = next.0 <= kept.1.saturating_add(1);
        if touches {
            kept.1 = kept.1.max(next.1);
        }
        touches
    });
    Ok(ranges)
}

/// The text that [`parse_indexes`] reads.
pub fn format_indexes(ranges: &[(u32, u32)]) -> String {
    let parts = ranges.iter().map(|(first, last)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    });
    parts.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_sorted_and_merged() {
        let ranges = parse_indexes("7, 1-2,0-1,5,3").unwrap();
        assert_eq!(ranges, [(0, 3), (5, 5), (7, 7)]);
        assert_eq!(format_indexes(&ranges), "0-3,5,7");
        for bad in ["", "1,", "2-1", "-1", "1-", "1-2-3", "a", "4294967296"] {
            assert!(parse_indexes(bad).is_err(), "{bad}");
        }
    }
}
