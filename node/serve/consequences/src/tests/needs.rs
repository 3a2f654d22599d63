//! What cannot start, and what becomes of services without an agent.

use shoal_v1::consequences::Outcome;

use super::*;

fn service(name: &str, keys: &str) -> String {
    format!("[service.{name}]\ncommand = 'x'\n{keys}\n")
}

const VOLUME: &str = "volumes = [{ path = 'data', source = 'data' }]";

#[test]
fn a_definition_that_no_agent_can_start_is_reported_when_it_is_written() {
    let mut cluster = Cluster::new(&["a site:shop", "b site:shop"]);
    assert_eq!(
        cluster.plan(&service("db", "cpus = 5")),
        ["Warning CannotStart /db"]
    );
    assert_eq!(
        cluster.plan("[job.dump]\ncommand = 'x'\nconstraints = ['rack == z']"),
        ["Warning CannotStart dump"]
    );
    let db = |failover: bool| {
        service(
            "db",
            &format!(
                "site = 'shop'\n{VOLUME}\nsnapshots = {{ every = '1h', failover = {failover} }}"
            ),
        )
    };
    cluster.apply(&(db(false) + &service("large", "cpus = 5")));
    assert_eq!(
        cluster.plan(&(db(true) + &service("large", "cpus = 5"))),
        ["Warning CannotStart /db"]
    );
    assert!(
        cluster.findings(&file(&db(true)))[0]
            .message
            .contains("will fail and keep its instances")
    );
}

#[test]
fn an_update_that_leaves_a_database_without_room_is_refused() {
    let db = |cpus: u32| service("db", &format!("{VOLUME}\ncpus = {cpus}"));
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&(db(1) + &service("large", "cpus = 2")));
    assert!(cluster.plan(&db(2)).is_empty());
    assert_eq!(cluster.plan(&db(3)), ["Refusal CannotStart /db"]);
}

#[test]
fn a_database_keeps_running_until_its_whole_site_can_grant_the_first_lease() {
    let db = |failover: bool| {
        let keys = format!(
            "site = 'shop'\n{VOLUME}\nsnapshots = {{ every = '1h', failover = {failover} }}"
        );
        service("db", &keys)
    };
    let names = ["a", "b", "c"];
    let mut cluster = Cluster::new(&["a site:shop", "b site:shop", "c site:shop"]);
    let has_lease = |cluster: &Cluster| {
        let services = &cluster.master.state().services;
        let row = services.service(&id("/db")).unwrap();
        let mut all = services.instances_of(row.number);
        all.all(|it| row.goal.definition(it.1.configured).is_exclusive())
    };
    cluster.apply(&db(false));
    let home = cluster.agents_of("/db").remove(0);
    let (away, number) = names.into_iter().zip(2..).find(|it| it.0 != home).unwrap();
    let conn = cluster.agents.remove(away).unwrap();
    cluster.step(shoal_master::Input::SessionClosed(conn));
    cluster.run(5);
    cluster.apply(&db(true));
    assert!(!has_lease(&cluster));
    assert_eq!(cluster.agents_of("/db"), [home]);
    cluster.join(&format!("{away} site:shop"), number);
    cluster.run(30);
    assert!(has_lease(&cluster));
}

#[test]
fn a_rollout_that_will_wait_for_room_is_reported() {
    let web = |keys: &str| service("web", &format!("ports.http.host = 31000\n{keys}"));
    let (mut cluster, waits) = (Cluster::new(&["a", "b"]), ["Warning CannotStart /web"]);
    assert_eq!(cluster.plan(&web("instances = 3")), waits);
    cluster.apply(&web(""));
    assert!(cluster.plan(&web("env.A = '1'")).is_empty());
    assert!(cluster.plan(&web("instances = 2")).is_empty());
    cluster.apply(&web("instances = 2"));
    assert_eq!(cluster.plan(&web("instances = 3")), waits);
    let update = "instances = 2\nenv.A = '1'";
    assert_eq!(cluster.plan(&web(update)), waits);
    let stops_first = format!("{update}\nupdate.min_healthy = '50%'");
    assert!(cluster.plan(&web(&stops_first)).is_empty());
    let restart = Change {
        restarts: [id("/web")].into(),
        ..Change::default()
    };
    assert_eq!(cluster.of(&restart), waits);
}

