//! The changes after which a service would start without its data, and the consent to them.

use shoal_controllers::projects::origin;
use shoal_ledger::records::Transaction;
use shoal_spec::origin::Origin;

use super::*;
use crate::Consents;

fn service(name: &str, volumes: &str) -> String {
    format!("[service.'shop/{name}']\ncommand = 'x'\nproject = 'shop'\nvolumes = [{volumes}]\n")
}

const DATA: &str = "{ path = 'data', source = 'pgdata' }";
const REPLACED: [&str; 1] = ["Refusal VolumeReplaced /shop/db /shop/pgdata"];

fn with_database() -> Cluster {
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&service("db", DATA));
    cluster
}

#[test]
fn a_path_with_data_gets_no_other_storage() {
    let mut cluster = with_database();
    for volumes in [
        "{ path = 'data', source = 'new' }",
        "{ path = 'data', host = '/srv' }",
        "{ path = 'dta', source = 'pgdata' }, { path = 'data', source = 'db.data' }",
    ] {
        let mut found = cluster.plan(&service("db", volumes));
        found.retain(|it| !it.starts_with("Note"));
        assert_eq!(found, REPLACED, "{volumes}");
    }
    assert!(
        cluster
            .plan(&service(
                "db",
                &format!("{DATA}, {{ path = 'b', source = 'new' }}")
            ))
            .is_empty()
    );
}

#[test]
fn a_volume_that_an_earlier_mistake_created_replaces_none() {
    let (mut cluster, typo) = (with_database(), "{ path = 'data', source = 'pgdta' }");
    cluster.apply(&service("other", typo));
    let mut found = cluster.plan(&service("db", typo));
    found.retain(|it| it.contains("VolumeReplaced"));
    assert_eq!(found, REPLACED);
}

#[test]
fn only_a_database_needs_consent_to_lose_its_mount() {
    let (mut cluster, unused) = (with_database(), ["Note VolumeUnused /shop/db /shop/pgdata"]);
    assert_eq!(cluster.plan(&service("db", "")), unused);
    cluster.databases.push("/shop/pgdata");
    assert_eq!(cluster.plan(&service("db", "")), REPLACED);
    assert_eq!(cluster.of(&removal(&["/shop/db"])), unused);
}

#[test]
fn a_consent_needs_the_code_and_the_object() {
    let (mut cluster, mut change) = (
        with_database(),
        file(&service("db", "{ path = 'data', source = 'new' }")),
    );
    assert_eq!(
        cluster.findings(&change)[0].consent,
        "volume_replaced:/shop/db"
    );
    for other in [
        "volume_replaced:/shop",
        "volume_missing:/shop/db",
        "volume_replaced",
    ] {
        change.consents = Consents::named([other.to_owned()]);
        assert_eq!(cluster.of(&change), REPLACED, "{other}");
    }
    change.consents = Consents::named(["volume_replaced:/shop/db".to_owned()]);
    assert_eq!(
        cluster.of(&change),
        ["Warning VolumeReplaced /shop/db /shop/pgdata"]
    );
}

#[test]
fn a_renamed_service_keeps_its_volume_or_is_refused() {
    let (mut cluster, own) = (
        with_database(),
        service("pg", "{ path = 'data', source = 'pg.data' }"),
    );
    let refused = "Refusal VolumeReplaced /shop/pg /shop/pgdata";
    assert_eq!(cluster.plan(&own), [refused]);
    assert!(
        cluster
            .plan(&(own.clone() + &service("db", DATA)))
            .is_empty(),
        "a second database"
    );
    let mut without_orphan = |text: &str| {
        let mut change = file(text);
        change.remove([id("/shop/db")]);
        cluster.of(&change)
    };
    assert_eq!(without_orphan(&own)[0], refused);
    assert!(without_orphan(&service("pg", DATA)).is_empty());
}

#[test]
fn a_mistyped_name_is_refused_also_after_a_stop() {
    let mut cluster = with_database();
    cluster.commit(removal(&["/shop/db"]));
    assert_eq!(
        cluster.plan(&service("db", &DATA.replace("pgdata", "pgdta"))),
        REPLACED
    );
    for name in ["pgdata", "uploads"] {
        assert!(
            cluster
                .plan(&service("db", &DATA.replace("pgdata", name)))
                .is_empty(),
            "{name}"
        );
    }
}

#[test]
fn an_external_volume_of_a_compose_service_must_exist() {
    let reader = |name: &str| {
        service(
            "tool",
            &format!("{{ path = 'x', source = '{name}', external = true, read_only = true }}"),
        )
    };
    let mut cluster = with_database();
    assert_eq!(
        cluster.plan(&reader("legacy")),
        ["Refusal VolumeMissing /shop/tool /shop/legacy"]
    );
    assert!(cluster.plan(&reader("pgdata")).is_empty());
    assert!(
        cluster
            .plan(&reader("legacy").replace("project = 'shop'", ""))
            .is_empty()
    );
    assert!(
        cluster
            .plan(&(reader("legacy") + &service("seed", "{ path = 'y', source = 'legacy' }")))
            .is_empty()
    );
    cluster.apply(&(reader("legacy") + "instances = 0"));
    assert!(
        cluster.plan(&reader("legacy")).is_empty(),
        "the state exists already"
    );
}

