//! The rules of the store that the comparison with a real ZooKeeper does not reach.

use std::time::Duration;

use shoal_api::{Incarnation, Instant, Timestamp};
use shoal_ledger::{Module, Snapshot, Writer};

use crate::*;

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_nanos(seconds * 1_000_000_000)
}

fn apply(kv: &mut Kv, action: Action) -> Outcome {
    let outcome = kv.apply(action, (Incarnation(1), at(100)), &mut Vec::new());
    kv.check().unwrap();
    outcome
}

fn open(kv: &mut Kv) -> Outcome {
    apply(
        kv,
        Action::Open(Open {
            password: vec![7],
            ..Open::default()
        }),
    )
}

fn create(path: &str, mode: Mode) -> Operation {
    Operation {
        mode: mode.into(),
        acl: Acl::world(Acl::ALL),
        ..Operation::new(Kind::Create, path)
    }
}

fn admin(operations: Vec<Operation>) -> Write {
    Write {
        quota: 4_000,
        ..Write::of(Caller::admin(), operations)
    }
}

fn write(kv: &mut Kv, write: Write) -> Result<Vec<Done>, Error> {
    let mut outcome = apply(kv, Action::Write(write));
    outcome.refusal().map_or(Ok(()), Err)?;
    let verdict = outcome.verdicts.remove(0);
    verdict.failure().map_or(Ok(verdict.done), Err)
}

#[test]
fn a_failed_transaction_changes_nothing() {
    let mut kv = Kv::default();
    open(&mut kv);
    let before = kv.hash();
    let operations = vec![
        create("/a", Mode::Persistent),
        create("/a", Mode::Persistent),
    ];
    assert_eq!(write(&mut kv, admin(operations)), Err(Error::NodeExists));
    assert_eq!(kv.hash(), before);
}

#[test]
fn an_older_connection_cannot_write_and_a_restore_ends_all_sessions() {
    let mut kv = Kv::default();
    let session = open(&mut kv).sessions[0];
    let attach = |password| {
        Action::Attach(Attach {
            session,
            password,
            seen: 0,
        })
    };
    assert_eq!(
        apply(&mut kv, attach(vec![8])).refusal(),
        Some(Error::SessionExpired)
    );
    assert_eq!(apply(&mut kv, attach(vec![7])).epoch, 1);
    let lock = |epoch| Write {
        session,
        epoch,
        ..admin(vec![create("/lock", Mode::Ephemeral)])
    };
    assert_eq!(write(&mut kv, lock(0)), Err(Error::SessionMoved));
    assert_eq!(write(&mut kv, lock(1)).unwrap()[0].stat.owner, session);

    let mut writer = Writer::new();
    Module::write(&kv, &mut writer);
    let chunks = writer.finish(kv.hash());
    let mut restored = Kv::read(&mut Snapshot::open(&chunks).unwrap()).unwrap();
    assert_eq!((restored.hash(), restored.bytes()), (kv.hash(), kv.bytes()));
    assert_eq!(restored.node("/").unwrap().acl.capacity(), 1);
    restored.begin_incarnation(Incarnation(9), &mut Vec::new());
    assert!(restored.node("/lock").is_none() && restored.zxid() > 9 << 28);
    assert_eq!(write(&mut restored, lock(1)), Err(Error::SessionExpired));
}

#[test]
fn the_quota_refuses_growth_and_admits_deletions() {
    let mut kv = Kv::default();
    let put = |length| Operation {
        data: Some(vec![0; length].into()),
        inherits_acl: true,
        ..Operation::new(Kind::Put, "/a")
    };
    write(&mut kv, admin(vec![put(2_000)])).unwrap();
    assert_eq!(
        write(&mut kv, admin(vec![put(3_000)])),
        Err(Error::QuotaExceeded)
    );
    for operation in [put(10), Operation::new(Kind::Delete, "/a")] {
        write(
            &mut kv,
            Write {
                quota: 0,
                ..admin(vec![operation])
            },
        )
        .unwrap();
    }
    let refused = (0..=limits::SESSIONS_PER_ADDRESS).filter_map(|_| open(&mut kv).refusal());
    assert_eq!(Vec::from_iter(refused), [Error::QuotaExceeded]);
}

#[test]
fn a_scope_confines_writes_and_sequential_names() {
    let mut kv = Kv::default();
    write(&mut kv, admin(vec![create("/a", Mode::Persistent)])).unwrap();
    let scopes = vec![Scope {
        path: "/a/b".into(),
        may_write: true,
    }];
    let caller = Caller {
        scopes,
        ..Caller::default()
    };
    for (path, mode, error) in [
        ("/a", Mode::Persistent, Some(Error::NodeExists)),
        ("/a/bc", Mode::Persistent, Some(Error::NoAuth)),
        ("/a/b", Mode::Sequential, Some(Error::NoAuth)),
        ("/a/b", Mode::Persistent, None),
        ("/a/b/", Mode::Sequential, None),
    ] {
        let own = Write {
            caller: caller.clone(),
            ..admin(vec![create(path, mode)])
        };
        assert_eq!(write(&mut kv, own).err(), error, "{path}");
    }
    assert_eq!(kv.readable(&caller, "/a"), Err(Error::NoAuth));
}

