//! Credentials, frameworks, notifications, limits and restores.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::{AgentName, Call, Filters, FrameworkCall, FrameworkUpdate, Launch};
use shoal_api::notice::Notice;
use shoal_api::*;
use shoal_controllers::notifications::{FailureRecord, ServiceNotification};
use shoal_kv::{Caller, Kind, Operation, Write};
use shoal_master::{Conn, Input, Request, incarnation};
use shoal_master_shell::limits::SNAPSHOT_BYTES;
use shoal_offers::{OffersCommand, sample};
use shoal_pki::certificate::to_seconds;
use shoal_pki::records::ApiTokenRecord;
use shoal_quorum::{EntryKind, HardState, LogEntry, Membership, Recovered, Snapshot};
use shoal_v1::status::Severity::{Error, Warning};

use super::Case;
use crate::Expiries;
use crate::tests::harness::{NOW, master};
use crate::tests::service;

fn in_days(days: i64) -> i64 {
    to_seconds(NOW) + days * 86_400
}

fn expire_in(case: &mut Case, certificate_days: i64, ca_days: i64) {
    let (certificate, ca) = (in_days(certificate_days), Some(in_days(ca_days)));
    case.observe(move |it| it.expiries = Some(Expiries { certificate, ca }));
}

pub(super) fn certificate_expiring(case: &mut Case) {
    expire_in(case, 31, 31);
    case.is_quiet();
    expire_in(case, 29, 31);
    case.fires(Warning, &[]);
    expire_in(case, -1, 31);
    case.fires(Error, &[]);
}

pub(super) fn ca_expiring(case: &mut Case) {
    expire_in(case, 1, 91);
    case.is_quiet();
    expire_in(case, 1, 89);
    case.fires(Warning, &[]);
}

pub(super) fn token_expiring(case: &mut Case) {
    let token = |days| ApiTokenRecord {
        created: in_days(-60),
        expires: Some(in_days(days)),
        ..ApiTokenRecord::default()
    };
    expire_in(case, 365, 365);
    case.put("ci", &token(15));
    case.is_quiet();
    case.put("ci", &token(13));
    case.fires(Warning, &[]);
}

pub(super) fn sso_unavailable(case: &mut Case) {
    case.is_quiet();
    case.observe(|it| it.sso_failures = vec!["provider corp is unreachable".to_owned()]);
    case.fires(Warning, &[]);
}

/// Replaces the master with one that starts from a backup.
fn restore(case: &mut Case, mut snapshot: Snapshot) {
    let (id, term, index) = (RaftId(99), Term(99), Index(snapshot.index.0 + 1));
    snapshot.membership = Membership::of(&[id]);
    let disk = Recovered {
        hard_state: HardState {
            term,
            vote: None,
            commit: index,
        },
        snapshot: Some(snapshot),
        entries: vec![LogEntry {
            index,
            term,
            kind: EntryKind::Data,
            data: incarnation::entry(Incarnation(7), None, NOW),
        }],
    };
    case.master = master(id.0, case.now, disk);
    case.agents.clear();
    case.run(5);
}

#[test]
fn a_volume_that_waits_after_a_restore_names_the_agent() {
    for volume in ["source = 'data'", "size = '8MiB'"] {
        let mut case = Case {
            cluster: crate::tests::Cluster::new(""),
            condition: "",
            was_quiet: false,
            has_fired: false,
        };
        let keys = format!("volumes = [{{ path = 'data', {volume} }}]\n");
        case.apply(&service("db", &format!("{keys}instances = 0")));
        let backup = Snapshot {
            index: case.master.applied(),
            term: Term(1),
            membership: Membership::default(),
            chunks: case.state().write(),
        };
        let hello = case.hello("a");
        restore(&mut case, backup);
        case.connect(hello);
        case.apply(&service("db", &keys));
        case.skip(2);
        let all = case.problems();
        let cause = "may be on agent a, which has not reported its volumes";
        assert!(all.iter().any(|it| it.message.contains(cause)), "{all:#?}");
    }
}

