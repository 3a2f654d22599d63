//! Plans that arrive as differences: gaps, fences, and which of them reach the disk.

use shoal_feed::{Publisher, Table, Version};
use shoal_site::network::{self, Peer, Task};

use super::*;

/// The master's side.
struct Feed {
    plan: Plan,
    publisher: Publisher,
    index: u64,
}

fn task(number: u32) -> Task {
    Task {
        id: format!("till-{number}"),
        service: "/till".into(),
        index: Some(number),
        ..Task::default()
    }
}

impl Feed {
    fn start(tasks: u32) -> (World, Feed) {
        let mut feed = Feed {
            plan: Plan::parse(&plan("shop", 0)).unwrap(),
            publisher: Publisher::default(),
            index: 5,
        };
        let mut world = World::new();
        world.command(feed.change(|it| it.tasks.extend((0..tasks).map(task))));
        (world, feed)
    }

    fn change(&mut self, edit: impl FnOnce(&mut network::Table)) -> MasterMessage {
        let held = self.publisher.table().version();
        edit(self.plan.network.get_or_insert_default());
        self.publisher.publish(Table::of(&self.plan));
        self.index += 1;
        self.update(held)
    }

    fn update(&self, held: Version) -> MasterMessage {
        MasterMessage::SitePlanUpdate {
            fence: fence(self.index),
            update: self.publisher.update(held).encode_to_vec().into(),
        }
    }
}

impl World {
    fn network(&self) -> Option<network::Table> {
        self.agent.site()?.plan.network.clone()
    }

    fn reply_to(&mut self, message: MasterMessage) -> Option<AgentMessage> {
        let connection = self.connection;
        self.agent.step(
            self.now,
            Input::Message {
                connection,
                message,
            },
        );
        std::iter::from_fn(|| self.agent.poll_output()).find_map(|it| match it {
            Output::Send { message, .. } => Some(message),
            _ => None,
        })
    }
}

#[test]
fn a_restart_elsewhere_costs_one_record_which_names_the_new_task() {
    for size in [5, 500] {
        let (mut world, mut feed) = Feed::start(size);
        let before = world.disk.len();
        world.command(feed.change(|it| it.tasks[0].is_stopping = true));
        world.command(feed.change(|it| drop(it.tasks.remove(0))));
        world.command(feed.change(|it| {
            it.tasks.insert(0, task(size));
            it.launched += 1;
        }));
        world.command(feed.change(|it| it.tasks[0].address = 9));
        world.command(feed.change(|it| it.tasks[0].is_ready = true));
        assert_eq!(world.network(), feed.plan.network);
        assert_eq!(world.disk.len() - before, 1);
        world.restart();
        assert_eq!(world.network().unwrap().tasks[0], task(size));
    }
}

#[test]
fn the_successor_of_a_single_instance_is_stored_only_if_its_names_differ() {
    let (mut world, mut feed) = Feed::start(1);
    let till = shoal_api::ServiceId::new("/till").unwrap();
    for (number, hostname, records) in [(1, "a", 1), (2, "a", 0), (3, "a", 0), (4, "b", 1)] {
        let before = world.disk.len();
        world.command(feed.change(|it| {
            it.services = vec![network::Service {
                id: "/till".into(),
                ..Default::default()
            }];
            it.tasks[0].id = shoal_api::InstanceId { service: 1, number }.name(&till);
            it.tasks[0].hostnames = vec![hostname.into()];
            it.launched += 1;
        }));
        assert_eq!(world.disk.len() - before, records);
    }
}

#[test]
fn what_neighbours_cannot_report_is_stored_at_once() {
    let (mut world, mut feed) = Feed::start(5);
    let edits: [fn(&mut network::Table); 6] = [
        |it| it.peers.push(Peer::default()),
        |it| it.peers[0].subnet.address = 256,
        |it| it.peers[0].tunnel.get_or_insert_default().public_key = vec![1; 32],
        |it| it.launched += 1,
        |it| it.tasks[0].service = "/removed".into(),
        |it| it.tasks[0].address = 9,
    ];
    for edit in edits {
        let before = world.disk.len();
        world.command(feed.change(edit));
        assert!(matches!(world.disk[before..], [Record::SitePlan { .. }]));
    }
}

#[test]
fn a_gap_asks_for_a_full_copy_and_an_unstored_plan_still_fences() {
    let (mut world, mut feed) = Feed::start(50);
    let late = feed.change(|it| it.tasks[0].address = 9);
    let reply = world.reply_to(feed.change(|it| it.tasks[1].address = 10));
    let nothing = Version::default();
    assert_eq!(
        reply,
        Some(AgentMessage::SitePlanHeld(nothing.encode_to_vec().into()))
    );
    world.command(feed.update(nothing));
    let fence = fence(feed.index);
    assert_eq!(world.reply_to(late), Some(AgentMessage::Stale { fence }));
    assert_eq!(world.network(), feed.plan.network);
}
