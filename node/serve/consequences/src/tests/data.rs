//! Writers, lost volumes, host directories and snapshot settings.

use shoal_controllers::offsite::{ItemRecord, TargetRecord};

use super::*;

fn db(keys: &str) -> String {
    format!(
        "[service.'shop/db']\ncommand = 'x'\nvolumes = [{{ path = 'data', source = 'data' }}]\n{keys}\n"
    )
}

#[test]
fn a_second_writer_of_a_database_is_refused_until_it_is_allowed() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&db(""));
    let (mut two, finding) = (
        file(&db("instances = 2")),
        "SecondWriter /shop/db /shop/data",
    );
    assert_eq!(cluster.of(&two), [format!("Warning {finding}")]);
    cluster.databases.push("/shop/data");
    assert_eq!(cluster.of(&two), [format!("Refusal {finding}")]);
    assert_eq!(
        cluster.plan(&db("autoscale = { max = 3, cpu = '50%' }")),
        [format!("Refusal {finding}")]
    );
    two.allows_second_writer = true;
    assert_eq!(cluster.of(&two), [format!("Warning {finding}")]);
    cluster.commit(two);
    assert!(cluster.plan(&db("instances = 3\nenv.A = '1'")).is_empty());
    cluster.apply(&db("instances = 0"));
    assert!(
        cluster.plan(&db("instances = 2")).is_empty(),
        "resuming adds no writer"
    );
}

#[test]
fn only_a_long_running_writable_mount_is_another_writer() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&db(""));
    let other = |keys: &str| db(keys).replace("shop/db", "shop/other");
    assert_eq!(
        cluster.plan(&other("")),
        ["Note SecondWriter /shop/other /shop/db /shop/data"]
    );
    cluster.databases.push("/shop/data");
    assert_eq!(
        cluster.plan(&other("")),
        ["Refusal SecondWriter /shop/other /shop/db /shop/data"]
    );
    assert!(cluster.plan(&other("oneshot = true")).is_empty());
    assert!(
        cluster
            .plan(&other("").replace("source", "read_only = true, source"))
            .is_empty()
    );
    assert!(
        cluster
            .plan("[job.dump]\ncommand = 'x'\nvolumes = [{ path = 'd', source = 'shop/data' }]")
            .is_empty()
    );
    let mut renamed = file(&other(""));
    renamed.remove([id("/shop/db")]);
    assert!(cluster.of(&renamed).is_empty());
}

#[test]
fn a_lost_volume_names_its_newest_remaining_copy() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    cluster.apply(&db("constraints = ['hostname == a']"));
    let mut down = removal(&["/shop/db"]);
    down.removed_volumes.insert("/shop/data".to_owned());
    assert_eq!(cluster.of(&down), ["Warning VolumesLost /shop/data a"]);
    let message = |cluster: &mut Cluster| cluster.findings(&down).remove(0).message;
    assert!(message(&mut cluster).ends_with("has no other copy"));
    cluster.snapshot("/shop/data", "b", 600);
    assert!(message(&mut cluster).ends_with("a snapshot on b that is 10 min old"));
    assert_eq!(
        cluster.without("b", Exit::Gone),
        ["Refusal SnapshotsLost /shop/data"]
    );
    assert!(
        cluster.without("b", Exit::Outage).is_empty()
            && cluster.without("c", Exit::Gone).is_empty()
    );
    cluster.put("", &TargetRecord::default());
    cluster.put(
        "/shop/data",
        &ItemRecord {
            taken: Some(1_800_000_000 - 60),
            ..ItemRecord::default()
        },
    );
    assert!(message(&mut cluster).ends_with("an off-site backup that is 60 s old"));
    assert!(cluster.without("b", Exit::Gone).is_empty());
}

