//! The order in which an agent of a remote site dials masters.

use std::sync::Arc;

use shoal_agent::{Agent, Input, KeeperEvent, Output, Recovered};
use shoal_api::site::{CONFINED, REMOTE_DIAL};
use shoal_api::{Attribute, AttributeValue, HostPort, Instant};

#[test]
fn a_new_list_of_masters_does_not_repeat_the_dial_in_progress() {
    let mut config = crate::local_jobs::config(1, 1);
    config.info.attributes.push(Attribute {
        name: Arc::from(CONFINED),
        value: AttributeValue::Text(Arc::from("shop")),
    });
    let records = Vec::new();
    let mut agent = Agent::new(Instant::ZERO, config, &Recovered { records });
    let masters =
        |hosts: &[&str]| Input::Masters(hosts.iter().map(|it| HostPort::new(it, 7947)).collect());
    let (mut dialled, later) = (Vec::new(), Instant::ZERO + REMOTE_DIAL);
    for (now, input) in [
        (Instant::ZERO, masters(&["dead", "alive"])),
        (
            Instant::ZERO,
            Input::Keeper(KeeperEvent::Listed(Vec::new())),
        ),
        (Instant::ZERO, masters(&["dead", "alive", "new"])),
        (later, Input::Wake),
        (later, Input::Wake),
    ] {
        agent.step(now, input);
        while let Some(output) = agent.poll_output() {
            if let Output::Dial { to, .. } = output {
                dialled.push(to.host.to_string());
            }
        }
    }
    assert_eq!(dialled, ["dead", "alive"]);
}
