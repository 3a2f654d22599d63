//! Network coordinates, in which the distance between two nodes estimates their round-trip time.
//!
//! A coordinate has eight Euclidean dimensions, a height for the access link, and an adjustment for
//! non-Euclidean error. Each probe that is answered directly by datagram updates it.
//!
//! Source: Vivaldi (Dabek et al. 2004), with Serf's extensions and constants. Times are in seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Buf, BufMut};
use shoal_api::{NodeId, Prng};

use crate::limits;

const DIMENSIONS: usize = 8;
const MAX_ERROR: f64 = 1.5;
/// The weight of one sample in the error and in the position: Vivaldi's `ce` and `cc`.
const ERROR_GAIN: f64 = 0.25;
const POSITION_GAIN: f64 = 0.25;
const MIN_HEIGHT: f64 = 10e-6;
const ADJUSTMENT_WINDOW: usize = 20;
const RTT_WINDOW: usize = 3;
/// Scales the pull towards the origin, which prevents drift. A higher value pulls less.
const GRAVITY: f64 = 150.0;
const NEARLY_ZERO: f64 = 1e-6;

/// A node's Vivaldi coordinate.
#[derive(Clone, Debug, PartialEq)]
pub struct Coordinate {
    /// The position, in seconds.
    pub place: [f64; DIMENSIONS],
    /// The latency of the node's own link, in seconds.
    pub height: f64,
    /// The estimated relative error.
    pub error: f64,
    /// A correction that is added to each distance, in seconds.
    pub adjustment: f64,
}

impl Default for Coordinate {
    fn default() -> Coordinate {
        Coordinate {
            place: [0.0; DIMENSIONS],
            height: MIN_HEIGHT,
            error: MAX_ERROR,
            adjustment: 0.0,
        }
    }
}

/// The largest encodable value: a signed 24-bit number of microseconds.
const MAX_MICROS: i32 = (1 << 23) - 1;

fn put_micros(buffer: &mut impl BufMut, seconds: f64) {
    let max = f64::from(MAX_MICROS);
    let micros = (seconds * 1e6).round().clamp(-max, max) as i32;
    buffer.put_int(i64::from(micros), 3);
}

fn get_micros(buffer: &mut impl Buf) -> Option<f64> {
    Some(buffer.try_get_int(3).ok()? as f64 / 1e6)
}

impl Coordinate {
    /// Encodes position, height and adjustment as 24-bit microseconds, and the error as 16-bit
    /// ten-thousandths.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut buffer = Vec::with_capacity(limits::COORDINATE_BYTES);
        for place in self.place {
            put_micros(&mut buffer, place);
        }
        put_micros(&mut buffer, self.height);
        put_micros(&mut buffer, self.adjustment);
        buffer.put_u16((self.error * 1e4).round().clamp(0.0, 15_000.0) as u16);
        assert_eq!(buffer.len(), limits::COORDINATE_BYTES);
        buffer
    }

    /// Returns `None` if the length or a value is out of range.
    pub fn decode(mut bytes: &[u8]) -> Option<Coordinate> {
        if bytes.len() != limits::COORDINATE_BYTES {
            return None;
        }
        let mut coordinate = Coordinate::default();
        for place in &mut coordinate.place {
            *place = get_micros(&mut bytes)?;
        }
        coordinate.height = get_micros(&mut bytes)?;
        coordinate.adjustment = get_micros(&mut bytes)?;
        coordinate.error = f64::from(bytes.try_get_u16().ok()?) / 1e4;
        let valid = coordinate.height >= 0.0 && coordinate.error <= MAX_ERROR;
        valid.then_some(coordinate)
    }

    fn raw_distance(&self, other: &Coordinate) -> f64 {
        let between = self.place.iter().zip(&other.place);
        let squares: f64 = between.map(|(a, b)| (a - b) * (a - b)).sum();
        squares.sqrt() + self.height + other.height
    }

    fn seconds(&self, other: &Coordinate) -> f64 {
        let raw = self.raw_distance(other);
        let adjusted = raw + self.adjustment + other.adjustment;
        if adjusted > 0.0 { adjusted } else { raw }
    }

    /// The estimated round-trip time.
    pub fn distance(&self, other: &Coordinate) -> Duration {
        Duration::from_secs_f64(self.seconds(other))
    }

    /// Moves `force` seconds away from `from`, or towards it if `force` is negative.
    fn apply_force(&mut self, force: f64, from: &Coordinate, rng: &mut Prng) {
        let mut direction = [0.0; DIMENSIONS];
        for (component, (here, there)) in
            direction.iter_mut().zip(self.place.iter().zip(&from.place))
        {
            *component = here - there;
        }
        let mut length = norm(&direction);
        let apart = length > NEARLY_ZERO;
        if !apart {
            // Coincident nodes separate in a random direction.
            for component in &mut direction {
                *component = rng.below(2_001) as f64 / 1_000.0 - 1.0;
            }
            length = norm(&direction).max(NEARLY_ZERO);
        }
        for (here, component) in self.place.iter_mut().zip(direction) {
            *here += component / length * force;
        }
        if apart {
            let height = self.height + (self.height + from.height) * force / length;
            self.height = height.max(MIN_HEIGHT);
        }
    }

    fn is_finite(&self) -> bool {
        let scalars = [self.height, self.error, self.adjustment];
        self.place.iter().chain(&scalars).all(|x| x.is_finite())
    }
}