#[test]
fn sized_volumes_shrink_and_go_to_the_trash_only_on_request() {
    let sized = |size: &str| {
        format!("[service.db]\ncommand = 'x'\nvolumes = [{{ path = 'data', size = '{size}' }}]")
    };
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&sized("64MiB"));
    assert_eq!(cluster.plan(&sized("16MiB")), ["Warning VolumeShrinks /db"]);
    assert!(cluster.plan(&sized("1GiB")).is_empty());
    let mut stop = removal(&["/db"]);
    assert_eq!(cluster.of(&stop), ["Note VolumeUnused /db"]);
    stop.discarded.insert(id("/db"));
    assert_eq!(cluster.of(&stop), ["Warning VolumesLost /db a"]);
    let state = cluster.master.state().clone();
    let home = shoal_controllers::volumes::subjects(&state, "/db").remove(0);
    let volume = state.services.volumes_of(&home, &state.fleet()).remove(0);
    let entry = shoal_client::trash::Entry::id_of(&volume.terms).unwrap();
    let remedy = cluster.findings(&stop).remove(0).remedy;
    assert!(
        remedy.ends_with(&format!("`shoal trash restore {entry}`")),
        "{remedy}"
    );
    assert_eq!(
        cluster.without("a", Exit::Gone),
        ["Refusal VolumesLost /db a", "Warning ServiceStops /db"]
    );
    cluster.agents.remove("a");
    cluster.run(300);
    assert_eq!(
        cluster.without("a", Exit::Gone),
        ["Refusal VolumesLost /db a"]
    );
}

#[test]
fn replicas_do_not_replace_an_anonymous_volume_unless_it_is_disposable() {
    let mut cluster = Cluster::new(&["a"]);
    let volume = "{ path = '/data', source = 'db.data', anonymous = true }";
    cluster.apply(&format!("[service.db]\nimage = 'db'\nvolumes = [{volume}]"));
    let mut plan =
        |image: &str| cluster.plan(&format!("[service.db]\ninstances = 2\nimage = {image}"));
    assert_eq!(plan("'db'")[0], "Refusal ImageVolumeDiscarded /db /db.data");
    assert_eq!(
        plan("{ name = 'db', keep_volumes = false }"),
        ["Note VolumeUnused /db /db.data"]
    );
}

#[test]
fn the_end_of_scheduled_snapshots_is_reported() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.apply(&db("snapshots = { every = '1h', keep = 9 }"));
    assert_eq!(cluster.plan(&db("")), ["Warning NotBackedUp /shop/db"]);
}

#[test]
fn a_mount_that_backups_omit_is_reported_once() {
    let mounts = "command = 'x'\nvolumes = [{ path = 'a', host = '/srv/a' }, { path = 'b', host = '/srv/b', read_only = true }]\n";
    let text = format!("[service.db]\nstay_on_agent = false\n{mounts}[job.dump]\n{mounts}");
    let mut cluster = Cluster::new(&["a"]);
    assert!(cluster.plan(&text).is_empty());
    cluster.put("", &TargetRecord::default());
    let mut change = file(&text);
    let demands = change.jobs.values().flatten().next().unwrap().1.clone();
    change.lanes.insert("fast".to_owned(), demands);
    assert_eq!(
        cluster.of(&change),
        ["/db", "dump", "fast"].map(|it| format!("Warning NotBackedUp {it}"))
    );
    assert_eq!(
        cluster.findings(&change)[0].remedy,
        "back up /srv/a separately"
    );
    cluster.apply(&text);
    assert!(cluster.plan(&text.replace("'x'", "'y'")).is_empty());
}