pub(super) fn orphans_running(case: &mut Case) {
    let backup = Snapshot {
        index: case.master.applied(),
        term: Term(1),
        membership: Membership::default(),
        chunks: case.state().write(),
    };
    case.apply(&service("web", ""));
    let hello = case.hello("a");
    restore(case, backup);
    case.is_quiet();
    case.connect(hello);
    case.fires(Warning, &["service /web"]);
    case.apply(&service("web", ""));
    case.is_quiet();
}

pub(super) fn framework_disconnected(case: &mut Case) {
    let OffersCommand::Subscribed { subscribe, .. } = sample::subscribe(NodeId(1), StreamId(1))
    else {
        panic!("it is a subscription")
    };
    let (conn, info, constraints) = (Conn(100), subscribe.info, Vec::new());
    let framework = Box::new(FrameworkUpdate { info, constraints });
    case.step(Input::Subscribe { conn, framework });
    case.run(3);
    let offer = case.notices.iter().find_map(|it| match it {
        Notice::Offers(all) => Some(Arc::clone(&all[0].offer)),
        _ => None,
    });
    let offer = offer.expect("an offer");
    let mut streams = case.state().streams_of(NodeId(1)).into_iter();
    let (framework, stream) = streams.find(|it| it.0 == offer.framework).unwrap();
    let call = Call::Accept {
        offers: vec![Ok(offer.id)],
        launches: vec![Launch::Task {
            agent: AgentName::Id(offer.agent),
            spec: Arc::new(sample::task(
                "t",
                Resources::parse("cpus:1;mem:64").unwrap(),
            )),
        }],
        filters: Filters::default(),
    };
    case.ask(Request::Call(FrameworkCall {
        framework,
        stream,
        call,
    }));
    case.is_quiet();
    case.step(Input::StreamClosed(conn));
    case.run(1);
    case.fires(Warning, &[]);
}

pub(super) fn notifications_delayed(case: &mut Case) {
    let queued = ServiceNotification {
        time: NOW.as_nanos(),
        ..ServiceNotification::default()
    };
    case.put("1", &queued);
    case.observe(|it| it.now = NOW + Duration::from_secs(14 * 60));
    case.is_quiet();
    case.observe(|it| it.now = NOW + Duration::from_secs(16 * 60));
    case.fires(Warning, &[]);
}

pub(super) fn heartbeat_failing(case: &mut Case) {
    let mut failure = FailureRecord::default();
    case.put("pulse", &failure);
    case.is_quiet();
    failure.is_heartbeat = true;
    case.put("pulse", &failure);
    case.fires(Warning, &[]);
}

pub(super) fn size_limit(case: &mut Case) {
    case.observe(|it| it.snapshot_bytes = SNAPSHOT_BYTES / 2 - 1);
    case.is_quiet();
    case.observe(|it| it.snapshot_bytes = SNAPSHOT_BYTES / 2);
    case.fires(Warning, &[]);
    case.observe(|it| it.snapshot_bytes = SNAPSHOT_BYTES + 1);
    case.fires(Error, &[]);
}

pub(super) fn store_full(case: &mut Case) {
    let create = Operation {
        data: Some(vec![0; 100_000].into()),
        inherits_acl: true,
        ..Operation::new(Kind::Create, "/large")
    };
    let caller = Caller {
        is_super: true,
        ..Caller::default()
    };
    let write = Write::of(caller, vec![create]);
    case.ask(Request::WriteKv(Box::new(write)));
    let used = case.state().kv.bytes();
    case.observe(move |it| it.kv_quota = used * 100 / 89);
    case.is_quiet();
    case.observe(move |it| it.kv_quota = used * 100 / 91);
    case.fires(Warning, &[]);
    case.observe(move |it| it.kv_quota = used);
    case.fires(Error, &[]);
}