fn norm(vector: &[f64]) -> f64 {
    vector.iter().map(|x| x * x).sum::<f64>().sqrt()
}

/// This node's coordinate and its recent samples.
#[derive(Debug, Default)]
pub(crate) struct Vivaldi {
    own: Coordinate,
    /// The latest round-trip times per member. Their median filters out a single slow answer.
    samples: BTreeMap<NodeId, Vec<f64>>,
    adjustments: Vec<f64>,
    next_adjustment: usize,
}

impl Vivaldi {
    pub fn coordinate(&self) -> &Coordinate {
        &self.own
    }

    pub fn forget(&mut self, node: NodeId) {
        self.samples.remove(&node);
    }

    #[cfg(test)]
    pub fn has_samples(&self, node: NodeId) -> bool {
        self.samples.contains_key(&node)
    }

    fn median(&mut self, node: NodeId, rtt: f64) -> f64 {
        let samples = self.samples.entry(node).or_default();
        if samples.len() == RTT_WINDOW {
            samples.remove(0);
        }
        samples.push(rtt);
        let mut sorted = samples.clone();
        sorted.sort_by(f64::total_cmp);
        sorted[sorted.len() / 2]
    }

    /// Applies one round-trip sample.
    pub fn update(&mut self, node: NodeId, other: &Coordinate, rtt: Duration, rng: &mut Prng) {
        let rtt = self.median(node, rtt.as_secs_f64()).max(NEARLY_ZERO);
        let mut own = self.own.clone();
        let distance = own.seconds(other);
        let sample_error = (distance - rtt).abs() / rtt;
        let weight = own.error / (own.error + other.error).max(NEARLY_ZERO);
        let share = ERROR_GAIN * weight;
        own.error = (share * sample_error + own.error * (1.0 - share)).min(MAX_ERROR);
        own.apply_force(POSITION_GAIN * weight * (rtt - distance), other, rng);

        let residual = rtt - own.raw_distance(other);
        if self.adjustments.len() < ADJUSTMENT_WINDOW {
            self.adjustments.push(residual);
        } else {
            self.adjustments[self.next_adjustment] = residual;
        }
        self.next_adjustment = (self.next_adjustment + 1) % ADJUSTMENT_WINDOW;
        own.adjustment = self.adjustments.iter().sum::<f64>() / (2.0 * ADJUSTMENT_WINDOW as f64);

        let origin = Coordinate::default();
        let pull = (origin.seconds(&own) / GRAVITY).powi(2);
        own.apply_force(-pull, &origin, rng);
        // A malicious coordinate must not corrupt the local one.
        self.own = if own.is_finite() {
            own
        } else {
            Coordinate::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_rejects_every_truncation() {
        let mut coordinate = Coordinate::default();
        coordinate.place[3] = -0.012_345;
        coordinate.height = 0.000_5;
        coordinate.adjustment = -0.000_02;
        coordinate.error = 0.25;
        let bytes = coordinate.to_bytes();
        assert_eq!(Coordinate::decode(&bytes), Some(coordinate));
        for cut in 0..bytes.len() {
            assert_eq!(Coordinate::decode(&bytes[..cut]), None);
        }
    }

    #[test]
    fn distances_converge_to_round_trip_times() {
        // Two sites, 1 ms inside and 40 ms between.
        let rtt = |a: usize, b: usize| match a % 2 == b % 2 {
            true => Duration::from_millis(1),
            false => Duration::from_millis(40),
        };
        let mut rng = Prng::new(7);
        let mut nodes: Vec<Vivaldi> = (0..10).map(|_| Vivaldi::default()).collect();
        for _ in 0..4_000 {
            let a = rng.below(10) as usize;
            let b = (a + 1 + rng.below(9) as usize) % 10;
            let other = nodes[b].coordinate().clone();
            nodes[a].update(NodeId(b as u128), &other, rtt(a, b), &mut rng);
        }
        for a in 0..10 {
            for b in 0..a {
                let estimate = nodes[a].coordinate().distance(nodes[b].coordinate());
                let (estimate, real) = (estimate.as_secs_f64(), rtt(a, b).as_secs_f64());
                assert!((estimate - real).abs() < 0.005, "{estimate} for {real}");
            }
        }
    }
}
