//! Turns the samples of one probe into its availability and its time to recover.

/// The result of a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The full steady state.
    Ok,
    /// It holds, but has not recovered in full.
    Degraded,
    /// It does not hold.
    Failed,
    /// It cannot be observed. That time is neither available nor unavailable.
    Unobserved,
}

impl State {
    pub fn as_str(self) -> &'static str {
        match self {
            State::Ok => "ok",
            State::Degraded => "degraded",
            State::Failed => "failed",
            State::Unobserved => "unobserved",
        }
    }
}

/// A sample counts from its start until the start of the next one. Times are seconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Series {
    /// The newest sample's time and state.
    pub last: Option<(f64, State)>,
    pub samples: u32,
    pub failed: f64,
    pub unobserved: f64,
    held: f64,
    /// When it left the full steady state.
    away_since: Option<f64>,
    longest_away: f64,
}

impl Series {
    pub fn add(&mut self, at: f64, state: State) {
        self.advance(at);
        self.samples += 1;
        self.last = Some((at, state));
        if state != State::Ok {
            self.away_since.get_or_insert(at);
        } else if let Some(since) = self.away_since.take() {
            self.longest_away = self.longest_away.max(at - since);
        }
    }

    /// Extends the newest sample to this time.
    pub fn advance(&mut self, to: f64) {
        if let Some((at, state)) = &mut self.last {
            *match state {
                State::Ok | State::Degraded => &mut self.held,
                State::Failed => &mut self.failed,
                State::Unobserved => &mut self.unobserved,
            } += (to - *at).max(0.0);
            *at = to.max(*at);
        }
    }

    pub fn availability(&self) -> Option<f64> {
        let observed = self.held + self.failed;
        (observed > 0.0).then(|| self.held / observed)
    }

    /// `None` if it has not recovered.
    pub fn recovery(&self) -> Option<f64> {
        self.away_since.is_none().then_some(self.longest_away)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_counts_and_not_the_number_of_samples() {
        let mut series = Series::default();
        for (at, state) in [
            (0.0, State::Ok),
            (1.0, State::Failed),
            (3.0, State::Unobserved),
            (8.0, State::Degraded),
        ] {
            series.add(at, state);
        }
        assert_eq!(series.recovery(), None);
        for (at, state) in [
            (10.0, State::Ok),
            (11.0, State::Degraded),
            (12.0, State::Ok),
        ] {
            series.add(at, state);
        }
        series.advance(13.0);
        assert_eq!(
            (series.availability(), series.unobserved, series.recovery()),
            (Some(0.75), 5.0, Some(9.0))
        );
    }
}