#[test]
fn an_update_of_a_dark_site_is_judged_as_if_the_site_had_returned() {
    let till = |keys: &str| service("till", &format!("site = 'shop'\n{keys}"));
    let mut cluster = Cluster::new(&["a site:shop", "b"]);
    cluster.apply(&till("cpus = 1"));
    let conn = cluster.agents.remove("a").unwrap();
    cluster.step(shoal_master::Input::SessionClosed(conn));
    cluster.run(1);
    assert!(cluster.master.state().sites()["shop"].is_dark());
    assert_eq!(cluster.plan(&till("cpus = 2")), [""; 0]);
    assert_eq!(
        cluster.plan(&till("cpus = 3.5")),
        ["Warning CannotStart /till"]
    );
}

#[test]
fn an_update_that_would_stop_the_database_of_a_dark_site_is_refused() {
    let keys = "site = 'shop'\nvolumes = [{ path = 'data', source = 'data' }]";
    let db = |cpus: &str| service("db", &format!("{keys}\ncpus = {cpus}"));
    let mut cluster = Cluster::new(&["a site:shop", "b"]);
    cluster.apply(&(db("1") + &service("large", "site = 'shop'\ncpus = 2")));
    let conn = cluster.agents.remove("a").unwrap();
    cluster.step(shoal_master::Input::SessionClosed(conn));
    cluster.run(1);
    assert_eq!(cluster.plan(&db("2")), [""; 0]);
    assert_eq!(cluster.plan(&db("3")), ["Refusal CannotStart /db"]);
    // The agent's lease expires, and its instances become unreachable.
    cluster.run(300);
    assert_eq!(cluster.plan(&db("3")), ["Refusal CannotStart /db"]);
}

#[test]
fn a_missing_secret_is_reported_for_new_users_and_for_rollbacks() {
    let web = |secret: &str| service("web", &format!("env.KEY.secret = '{secret}'"));
    let mut cluster = Cluster::new(&["a"]);
    assert_eq!(
        cluster.plan(&web("old")),
        ["Warning SecretMissing /web /old"]
    );
    assert!(cluster.plan(&web("file")).is_empty());
    let mut together = file(&web("old"));
    together.secrets.insert("/old".to_owned(), true);
    assert!(cluster.of(&together).is_empty());
    cluster.commit(together);
    let deletion = |name: &str| Change {
        secrets: [(name.to_owned(), false)].into(),
        ..Change::default()
    };
    assert_eq!(
        cluster.of(&deletion("/old")),
        ["Warning SecretMissing /web /old"]
    );
    assert!(cluster.of(&deletion("/other")).is_empty());
    cluster.apply(&service("web", ""));
    assert!(
        cluster.findings(&deletion("/old"))[0]
            .message
            .contains("a rollback fails")
    );
}

#[test]
fn a_drain_stops_a_database_with_its_clients_and_jobs_unless_it_moves_the_volume() {
    let mut cluster = Cluster::new(&["a", "b"]);
    let job = "[job.dump]\ncommand = 'x'\nvolumes = [{ path = 'd', source = '/data' }]";
    cluster.apply(&(service("db", VOLUME) + job));
    let home = cluster.agents_of("/db").remove(0);
    cluster.apply(&service(
        "web",
        &format!("depends_on = ['db']\nconstraints = ['hostname != {home}']"),
    ));
    let stopped = [
        "Warning ConnectionBroken /db /web",
        "Warning CannotStart dump",
        "Warning ServiceStops /db",
    ];
    assert_eq!(cluster.without(&home, DRAIN), stopped);
    assert_eq!(cluster.without(&home, Exit::Reboot), stopped);
    assert_eq!(cluster.without(&home, Exit::Gone)[1..], stopped);
    let moving = Exit::Drain {
        migrates: true,
        moves_volumes: true,
        is_permanent: true,
    };
    assert_eq!(cluster.without(&home, moving), ["Note InstancesMove /db"]);
}

