//! Autoscaling policies, and the formula for the desired number of instances.
//!
//! The leader collects the metrics, and the ledger decides whether a service may be scaled.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A service's autoscaling policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scaling {
    /// The minimum number of instances. At least 1.
    pub least: u32,
    /// The maximum number of instances. At least `least`.
    pub most: u32,
    /// The metric that needs the most instances decides. Never empty.
    pub measures: Vec<Measure>,
    /// The stabilization window: how long more instances must be needed before a scale-up.
    pub window: Duration,
    /// The deviation that causes no scaling, in thousandths of the current count.
    pub tolerance: u16,
    /// The largest growth per step, in thousandths. A scale-down divides by the same factor.
    pub pace: u32,
}

/// A metric and its target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Measure {
    /// The target CPU utilization, in thousandths of the request.
    Cpu(u32),
    /// The target memory utilization, in thousandths of the request.
    Memory(u32),
    /// A Prometheus query.
    Query {
        /// Its result is the total for all instances.
        text: Arc<str>,
        /// The target value per instance, in thousandths. Never 0.
        each: u64,
    },
}

/// The evaluation of one metric.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Measured {
    /// The required capacity, in thousandths of an instance. The bounds differ if some instances have no sample.
    Need {
        /// Assumes that those instances are idle.
        least: u64,
        /// Assumes that they use their full request.
        most: u64,
    },
    /// The metric is unavailable, for this reason.
    Unknown(Arc<str>),
}

impl Scaling {
    /// The number of windows before a scale-down. Ours: a missing instance costs more than a surplus one.
    pub const CALM: u32 = 5;

    /// The stabilization window for scaling from `has` to `needs` instances.
    pub fn patience(&self, has: u32, needs: u32) -> Duration {
        match needs > has {
            true => self.window,
            false => self.window.saturating_mul(Scaling::CALM),
        }
    }

    /// The desired count, limited to one step. `None` if it equals `has`.
    pub fn wanted(&self, has: u32, measured: &[Measured]) -> Option<u32> {
        let needs = measured.iter().map(|measured| match measured {
            Measured::Need { least, most } => (*least, *most),
            // An unavailable metric prevents a scale-down, but not a scale-up.
            Measured::Unknown(_) => (0, u64::MAX),
        });
        let (least, most) = needs.fold((0, 0), |all, one| (all.0.max(one.0), all.1.max(one.1)));
        let own = u64::from(has) * 1000;
        let slack = u64::from(has) * u64::from(self.tolerance.min(1000));
        let needed = if least > own + slack {
            least.div_ceil(1000)
        } else if most < own - slack {
            most.div_ceil(1000)
        } else {
            return None;
        };
        let needed = u32::try_from(needed).unwrap_or(u32::MAX);
        let (fewest, largest) = self.step_range(has);
        let wanted = needed.clamp(fewest, largest).clamp(self.least, self.most);
        (wanted != has).then_some(wanted)
    }

    /// The lowest and highest counts that one step can reach.
    fn step_range(&self, has: u32) -> (u32, u32) {
        let (own, pace) = (u64::from(has), u64::from(self.pace));
        let up = (own * (1000 + pace)).div_ceil(1000);
        let down = own * 1000 / (1000 + pace);
        let up = u32::try_from(up).unwrap_or(u32::MAX);
        (
            (down as u32).min(has.saturating_sub(1)),
            up.max(has.saturating_add(1)),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scaling() -> Scaling {
        Scaling {
            least: 2,
            most: 20,
            measures: vec![Measure::Cpu(500)],
            window: Duration::from_secs(60),
            tolerance: 100,
            pace: 1000,
        }
    }

    fn need(instances: f64) -> Measured {
        let need = (instances * 1000.0) as u64;
        Measured::Need {
            least: need,
            most: need,
        }
    }

    #[test]
    fn scaling_respects_tolerance_step_size_and_bounds() {
        let wanted = |has, needs| scaling().wanted(has, &[need(needs)]);
        assert_eq!(wanted(4, 4.4), None, "it is within the tolerance");
        assert_eq!(wanted(4, 4.5), Some(5));
        assert_eq!(wanted(4, 7.1), Some(8));
        assert_eq!(wanted(4, 100.0), Some(8), "it doubles at most");
        assert_eq!(wanted(15, 100.0), Some(20), "there is a ceiling");
        assert_eq!(wanted(10, 9.1), None);
        assert_eq!(wanted(10, 8.9), Some(9));
        assert_eq!(wanted(10, 0.0), Some(5), "it halves at most");
        assert_eq!(wanted(3, 0.0), Some(2), "there is a floor");
        assert_eq!(wanted(2, 0.0), None);
        let slow = Scaling {
            pace: 1,
            ..scaling()
        };
        assert_eq!(slow.wanted(10, &[need(0.0)]), Some(9));
        assert_eq!(slow.wanted(10, &[need(99.0)]), Some(11));
    }

    #[test]
    fn the_highest_metric_wins_and_an_unknown_one_blocks_scale_down() {
        let unknown = || Measured::Unknown(Arc::from("no response"));
        let wanted = |measured: &[Measured]| scaling().wanted(10, measured);
        assert_eq!(wanted(&[need(3.0), need(14.0)]), Some(14));
        assert_eq!(wanted(&[need(3.0), need(10.0)]), None);
        assert_eq!(wanted(&[need(3.0), unknown()]), None);
        assert_eq!(wanted(&[need(14.0), unknown()]), Some(14));
        assert_eq!(wanted(&[unknown()]), None);
        let partial = Measured::Need {
            least: 4_000,
            most: 12_000,
        };
        assert_eq!(wanted(&[partial]), None);
        let (down, up) = (scaling().patience(4, 3), scaling().patience(4, 5));
        assert_eq!(down, up * Scaling::CALM);
    }
}