#[test]
fn a_sweep_removes_used_containers_and_old_ttl_nodes() {
    let mut kv = Kv::default();
    let operations = vec![
        create("/new", Mode::Container),
        create("/used", Mode::Container),
        create("/used/a", Mode::Persistent),
        Operation::new(Kind::DeleteBelow, "/used"),
        Operation {
            ttl_ms: Some(5_000),
            ..create("/ttl", Mode::Ttl)
        },
    ];
    write(&mut kv, admin(operations)).unwrap();
    let expired =
        |kv: &Kv, seconds| Vec::from_iter(kv.expired(at(seconds)).map(ToString::to_string));
    assert_eq!(expired(&kv, 106), ["/used", "/ttl"]);
    let sweep = Expiry::default().due(&kv, Instant::ZERO, at(100)).unwrap();
    apply(&mut kv, Action::Expire(sweep));
    assert_eq!(expired(&kv, 106), ["/ttl"]);
}

#[test]
fn a_session_that_is_due_is_not_renewed() {
    let (mut kv, mut expiry) = (Kv::default(), Expiry::default());
    let session = open(&mut kv).sessions[0];
    let after = |seconds| Instant::ZERO + Duration::from_secs(seconds);
    assert_eq!(expiry.due(&kv, after(0), at(0)), None);
    assert!(expiry.touch(&kv, session, after(3)));
    assert_eq!(expiry.due(&kv, after(6), at(0)), None);
    assert_eq!(
        expiry.due(&kv, after(7), at(0)).unwrap().sessions,
        [session]
    );
    assert!(!expiry.touch(&kv, session, after(7)));
}

#[test]
fn the_rate_admits_a_burst_of_one_second() {
    let (mut rate, later) = (Rate::default(), Instant::ZERO + Duration::from_millis(500));
    assert_eq!(
        (0..100)
            .filter(|_| rate.admit(Instant::ZERO, 1, 10))
            .count(),
        10
    );
    assert_eq!((0..100).filter(|_| rate.admit(later, 1, 10)).count(), 5);
}

#[test]
fn an_ip_acl_matches_its_network() {
    let caller = Caller {
        ids: vec![Id::new("ip", "10.1.2.3")],
        ..Caller::default()
    };
    for (id, matches) in [
        ("10.1.2.3", true),
        ("10.1.0.0/16", true),
        ("10.2.0.0/16", false),
        ("0.0.0.0/0", true),
        ("::1", false),
    ] {
        let acl = [Acl {
            permissions: Acl::ALL,
            scheme: "ip".into(),
            id: id.into(),
        }];
        assert_eq!(
            caller.require(&acl, Permission::Read).is_ok(),
            matches,
            "{id}"
        );
    }
}

#[test]
fn a_share_limits_only_its_subtree() {
    let mut kv = Kv::default();
    let put = |path, length| Operation {
        data: Some(vec![0; length].into()),
        inherits_acl: true,
        ..Operation::new(Kind::Put, path)
    };
    write(&mut kv, admin(vec![put("/shop", 0), put("/shop/a", 1_000)])).unwrap();
    let (path, quota) = ("/shop".to_owned(), kv.subtree_bytes("/shop") + 500);
    let shares = vec![crate::Share { path, quota }];
    for (operations, fits) in [
        (vec![put("/shop/a", 1_501)], false),
        (vec![put("/shop/b", 0), put("/shop/b/c", 0)], false),
        (vec![put("/shop/a", 1_500), put("/shopping", 9_000)], true),
        (vec![put("/shop", 1)], false),
        (
            vec![
                Operation::new(Kind::Delete, "/shop/a"),
                put("/shop/b", 1_500),
            ],
            true,
        ),
    ] {
        let limited = Write {
            quota: u64::MAX,
            shares: shares.clone(),
            ..admin(operations)
        };
        assert_eq!(
            write(&mut kv, limited).err(),
            (!fits).then_some(Error::ShareExceeded)
        );
    }
    assert_eq!(kv.subtree_bytes("/shop"), quota);
}

#[test]
fn from_level_3_only_bytes_limit_a_transaction() {
    let mut kv = Kv::default();
    write(&mut kv, admin(vec![create("/a", Mode::Persistent)])).unwrap();
    let mut checks = |level, count| {
        let operations = vec![Operation::new(Kind::Check, "/a"); count];
        let outcome = apply(
            &mut kv,
            Action::Write(Write {
                level,
                ..admin(operations)
            }),
        );
        assert!(prost::Message::encoded_len(&outcome) < shoal_ledger::limits::OUTCOME_BYTES);
        outcome.verdicts[0].failure()
    };
    assert_eq!(checks(0, 5_000), Some(Error::BadArguments));
    assert_eq!(checks(3, 60_000), None);
    assert_eq!(checks(3, 400_000), Some(Error::BadArguments));
}

#[test]
fn a_nul_in_a_path_is_reported_before_an_invalid_acl_from_level_4() {
    for (level, path, error) in [
        (4, "/a\0", Error::BadArguments),
        (4, "/a\x1f", Error::InvalidAcl),
        (3, "/a\0", Error::InvalidAcl),
    ] {
        let request = Write {
            level,
            ..admin(vec![Operation::new(Kind::Create, path)])
        };
        assert_eq!(write(&mut Kv::default(), request).err(), Some(error));
    }
}

#[test]
fn a_master_opens_its_session_beyond_the_limit() {
    let mut kv = Kv::default();
    let mut open = |is_internal| {
        let open = Open {
            is_internal,
            ..Open::default()
        };
        kv.apply(
            Action::Open(open),
            (Incarnation(1), at(100)),
            &mut Vec::new(),
        )
        .refusal()
    };
    assert!((0..=limits::SESSIONS_PER_ADDRESS).any(|_| open(false).is_some()));
    assert_eq!(open(true), None);
}
