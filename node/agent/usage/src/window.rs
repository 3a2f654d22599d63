//! The period that a query covers, and its division into steps.

use shoal_http::query::query;

use crate::limits;

/// The lengths of steps, in minutes. Each divides a day, so steps begin at round times.
const STEPS: [u32; 12] = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440];
const DEFAULT_SINCE: i64 = 86_400;
const DEFAULT_POINTS: i64 = 300;
/// The end of the year 9999.
const LATEST: i64 = 253_402_300_799;

/// The steps of a query. The last one contains the present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The present by the clock of the node that was asked first, so that the steps of all agents line up.
    pub(crate) now: i64,
    since: i64,
    points: i64,
    pub(crate) step_seconds: u32,
}

impl Window {
    /// Reads the parameters `since`, `points` and `now`. `clock` is this node's time in seconds since 1970.
    ///
    /// # Errors
    /// The parameter that is invalid, and its range.
    pub fn parse(parameters: Option<&str>, clock: i64) -> Result<Window, String> {
        let number = |name: &str, default: i64, (least, most): (i64, i64)| {
            let parsed = query(parameters, name).map_or(Some(default), |it| it.parse().ok());
            (parsed.filter(|it| (least..=most).contains(it)))
                .ok_or_else(|| format!("`{name}` must be a number from {least} to {most}"))
        };
        let since = number("since", DEFAULT_SINCE, (1, limits::KEPT.as_secs() as i64))?;
        let points = number("points", DEFAULT_POINTS, (1, limits::POINTS.into()))?;
        let mut steps = STEPS.iter().map(|minutes| minutes * 60);
        let step = steps.find(|step| i64::from(*step) * points >= since);
        Ok(Window {
            now: number("now", clock, (0, LATEST))?,
            since,
            points,
            step_seconds: step.unwrap_or(86_400),
        })
    }

    /// The parameters that give another node the same window.
    pub fn parameters(&self) -> String {
        format!(
            "since={}&points={}&now={}",
            self.since, self.points, self.now
        )
    }

    /// The start of each step.
    pub(crate) fn times(&self) -> Vec<i64> {
        let step = self.step_seconds as usize;
        (self.start()..=self.now).step_by(step).collect()
    }

    pub(crate) fn start(&self) -> i64 {
        let begin = self.now - self.since;
        begin - begin.rem_euclid(self.step_seconds.into())
    }

    /// The step of a sample. The middle of the current sample can lie in the future.
    pub(crate) fn step_of(&self, time: i64) -> Option<usize> {
        let offset = usize::try_from(time.min(self.now) - self.start()).ok()?;
        Some(offset / self.step_seconds as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_round_and_cover_the_period() {
        let window = Window::parse(Some("since=3600&points=4"), 10_000).unwrap();
        assert_eq!(window.times(), [6300, 7200, 8100, 9000, 9900]);
        let steps = [6299, 6300, 9899, 20_000].map(|time| window.step_of(time));
        assert_eq!(steps, [None, Some(0), Some(3), Some(4)]);
        assert_eq!(Window::parse(Some(&window.parameters()), 5), Ok(window));
        assert_eq!(Window::parse(None, 0).unwrap().times().len(), 289);
    }

    #[test]
    fn parameters_out_of_range_are_refused() {
        for bad in [
            "since=0",
            "since=604801",
            "since=1d",
            "points=0",
            "points=1441",
            "now=-1",
        ] {
            let (name, _) = bad.split_once('=').unwrap();
            assert!(
                Window::parse(Some(bad), 0).unwrap_err().contains(name),
                "{bad}"
            );
        }
    }
}
