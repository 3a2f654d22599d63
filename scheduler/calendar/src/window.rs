//! A daily period of local time, such as the update window of a site.

use jiff::civil::Time;
use jiff::tz::TimeZone;
use shoal_api::Timestamp;

use crate::calendar::{zone, zoned};

/// A period that recurs every day. It may include midnight.
#[derive(Clone, Debug)]
pub struct Window {
    start: Time,
    end: Time,
    zone: TimeZone,
}

impl Window {
    /// Reads `HH:MM-HH:MM [ZONE]`. The default zone is UTC.
    ///
    /// # Errors
    /// The string has another form, the period is empty, or the zone is unknown.
    pub fn parse(text: &str) -> Result<Window, String> {
        let (period, name) = text.split_once(' ').unwrap_or((text, ""));
        let time = |it: &str| Time::strptime("%H:%M", it.replace("24:00", "00:00")).ok();
        let times = period
            .split_once('-')
            .and_then(|(start, end)| time(start).zip(time(end)));
        let (start, end) = times.ok_or(
            "expected HH:MM-HH:MM and an optional time zone, as in `02:00-05:00 Europe/Berlin`",
        )?;
        if start == end {
            return Err("its start and its end must differ".to_owned());
        }
        let zone = zone(name).ok_or_else(|| format!("unknown time zone '{name:.100}'"))?;
        Ok(Window { start, end, zone })
    }

    /// Whether the local time is at or after the start, and before the end.
    pub fn contains(&self, at: Timestamp) -> bool {
        zoned(at, &self.zone).is_some_and(|local| match self.start < self.end {
            true => (self.start..self.end).contains(&local.time()),
            false => !(self.end..self.start).contains(&local.time()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The open hours of a day, in UTC.
    fn hours(window: &str, day: &str) -> Vec<u8> {
        let window = Window::parse(window).unwrap();
        let is_open = |hour: &u8| {
            let at: jiff::Timestamp = format!("{day}T{hour:02}:00:00Z").parse().unwrap();
            window.contains(Timestamp::from_nanos(
                at.as_nanosecond().try_into().unwrap(),
            ))
        };
        (0..24).filter(is_open).collect()
    }

    #[test]
    fn a_window_follows_its_zone_and_may_include_midnight() {
        assert_eq!(hours("02:00-05:00 Europe/Berlin", "2026-01-15"), [1, 2, 3]);
        assert_eq!(hours("02:00-05:00 Europe/Berlin", "2026-07-15"), [0, 1, 2]);
        assert_eq!(hours("22:30-01:30", "2026-01-15"), [0, 1, 23]);
        assert_eq!(hours("22:00-24:00", "2026-01-15"), [22, 23]);
    }

    #[test]
    fn invalid_windows_are_refused() {
        for text in [
            "",
            "2-5",
            "02:00",
            "02:00-25:00",
            "02:00-02:00",
            "02:00-05:00 Mars",
        ] {
            assert!(Window::parse(text).is_err(), "{text}");
        }
    }
}