#[test]
fn a_host_directory_keeps_its_service_or_is_left_behind() {
    let db = |keys: &str| {
        format!(
            "[service.db]\ncommand = 'x'\nvolumes = [{{ path = 'data', host = '/srv/db' }}]\n{keys}"
        )
    };
    let mut cluster = Cluster::new(&["a", "b"]);
    assert_eq!(cluster.plan(&db("")), ["Note StaysOnAgent /db"]);
    cluster.apply(&db(""));
    let home = cluster.agents_of("/db").remove(0);
    assert!(cluster.plan(&db("env.A = '1'")).is_empty());
    assert_eq!(cluster.without(&home, DRAIN), ["Warning ServiceStops /db"]);
    assert_eq!(
        cluster.without(&home, Exit::Gone)[0],
        format!("Refusal VolumesLost /db {home}")
    );
    let left = format!("Refusal HostDirectoryLeft /db {home}");
    assert_eq!(cluster.plan(&db("instances = 2"))[0], left);
    assert!(
        cluster
            .plan(&db("env.A = '1'\nstay_on_agent = false"))
            .is_empty()
    );
    assert!(
        cluster
            .plan(&db(&format!("constraints = ['hostname == {home}']")))
            .is_empty()
    );
}

#[test]
fn replicas_of_a_service_with_a_host_directory_are_second_writers() {
    let db = |keys: &str| {
        format!(
            "[service.db]\ncommand = 'x'\nvolumes = [{{ path = 'data', host = '/srv/db' }}]\n{keys}"
        )
    };
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&db(""));
    let (mut two, refused) = (file(&db("instances = 2")), ["Refusal SecondWriter /db"]);
    assert_eq!(cluster.of(&two), refused);
    two.consents = crate::Consents::named(["second_writer:/db".to_owned()]);
    assert_eq!(cluster.of(&two), ["Warning SecondWriter /db"]);
    let spread = cluster.plan(&db("instances = 2\nconstraints = ['unique hostname']"));
    assert!(!spread.iter().any(|it| it.contains("SecondWriter")));
    cluster.apply(&db("instances = 0"));
    assert_eq!(cluster.plan(&db("instances = 2")), refused);
    assert!(
        cluster
            .plan(&db("instances = 2\nstay_on_agent = false"))
            .is_empty()
    );
    cluster.apply(&db("instances = 2"));
    assert!(cluster.plan(&db("instances = 3")).is_empty());
}

#[test]
fn a_service_that_joins_a_host_directory_is_noted_unless_the_other_leaves() {
    let db = "[service.db]\ncommand = 'x'\nvolumes = [{ path = 'data', host = '/srv/db' }]\n";
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(db);
    let mut renamed = file(&db.replace("service.db", "service.pg"));
    let note = "Note SecondWriter /pg /db".to_owned();
    assert!(cluster.of(&renamed).contains(&note));
    renamed.remove([id("/db")]);
    assert!(!cluster.of(&renamed).contains(&note));
    assert!(cluster.plan(&format!("{db}env.A = '1'")).is_empty());
}

#[test]
fn a_host_directory_is_lost_with_its_agent_also_while_its_service_does_not_run() {
    let db = "[service.db]\ncommand = 'x'\nvolumes = [{ path = 'data', host = '/srv/db' }]\nstay_on_agent = true\n";
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.apply(db);
    let home = cluster.agents_of("/db").remove(0);
    let lost = format!("Refusal VolumesLost /db {home}");
    cluster.agents.remove(&home);
    cluster.run(300);
    assert_eq!(
        cluster.without(&home, Exit::Gone),
        [&lost, "Note InstancesMove /db"]
    );
    cluster.apply(&format!("{db}instances = 0"));
    assert_eq!(cluster.without(&home, Exit::Gone), [lost]);
}

#[test]
fn neither_a_restart_nor_a_rollback_erases_the_volume_of_an_image() {
    let plain = "[service.db]\nimage = 'db'\n";
    let kept =
        format!("{plain}volumes = [{{ path = '/data', source = 'db.data', anonymous = true }}]");
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(plain);
    let restart = Change {
        restarts: [id("/db")].into(),
        ..Change::default()
    };
    assert_eq!(cluster.of(&restart), ["Refusal ImageVolumeDiscarded /db"]);
    assert!(cluster.plan(plain).is_empty() && cluster.plan(&kept).is_empty());
    let disposable = "[service.db]\nimage = { name = 'db', keep_volumes = false }\nenv.A = '1'";
    assert!(cluster.plan(disposable).is_empty());

    // The service is suspended meanwhile, because these agents cannot carry data over.
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&format!("{plain}instances = 0"));
    cluster.apply(&kept);
    assert!(cluster.of(&restart).is_empty());
    assert_eq!(
        cluster.plan(plain)[0],
        "Refusal ImageVolumeDiscarded /db /db.data"
    );
}

