//! What an idle site and a restart cost, with few services and with many.

use prost::Message;
use shoal_api::network::{Attached, Joined};
use shoal_api::private_network::{Membership, PrivateNetworks};
use shoal_feed::{Table, Update};
use shoal_master::networks::{Lease, Pool};
use shoal_site::Plan;

use super::*;

const SIZES: [u32; 2] = [5, 50];

/// A shop whose services each have an instance and `standby` standbys on a private network.
fn shop_of(services: u32, standby: u32) -> Shop {
    let mut shop = Shop::new();
    let ids = (0..services).map(|at| format!("/shop/s{at}"));
    let leases = (0..3).map(|at| Lease {
        node: node(at).into(),
        subnet: format!("10.213.{}.0/24", at + 1).parse().unwrap(),
        ..Lease::default()
    });
    let pool = Pool {
        range: "10.213.0.0/16".parse().unwrap(),
        leases: leases.collect(),
        addresses: ids.clone().zip(1..).collect(),
    };
    let mut writes = Transaction::new(&shop.state().records);
    writes.put("shop", &pool);
    shop.cluster.ask(MASTER, Request::ChangeRecords(writes));
    let changes = ids.map(|id| {
        let mut spec = till(1);
        spec.instances = 1;
        spec.demands = vec![Demand::Site(Arc::new(SitePolicy {
            standby,
            ..SitePolicy::clone(spec.site().unwrap())
        }))];
        spec.task.resources = Resources::parse("cpus:0.01;mem:1").unwrap();
        spec.demands
            .push(Demand::PrivateNetworks(Arc::new(PrivateNetworks {
                owner: id.as_str().into(),
                networks: vec![Membership {
                    name: "/shop/default@shop".into(),
                    ..Membership::default()
                }],
                ports: Vec::new(),
            })));
        ServiceChange {
            known: None,
            service: ServiceId::new(&id).unwrap(),
            wanted: Wanted::Spec(Box::new(spec)),
        }
    });
    let command = ServicesCommand::Change {
        changes: changes.collect(),
        groups: Vec::new(),
        others: Others::Cancel,
    };
    shop.cluster.ask(MASTER, Request::ChangeServices(command));
    shop.run(20);
    assert_eq!(
        shop.plan().network.unwrap().tasks.len(),
        (services * (1 + standby)) as usize
    );
    shop
}

impl Shop {
    fn plan(&self) -> Plan {
        self.state()
            .site_plan("shop", &self.state().sites()["shop"])
    }

    fn say(&mut self, at: usize, message: AgentMessage) {
        let conn = self.conns[at].unwrap();
        self.cluster.step(MASTER, Input::Session { conn, message });
        self.run(5);
    }

    fn subscribe(&mut self, at: usize, held: &Table) {
        self.say(
            at,
            AgentMessage::SitePlanHeld(held.version().encode_to_vec().into()),
        );
    }

    /// Applies the updates for one agent, which must lead to the current plan. Returns their bytes and each plan.
    fn receive(&mut self, at: usize, table: &mut Table) -> (usize, Vec<Plan>) {
        let (mut bytes, mut plans) = (0, Vec::new());
        for (_, _, message) in self
            .cluster
            .to_agents
            .extract_if(.., |it| Some(it.1) == self.conns[at])
        {
            assert!(!matches!(message, MasterMessage::SitePlan { .. }));
            if let MasterMessage::SitePlanUpdate { update, .. } = &message {
                bytes += postcard::to_vec(&message).unwrap().len();
                table.apply(&Update::decode(&update[..]).unwrap()).unwrap();
                plans.extend(Plan::parse(table.bytes()));
            }
        }
        assert_eq!(plans.last(), Some(&self.plan()));
        (bytes, plans)
    }

    /// Reports a state and an address for the instance of the first service.
    fn report(&mut self, state: TaskState) {
        let (at, task) = (0..3)
            .flat_map(|at| self.tasks(at).map(move |it| (at, it)))
            .find(|(_, it)| it.key.task.as_str().starts_with("shop_s0.instance"))
            .unwrap();
        let mut update = self.cluster.status(task.key, task.row.sequence + 1, state);
        update.source = Source::Attached(Arc::new(Attached {
            findings: Default::default(),
            networks: vec![Joined {
                name: "private".into(),
                addresses: vec![[10, 213, at as u8 + 1, 9].into()],
                ports: Vec::new(),
                is_local: true,
            }],
        }));
        self.say(at, AgentMessage::Update(update));
    }
}

#[test]
fn an_idle_leader_scans_no_service() {
    for size in SIZES {
        let mut shop = shop_of(size, 1);
        let scans = |shop: &Shop| shop.cluster.masters[&MASTER].stats().scans;
        let before = scans(&shop);
        shop.run(30);
        // A commit that changes no input, like those of the coordination store.
        shop.cluster
            .ask(MASTER, Request::ChangeServices(ServicesCommand::Tick));
        shop.run(30);
        assert_eq!(scans(&shop), before);
        shop.report(TaskState::Failed);
        assert!(scans(&shop) > before);
    }
}

#[test]
fn a_restart_costs_each_box_one_small_update_per_new_task() {
    for (size, standby) in SIZES.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        let (mut shop, mut tables) = (shop_of(size, standby), <[Table; 3]>::default());
        for (at, table) in tables.iter_mut().enumerate() {
            shop.subscribe(at, table);
            shop.receive(at, table);
        }
        let before = shop.plan();
        shop.report(TaskState::Failed);
        shop.report(TaskState::Running);
        shop.run(10);
        // A replacement that lands beside its standby makes the standby move. The old standby ends last, which is one
        // more update.
        let [old, mut new] = [before, shop.plan()].map(|it| it.network.unwrap().tasks);
        new.retain(|task| old.iter().all(|it| it.id != task.id));
        assert!((1..=1 + standby as usize).contains(&new.len()));
        for (at, table) in tables.iter_mut().enumerate() {
            let (bytes, plans) = shop.receive(at, table);
            assert!(
                plans.len() < 2 * new.len() && bytes <= 350 * new.len(),
                "{bytes} bytes in {}",
                plans.len()
            );
        }
    }
}

#[test]
fn only_a_gap_costs_a_full_copy() {
    let (mut shop, mut table) = (shop_of(SIZES[0], 1), Table::default());
    for _ in 0..2 {
        shop.subscribe(0, &Table::default());
        assert!(shop.receive(0, &mut table).0 > table.bytes().len());
        shop.cut(0);
        shop.connect(0);
        shop.subscribe(0, &table);
        assert!(shop.receive(0, &mut table).0 < 100);
    }
}

#[test]
fn an_older_agent_receives_whole_plans() {
    let mut shop = Shop::new();
    let (conn, protocol) = (shop.conns[0].unwrap(), Protocol(3));
    shop.cluster
        .step(MASTER, Input::SessionConnected { conn, protocol });
    shop.deploy(Wanted::Spec(Box::new(till(1))));
    let last = shop
        .cluster
        .to_agents
        .iter()
        .rev()
        .find_map(|it| match &it.2 {
            MasterMessage::SitePlan { fence, plan } => {
                Some((it.1, fence.index.0, Plan::parse(plan)?))
            }
            _ => None,
        });
    let (to, index, plan) = last.unwrap();
    assert_eq!(
        (to, plan),
        (
            conn,
            Plan {
                index,
                ..shop.plan()
            }
        )
    );
}