#[test]
fn the_loss_of_each_agent_is_as_predicted() {
    let all = [
        service("db", VOLUME),
        service("sized", "volumes = [{ path = 'data', size = '16MiB' }]"),
        service(
            "tied",
            "volumes = [{ path = 'data', host = '/srv' }]\nstay_on_agent = true",
        ),
        service("large", "instances = 3\ncpus = 2.5"),
        service("once", "unreachable.replace = false"),
        service("rack", "constraints = ['rack == x']"),
        service("system", "instances = 'all'"),
        service("web", "instances = 2"),
    ];
    let mut seen = std::collections::BTreeSet::new();
    for name in ["a", "b", "c"] {
        let mut cluster = Cluster::new(&["a rack:x", "b", "c"]);
        cluster.apply(&all.concat());
        let ids = Vec::from_iter(
            cluster
                .master
                .state()
                .services
                .services()
                .map(|it| it.0.to_string()),
        );
        let mut expected = BTreeMap::from_iter(
            ids.iter()
                .map(|it| (it.clone(), cluster.agents_of(it).len())),
        );
        let departure = cluster.departure(&[name], Exit::Outage);
        for one in cluster
            .with(&Sight::default(), |it| {
                crate::loss(it, departure, Vec::new())
            })
            .services
        {
            expected.insert(one.service, one.after as usize);
            seen.insert(one.outcome);
        }
        cluster.agents.remove(name);
        cluster.run(300);
        let found = BTreeMap::from_iter(
            ids.iter()
                .map(|it| (it.clone(), cluster.agents_of(it).len())),
        );
        assert_eq!(found, expected, "without {name}");
    }
    assert_eq!(
        seen,
        [Outcome::Stops, Outcome::Shrinks, Outcome::Moves].into()
    );
}

#[test]
fn a_site_fails_a_volume_over_with_a_snapshot_and_a_majority() {
    let mut cluster = Cluster::new(&["a site:shop", "b site:shop", "c site:shop"]);
    cluster.apply(&service(
        "db",
        &format!("site = 'shop'\n{VOLUME}\nsnapshots = {{ every = '1h', failover = true }}"),
    ));
    let home = cluster.agents_of("/db").remove(0);
    let others = Vec::from_iter(["a", "b", "c"].into_iter().filter(|it| *it != home));
    let outcome = |cluster: &mut Cluster, names: &[&str]| {
        let departure = cluster.departure(names, Exit::Outage);
        let loss = cluster.with(&Sight::default(), |it| {
            crate::loss(it, departure, Vec::new())
        });
        (
            loss.services.first().map(|it| it.outcome),
            loss.majorities[1].holds,
        )
    };
    assert_eq!(
        outcome(&mut cluster, &[&home]),
        (Some(Outcome::Stops), true)
    );
    cluster.snapshot("/data", others[0], 5);
    assert_eq!(
        outcome(&mut cluster, &[&home]),
        (Some(Outcome::FailsOver), true)
    );
    let evicted = cluster.without(&home, Exit::Gone);
    assert!(
        evicted.contains(&"Note InstancesMove /db".to_owned()),
        "{evicted:?}"
    );
    assert_eq!(outcome(&mut cluster, &others[..1]), (None, true));
    assert_eq!(
        outcome(&mut cluster, &others),
        (Some(Outcome::Stops), false)
    );
}

#[test]
fn a_volume_with_failover_is_shared_only_with_services_that_have_it() {
    let failover = format!("{VOLUME}\nsnapshots = {{ every = '1h', failover = true }}");
    let (mut cluster, backup) = (Cluster::new(&["a", "b", "c"]), service("backup", VOLUME));
    cluster.apply(&service("db", &failover));
    let is_refused = |cluster: &mut Cluster, text: &str| {
        cluster
            .plan(text)
            .contains(&"Refusal CannotStart /backup".to_owned())
    };
    assert!(is_refused(&mut cluster, &backup));
    cluster.apply(&backup);
    assert!(!is_refused(&mut cluster, &format!("{backup}\nenv.A = '1'")));
}

#[test]
fn a_failover_outside_sites_needs_three_masters_and_stops_without_them() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let db = service(
        "db",
        &format!("{VOLUME}\nsnapshots = {{ every = '1h', failover = true }}"),
    );
    assert_eq!(cluster.plan(&db), ["Refusal CannotStart /db"]);
    cluster.apply(&db);
    assert!(cluster.plan(&db).is_empty());
    let home = cluster.agents_of("/db").remove(0);
    let other = if home == "a" { "b" } else { "a" };
    cluster.snapshot("/data", other, 5);
    assert!(
        cluster
            .without(&home, Exit::Outage)
            .contains(&"Note InstancesMove /db".to_owned())
    );
    let mut departure = cluster.departure(&[], Exit::Outage);
    departure.nodes.insert(NodeId(1));
    let change = Change {
        departure: Some(departure),
        ..Change::default()
    };
    assert_eq!(
        cluster.of(&change),
        ["Warning ServiceStops /db", "Warning MajorityLost"]
    );
}