#[test]
fn no_secret_drain_suspension_or_move_erases_the_volume_of_an_image() {
    let db = "[service.db]\nimage = 'db'\nenv.A = { secret = 'file' }\n";
    let rotation = |name: &str| Change {
        secrets: [(name.to_owned(), true)].into(),
        ..Change::default()
    };
    let refused = "Refusal ImageVolumeDiscarded /db";
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.apply(db);
    let home = cluster.agents_of("/db").remove(0);
    assert_eq!(cluster.of(&rotation("/file")), [refused]);
    assert!(cluster.of(&rotation("/other")).is_empty());
    assert_eq!(cluster.without(&home, DRAIN)[0], refused);
    assert_eq!(cluster.plan(&format!("{db}instances = 0"))[0], refused);
    let transfer = Change {
        moves: [id("/db")].into(),
        ..Change::default()
    };
    assert_eq!(cluster.of(&transfer), [refused]);
    let lost = cluster.without(&home, Exit::Outage);
    assert!(lost.iter().all(|it| it != refused), "{lost:?}");
}

#[test]
fn under_dockers_rules_only_a_restart_keeps_an_unmounted_volume() {
    let db = "[service.db]\nimage = { name = 'db', docker_rules = true }\n";
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(db);
    let restart = Change {
        restarts: [id("/db")].into(),
        ..Change::default()
    };
    assert!(cluster.of(&restart).is_empty());
    assert_eq!(
        cluster.plan(&format!("{db}env.A = '1'")),
        ["Refusal ImageVolumeDiscarded /db"]
    );
}

#[test]
fn no_service_with_sized_volumes_is_created_while_an_agent_is_absent_since_a_restore() {
    use shoal_quorum::{EntryKind, HardState, LogEntry, Membership, Recovered, Snapshot};
    let mut cluster = Cluster::new(&["a", "b"]);
    let (raft, term, last) = (RaftId(9), Term(9), cluster.master.applied());
    let index = shoal_api::Index(last.0 + 1);
    let disk = Recovered {
        hard_state: HardState {
            term,
            vote: None,
            commit: index,
        },
        snapshot: Some(Snapshot {
            index: last,
            term: Term(1),
            membership: Membership::of(&[raft]),
            chunks: cluster.master.state().write(),
        }),
        entries: vec![LogEntry {
            index,
            term,
            kind: EntryKind::Data,
            data: shoal_master::incarnation::entry(Incarnation(7), None, NOW),
        }],
    };
    cluster.master = harness::master(raft.0, cluster.now, disk);
    cluster.agents.clear();
    cluster.run(5);
    let is_refused = |cluster: &mut Cluster, keys: &str| {
        let all = cluster.plan(&format!("[service.db]\ncommand = 'x'\n{keys}"));
        all.contains(&"Refusal VolumeReplaced /db".to_owned())
    };
    let sized = "volumes = [{ path = 'data', size = '8MiB' }]\n";
    let elsewhere = format!("{sized}constraints = ['hostname == c']");
    assert!(
        is_refused(&mut cluster, &elsewhere),
        "c may have joined later"
    );
    while cluster.master.state().services.recovery.is_in_grace() {
        cluster.run(5);
    }
    assert!(is_refused(&mut cluster, sized));
    assert!(is_refused(&mut cluster, &format!("{sized}instances = 0")));
    // The user of a named volume waits instead.
    let named = "volumes = [{ path = 'data', source = 'data' }]";
    for keys in ["", named, elsewhere.as_str()] {
        assert!(!is_refused(&mut cluster, keys), "{keys}");
    }
}
