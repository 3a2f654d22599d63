//! Commands near and above the size limit of an entry.

use shoal_master::limits::COMMAND_BYTES;

use super::*;

#[test]
fn a_command_that_no_entry_holds_is_refused_at_once() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let other = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let role = Role::new(&"r".repeat(200)).unwrap();
    // Each weight encodes to slightly more than its role's name.
    let weights = |bytes: usize| vec![(role.clone(), Weight::ONE); bytes / 200];
    let answer = cluster.ask(other, Request::UpdateWeights(weights(COMMAND_BYTES)));
    assert!(
        matches!(answer, Answer::Refused(Refused::TooLarge)),
        "{answer:?}"
    );
    let answer = cluster.ask(other, Request::UpdateWeights(weights(COMMAND_BYTES / 2)));
    let by_ledger = matches!(answer, Answer::Refused(Refused::Offers(_)));
    assert!(by_ledger, "apply limits the number of weights: {answer:?}");
}
