//! Counts the work of the controllers in a cluster in which nothing happens.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use shoal_builtin::services::Wanted;
use shoal_controllers::Kind;
use shoal_master::Request;

use super::{CONVERGES_WITHIN, SECOND};
use crate::cluster::operator::{DESK, Order};
use crate::cluster::services::{Phase, change};
use crate::cluster::{AGENTS, Cluster, Packet};
use crate::network::{Host, Weather};

const MINUTE: Duration = Duration::from_secs(60);

impl Cluster {
    /// The rounds of each controller during the deployment of two rollouts and this many other services, and those of
    /// a later minute. A controller visits services only in a round.
    ///
    /// # Panics
    /// The cluster does not converge.
    pub fn busy_and_idle_rounds(services: usize) -> [BTreeMap<Kind, u64>; 2] {
        let mut world = Cluster::of_controllers(1, 20 * SECOND, None);
        world.run_until(world.queue.now() + 20 * SECOND);
        world.network.set_weather(Weather::FAIR);
        world.controllers().enter(Phase::Converging);
        world.expect_within(CONVERGES_WITHIN, Cluster::unfinished_controllers);
        let wanted = world.newest.1.services.services().count() + services;
        for number in 0..services {
            world.deploy_idle_service(number);
        }
        world.run_until(world.queue.now() + 5 * MINUTE);
        assert_eq!(world.unfinished_controllers(), None);
        assert_eq!(world.newest.1.services.services().count(), wanted);
        let busy = std::mem::take(&mut world.shells().rounds);
        world.run_until(world.queue.now() + MINUTE);
        assert_eq!(world.watch.violation(), None);
        [busy, std::mem::take(&mut world.shells().rounds)]
    }

    /// Only the first services get an instance, because the agents are small.
    fn deploy_idle_service(&mut self, number: usize) {
        let service = json!({
            "command": "1000000000 0 0", "instances": u32::from(number < AGENTS), "cpus": 0.01, "memory": "32MiB",
            "ports": { "http": { "publish": 10_000 + number } },
        });
        let service = serde_json::from_value(service).expect("it is a service");
        let compiled =
            shoal_spec::store::service(&format!("/idle-{number}"), &service, self.newest.1.level());
        let compiled = compiled.expect("it is valid");
        let command = change(&compiled.id, None, Wanted::Spec(Box::new(compiled.spec)));
        let order = Order::Drains(Box::new(Request::ChangeServices(command)));
        self.send_datagram(DESK, Host(0), Packet::Order(order));
        self.run_until(self.queue.now() + SECOND / 10);
    }
}
