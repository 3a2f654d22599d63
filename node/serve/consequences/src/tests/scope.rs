//! What an analysis reads, and what it reveals.

use shoal_auth::prefix::Prefix;

use super::*;
use crate::index::Link;

fn project(name: &str) -> String {
    let shared = "command = 'x'\ninstances = 0\nprivate_network = 'default'";
    format!("[service.'{name}/db']\n{shared}\n[service.'{name}/web']\n{shared}\nenv.DB = 'db'\n")
}

#[test]
fn the_work_does_not_grow_with_unrelated_services() {
    let work = |projects: usize| {
        let mut cluster = Cluster::new(&["a"]);
        for some in Vec::from_iter(0..projects).chunks(100) {
            cluster.apply(&String::from_iter(
                some.iter().map(|it| project(&format!("p{it}"))),
            ));
        }
        let shop = project("shop").replace("instances = 0", "");
        cluster.apply(&shop);
        cluster.of(&removal(&["/shop/db"]));
        cluster.apply(&(shop + "env.A = '1'"));
        let before = cluster.index.lock().unwrap().work;
        let read = cluster.with(&Sight::default(), |it| {
            assert_eq!(analyze(it, &removal(&["/shop/db"])).len(), 1);
            it.definitions_read.get()
        });
        (read, cluster.index.lock().unwrap().work - before)
    };
    let (small, large) = (work(1), work(500));
    assert_eq!(small.0, large.0);
    assert!(
        large.1 <= 2 * shoal_ledger::limits::ROWS_PER_CHUNK,
        "{large:?}"
    );
}

#[test]
fn the_index_follows_writes_and_removals_in_both_directions() {
    let mut cluster = Cluster::new(&["a"]);
    let (mut index, mut states) = (Index::default(), Vec::new());
    for round in 0..6 {
        let names = Vec::from_iter((0..60).map(|it| format!("p{}", (it * 7 + round * 31) % 150)));
        let mut change = file(
            &String::from_iter(names.iter().map(|it| project(it)))
                .replace("'default'", &format!("'/n{round}'")),
        );
        let stored = cluster
            .master
            .state()
            .services
            .services()
            .map(|it| it.0.clone());
        change.remove(Vec::from_iter(stored.step_by(5)));
        cluster.commit(change);
        states.push(cluster.master.state().clone());
    }
    for state in states.iter().chain(states.iter().rev()) {
        let mut fresh = Index::default();
        fresh.update(state);
        index.update(state);
        let members = |index: &Index| {
            Vec::from_iter((0..6).map(|it| index.get(&Link::Network(format!("/n{it}").into()))))
        };
        assert!(members(&fresh).iter().any(|it| !it.is_empty()));
        assert_eq!(members(&index), members(&fresh));
    }
}

#[test]
fn a_token_learns_nothing_outside_its_prefix() {
    let db = "[service.'shop/db']\ncommand = 'x'\nprivate_network = 'default'\nvolumes = [{ path = 'd', source = 'data', read_only = true }]\n";
    let other = "[service.'other/web']\ncommand = 'x'\nprivate_network = 'shop/default'\nenv.DB = 'db'\nvolumes = [{ path = 'd', source = 'shop/data' }]";
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&format!("{db}{other}"));
    cluster.databases.push("/shop/data");
    let sight = Sight::from(Prefix::parse("/shop").unwrap());
    assert_eq!(
        cluster.of(&removal(&["/shop/db"])),
        ["Warning ConnectionBroken /shop/db /other/web"]
    );
    assert_eq!(
        cluster.with(&sight, |it| analyze(it, &removal(&["/shop/db"]))),
        []
    );
    let writing = cluster.with(&sight, |it| {
        analyze(it, &file(&db.replace("true", "false")))
    });
    assert_eq!(
        brief(&writing),
        ["Refusal SecondWriter /shop/db /shop/data"]
    );
    assert!(!writing[0].line().contains("/other"), "{}", writing[0]);
}