#[test]
fn nothing_moves_without_a_majority_of_masters() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.apply(&service("web", ""));
    let mut departure = cluster.departure(&[&cluster.agents_of("/web")[0]], Exit::Outage);
    departure.nodes.insert(NodeId(1));
    let change = Change {
        departure: Some(departure),
        ..Change::default()
    };
    assert_eq!(
        cluster.of(&change),
        ["Warning ServiceStops /web", "Warning MajorityLost"]
    );
}

#[test]
fn the_possible_agents_of_a_service_are_asked_for_its_host_paths() {
    let mut cluster = Cluster::new(&["a rack:x", "b rack:x", "c"]);
    let db = |volumes: &str| {
        service(
            "db",
            &format!("constraints = ['rack == x']\nvolumes = [{volumes}]"),
        )
    };
    let asked = |cluster: &mut Cluster, text: &str| {
        let all = cluster.with(&Sight::default(), |it| crate::questions(it, &file(text)));
        Vec::from_iter(
            all.iter()
                .map(|it| cluster.master.state().agent_label(it.agent)),
        )
    };
    let (data, host) = (
        "{ path = 'd', source = 'd' }",
        "{ path = 'h', host = '/srv', read_only = true }",
    );
    assert_eq!(asked(&mut cluster, &db(host)), ["a", "b"]);
    assert!(asked(&mut cluster, &db(data)).is_empty());
    cluster.apply(&db(data));
    let both = db(&format!("{data}, {host}"));
    assert_eq!(asked(&mut cluster, &both), cluster.agents_of("/db"));
    let mut refused = file(&both);
    refused
        .refusals
        .insert(id("/db"), vec![(cluster.agent("a"), "no".to_owned())]);
    assert_eq!(cluster.of(&refused), ["Warning CannotStart /db"]);
    cluster.apply(&both);
    assert!(asked(&mut cluster, &both).is_empty());
}

#[test]
fn a_sidecar_that_changes_the_meaning_of_a_command_list_is_reported_once() {
    let web = |image: &str, sidecar: &str| {
        format!("[service.web]\nimage = {image}\ncommand = ['serve', '-v']\n{sidecar}")
    };
    let sidecar = "sidecars.log = { command = 'x' }";
    let mut cluster = Cluster::new(&["a"]);
    assert!(cluster.plan(&web("'app'", "")).is_empty());
    let pod = web("'app'", sidecar);
    assert_eq!(cluster.plan(&pod), ["Warning ContainerRules /web"]);
    let overriding = web("{ name = 'app', override_entrypoint = true }", sidecar);
    assert!(cluster.plan(&overriding).is_empty());
    cluster.apply(&pod);
    assert!(cluster.plan(&(pod + "\nmemory = '64MiB'")).is_empty());
}

#[test]
fn a_route_without_its_authentication_service_is_reported_when_either_changes() {
    let web = service(
        "web",
        "ports.http = { hostnames = ['a.test'], http.forward_auth = 'auth' }",
    );
    let auth = |keys: &str| service("auth", keys);
    let mut cluster = Cluster::new(&["a site:shop"]);
    cluster.put("", &ingress("a"));
    let is_reported = |all: Vec<String>| all.contains(&"Warning RouteUnavailable /web".to_owned());
    assert!(is_reported(cluster.plan(&web)));
    let both = web.clone() + &auth("ports.http = {}");
    assert!(!is_reported(cluster.plan(&both)));
    cluster.apply(&both);
    for keys in [
        "",
        "ports.http = {}\ninstances = 0",
        "ports.http = {}\nsite = 'shop'",
    ] {
        assert!(is_reported(cluster.plan(&auth(keys))), "{keys}");
    }
    assert!(is_reported(cluster.of(&removal(&["/auth"]))));
    cluster.commit(removal(&["/auth"]));
    assert!(!is_reported(cluster.plan(&(web + "cpus = 0.2"))));
}
