//! Corrects a table with what the members of a site hear from each other, which needs no master.

use shoal_site::network::{Table, Task};
use shoal_site::{ProcessView, ServiceView, State, View};

/// Takes the members' addresses and boot ids, and the tasks of the site's services, from the view.
pub(super) fn overlay(table: &mut Table, view: &View) {
    for (member, seen) in view.plan.members.iter().zip(&view.members) {
        for peer in table.peers.iter_mut().filter(|it| it.node == member.node) {
            peer.host.clone_from(&member.host);
            if let Some(tunnel) = peer.tunnel.as_mut().filter(|_| seen.boot != 0) {
                tunnel.boot = seen.boot;
            }
        }
    }
    for task in &mut table.tasks {
        if view.services.iter().any(|it| it.id == task.service) {
            task.address = 0;
        }
    }
    let processes = view
        .services
        .iter()
        .flat_map(|service| service.processes.iter().map(move |it| (service, it)));
    let mut processes = Vec::from_iter(
        processes.filter(|(_, it)| it.state.is_active() || it.state == State::Stopping),
    );
    // A task without a process reports its last address, which a running task may have by now.
    processes.sort_by_key(|(_, it)| matches!(it.state, State::Healthy | State::Unhealthy));
    let heard = Vec::from_iter(
        processes
            .into_iter()
            .filter_map(|(service, process)| task(table, service, process)),
    );
    for new in heard {
        table.tasks.retain(|it| it.id != new.id);
        table
            .tasks
            .iter_mut()
            .filter(|it| it.address == new.address)
            .for_each(|it| it.address = 0);
        table.tasks.push(new);
    }
}

fn task(table: &Table, service: &ServiceView, process: &ProcessView) -> Option<Task> {
    let (address, subnet) = (
        process.private.as_ref()?.address,
        table.peer(process.node)?.subnet,
    );
    let planned = table.tasks.iter().find(|it| it.id == process.task);
    // A stored plan may still list the task that this one has replaced.
    let inherits = service.wanted == 1 && !process.is_standby;
    let planned = planned.or_else(|| table.sole_instance(&service.id).filter(|_| inherits));
    let networks = table
        .services
        .iter()
        .filter(|it| it.id == service.id)
        .flat_map(|it| &it.networks);
    subnet.contains(address).then(|| Task {
        id: process.task.clone(),
        service: service.id.clone(),
        index: planned.and_then(|it| it.index),
        address,
        networks: planned.map_or_else(
            || networks.map(|it| it.network.clone()).collect(),
            |it| it.networks.clone(),
        ),
        hostnames: planned.map(|it| it.hostnames.clone()).unwrap_or_default(),
        is_ready: process.is_routed,
        is_stopping: !process.is_routed && process.state != State::Unhealthy,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::NodeId;
    use shoal_site::network::{Names, Peer, Service, Subnet, Tunnel};
    use shoal_site::note::Private;
    use shoal_site::plan::Member;
    use shoal_site::{MemberState, MemberView, Plan};

    use super::*;

    const NODE: NodeId = NodeId(2);

    /// The only member that is left has rebooted at a new address. Its standbys have these states and addresses.
    fn view(standbys: &[(State, u32)]) -> View {
        let processes = standbys.iter().map(|&(state, address)| ProcessView {
            node: NODE,
            host: String::new(),
            task: format!("standby-{address}"),
            is_standby: true,
            state,
            is_current: true,
            is_routed: state == State::Healthy,
            lease_wait: String::new(),
            ports: Vec::new(),
            private: Some(Private {
                address,
                ports: Vec::new(),
            }),
        });
        let members = vec![Member {
            node: NODE.into(),
            host: "new".into(),
            ..Member::default()
        }];
        View {
            plan: Arc::new(Plan {
                members,
                ..Plan::default()
            }),
            node: NodeId(3),
            members: vec![MemberView {
                faults: Vec::new(),
                node: NODE,
                name: String::new(),
                state: MemberState::Up,
                silent_since: None,
                boot: 9,
            }],
            services: vec![ServiceView {
                overridden: None,
                behind: 0,
                id: "/db".into(),
                wanted: 1,
                takeover_after: Default::default(),
                processes: processes.collect(),
            }],
            jobs: Vec::new(),
            takeovers: 0,
            restore: None,
            volumes: Vec::new(),
        }
    }

    #[test]
    fn only_a_single_instance_inherits_the_names_of_its_predecessor() {
        let id = shoal_api::InstanceId {
            service: 1,
            number: 1,
        };
        let stored = Table {
            peers: vec![Peer {
                node: NODE.into(),
                ..Peer::default()
            }],
            services: vec![Service {
                id: "/db".into(),
                ..Service::default()
            }],
            tasks: vec![Task {
                id: id.name(&shoal_api::ServiceId::new("/db").unwrap()),
                service: "/db".into(),
                index: Some(0),
                ..Task::default()
            }],
            ..Table::default()
        };
        for (wanted, is_standby, index) in [(1, false, Some(0)), (2, false, None), (1, true, None)]
        {
            let (mut table, mut view) = (stored.clone(), view(&[(State::Healthy, 515)]));
            view.services[0].wanted = wanted;
            view.services[0].processes[0].is_standby = is_standby;
            overlay(&mut table, &view);
            assert_eq!((table.tasks[1].address, table.tasks[1].index), (515, index));
        }
    }

    #[test]
    fn a_stale_plan_follows_takeovers_reboots_and_moves() {
        let networks = vec![Names {
            network: "/a".into(),
            names: vec!["db".into()],
        }];
        let mut table = Table {
            peers: vec![Peer {
                node: NODE.into(),
                subnet: Subnet {
                    address: 512,
                    prefix: 24,
                },
                tunnel: Some(Tunnel::default()),
                ..Peer::default()
            }],
            services: vec![Service {
                id: "/db".into(),
                address: 1,
                networks,
            }],
            tasks: vec![Task {
                service: "/db".into(),
                address: 260,
                is_ready: true,
                ..Task::default()
            }],
            ..Table::default()
        };
        overlay(
            &mut table,
            &view(&[
                (State::Healthy, 515),
                (State::Idle, 516),
                (State::Healthy, 999),
            ]),
        );
        assert_eq!(table.backends(&table.services[0]), [515]);
        assert_eq!(table.reachable("/a"), [1, 515].into());
        let peer = table.peers.remove(0);
        assert_eq!((&*peer.host, peer.tunnel.unwrap().boot), ("new", 9));
    }
}