#[test]
fn a_project_belongs_to_its_origin_while_it_has_services_or_volumes() {
    let from = |repository: &str, names_project| Origin {
        project: "/shop".to_owned(),
        repository: Some(repository.to_owned()),
        directory: "ci:/work".to_owned(),
        names_project,
    };
    let plan = |cluster: &mut Cluster, origin| {
        cluster.of(&Change {
            origin: Some(origin),
            ..file(&service("db", DATA))
        })
    };
    let record = |cluster: &mut Cluster, origin| {
        let state = cluster.view().state;
        let mut writes = Transaction::new(&state.records);
        let is_written = origin::record(&state, &origin, &mut writes);
        is_written
            .then(|| cluster.ask(shoal_master::Request::ChangeRecords(writes)))
            .is_some()
    };
    let (mut cluster, refused) = (Cluster::new(&["a"]), ["Refusal OtherOrigin /shop"]);
    assert!(record(&mut cluster, from("git/shop", true)));
    assert!(plan(&mut cluster, from("git/blog", true)).is_empty());
    cluster.apply(&service("db", DATA));
    assert_eq!(plan(&mut cluster, from("git/blog", true)), refused);
    for origin in [from("git/shop", true), from("git/blog", false)] {
        assert!(plan(&mut cluster, origin.clone()).is_empty());
        assert!(!record(&mut cluster, origin));
    }
    cluster.commit(removal(&["/shop/db"]));
    assert_eq!(plan(&mut cluster, from("git/blog", true)), refused);
    assert!(record(&mut cluster, from("git/blog", true)));
    assert_eq!(plan(&mut cluster, from("git/shop", true)), refused);
}

#[test]
fn a_path_keeps_its_subpath_and_the_volume_that_it_seeds() {
    let service = |keys: &str| {
        let volume = format!("{{ path = '/data', {keys} }}");
        format!("{}image = 'i'\n", service("db", &volume))
    };
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&service("source = 'pgdata', subpath = 'db'"));
    cluster.databases.push("/shop/pgdata");
    let seed = "subpath = 'db', file.content = 'x', on_write = true";
    for (keys, is_refused) in [
        ("source = 'pgdata', subpath = 'bd'".to_owned(), true),
        (format!("source = 'other', {seed}"), true),
        (format!("source = 'pgdata', {seed}"), false),
    ] {
        let mut found = cluster.plan(&service(&keys));
        found.retain(|it| it.contains("Volume"));
        assert_eq!(found, REPLACED[..usize::from(is_refused)], "{keys}");
    }
}

/// A Compose service with a secret, and a file with these keys.
fn with_file(keys: &str) -> String {
    let volume = format!("{{ path = '/rows', file.content = 'x', {keys} }}");
    let keys = "image = 'i'\nenv.A = { secret = 'file' }\n";
    service("db", &volume) + keys
}

#[test]
fn no_command_discards_the_writable_copy_of_an_earlier_release() {
    let restart = Change {
        restarts: [id("/shop/db")].into(),
        ..Change::default()
    };
    let rotation = Change {
        secrets: [("/file".to_owned(), true)].into(),
        ..Change::default()
    };
    for (keys, is_refused) in [
        ("read_only = false", true),
        ("read_only = true", false),
        ("scratch = true", false),
    ] {
        let (mut cluster, text) = (Cluster::new(&["a", "b"]), with_file(keys));
        cluster.apply(&text);
        let home = cluster.agents_of("/shop/db").remove(0);
        let drain = Change::of_agent(cluster.agent(&home), DRAIN);
        let update = file(&format!("{text}env.B = '1'"));
        for change in [&restart, &rotation, &drain, &update] {
            let mut found = cluster.of(change);
            found.retain(|it| it.starts_with("Refusal"));
            let expected = ["Refusal VolumeReplaced /shop/db"];
            assert_eq!(
                found,
                expected[..usize::from(is_refused)],
                "{keys}: {change:?}"
            );
        }
        assert!(cluster.plan(&text).is_empty(), "{keys}");
    }
}

#[test]
fn an_earlier_copy_becomes_a_volume_and_no_rollback_hides_that() {
    let (copy, seed) = (
        with_file("read_only = false"),
        "source = 'pgdata', subpath = 'rows'",
    );
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&copy);
    assert!(
        cluster
            .plan(&with_file(&format!("{seed}, on_write = true")))
            .is_empty()
    );

    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&with_file(seed));
    assert_eq!(cluster.plan(&copy)[..1], REPLACED);
}
