//! The rotation of an old CA, whose delay is too long for the simulator.

use shoal_api::Term;

use super::*;
use crate::machine::tests::view;
use crate::{Input, Machine, Output};

const CREATED: Timestamp = Timestamp::from_nanos(0);

#[derive(Debug)]
struct OneCa;

impl KeyStore for OneCa {
    fn status(&self, _: &Records) -> Option<Status> {
        Some(Status {
            gossip_stage: None,
            generation: 1,
            created: CREATED,
            trusts_earlier: false,
        })
    }

    fn write(&self, _: Step, records: &Records, _: Timestamp) -> Result<Transaction, String> {
        Ok(Transaction::new(records))
    }
}

/// A round is its hour, the age of the CA, the term that the master leads in, and the term of its view. Returns the
/// hours in which the CA was rotated.
fn rotations(rounds: &[(u64, Duration, u64, u64)]) -> Vec<u64> {
    let (mut machine, mut hours) = (Machine::new(KeyRotation::new(OneCa)), Vec::new());
    for (hour, age, led, seen) in rounds.iter().copied() {
        let now = Instant::ZERO + Duration::from_hours(hour);
        machine.step(now, Input::Leading(Some(Term(led))));
        machine.step(now, Input::Wake(Box::new(view(seen)), CREATED + age));
        while let Some(output) = machine.poll_output() {
            match output {
                Output::Request(request) if matches!(request.unfenced(), Request::Read) => {
                    machine.step(now, Input::Answer(Answer::State(view(seen))));
                }
                Output::Request(_) => machine.step(now, Input::Answer(Answer::Done)),
                Output::Effect(step) => {
                    assert_eq!(step, Ok(Step::RotateCa));
                    hours.push(hour);
                }
            }
        }
    }
    hours
}

#[test]
fn one_leader_must_see_an_old_ca_for_a_whole_day() {
    let old = |hour, term| (hour, CA_ROTATION_AGE, term, term);
    assert_eq!(rotations(&[old(0, 1), old(23, 1), old(24, 1)]), [24]);
    assert_eq!(rotations(&[old(0, 1), old(24, 2), old(48, 2)]), [48]);
    let corrected = (1, Duration::ZERO, 1, 1);
    assert_eq!(
        rotations(&[old(0, 1), corrected, old(24, 1), old(48, 1)]),
        [48]
    );
}

#[test]
fn a_deposed_leader_does_not_act_on_a_view_of_a_later_term() {
    assert!(rotations(&[(0, CA_ROTATION_AGE, 1, 1), (24, CA_ROTATION_AGE, 1, 2)]).is_empty());
}
