//! Names, networks, sites, the loopback address and routes.

use shoal_master::drains::{DrainCommand, DrainOptions};
use shoal_proxy::setup::Settings;

use super::*;

fn service(name: &str, keys: &str) -> String {
    format!("[service.'shop/{name}']\ncommand = 'x'\nprivate_network = 'default'\n{keys}\n")
}

/// `web` names `db` and depends on `cache`. Nothing uses `idle`.
fn shop(agents: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(agents);
    let web = service(
        "web",
        "env.URL = 'postgres://db:5432/x'\ndepends_on = ['shop/cache']",
    );
    cluster.apply(
        &[
            web,
            service("db", ""),
            service("cache", ""),
            service("idle", ""),
        ]
        .concat(),
    );
    cluster
}

#[test]
fn a_connection_breaks_only_if_its_client_uses_it() {
    let mut cluster = shop(&["a"]);
    let broken = |server: &str| [format!("Warning ConnectionBroken /shop/{server} /shop/web")];
    assert_eq!(cluster.of(&removal(&["/shop/db"])), broken("db"));
    assert_eq!(
        cluster.plan(&service("cache", "instances = 0")),
        broken("cache")
    );
    assert_eq!(
        cluster.plan(&service("db", "").replace("default", "back")),
        ["Refusal ConnectionBroken /shop/db /shop/web"]
    );
    assert!(cluster.of(&removal(&["/shop/idle"])).is_empty());
    assert!(cluster.of(&removal(&["/shop/db", "/shop/web"])).is_empty());
    let mut renamed =
        file(&service("pg", "").replace("'default'", "{ name = 'default', aliases = ['db'] }"));
    renamed.remove([id("/shop/db")]);
    assert!(cluster.of(&renamed).is_empty(), "an alias keeps the name");
}

#[test]
fn a_renamed_service_is_no_client_of_its_earlier_name() {
    let mut cluster = Cluster::new(&["a"]);
    let keys = "env.ROOT = '/srv/web'";
    cluster.apply(&service("web", keys));
    let mut renamed = file(&service("front", keys));
    renamed.remove([id("/shop/web")]);
    assert!(cluster.of(&renamed).is_empty());
    // `--prune` removes the old service after the new one is deployed.
    let worker = service("worker", keys).replace("'x'", "'y'");
    cluster.apply(&(service("front", keys) + &worker));
    assert_eq!(
        cluster.of(&removal(&["/shop/web"])),
        ["Warning ConnectionBroken /shop/web /shop/worker"]
    );
}

#[test]
fn a_site_cuts_a_service_off_from_all_neighbours_once() {
    let mut cluster = shop(&["a site:home"]);
    let moved = service("db", "site = 'home'");
    assert_eq!(
        cluster.plan(&moved),
        ["Refusal CutOffBySite /shop/db /shop/cache /shop/idle /shop/web home"]
    );
    let all = ["web", "db", "cache", "idle"].map(|it| service(it, "site = 'home'"));
    assert!(cluster.plan(&all.concat()).is_empty());
    assert!(cluster.standing("/shop/db").is_empty());
    cluster.apply(&moved);
    assert!(cluster.plan(&(moved + "env.A = '1'")).is_empty());
    assert_eq!(
        cluster.standing("/shop/db"),
        ["Warning CutOffBySite /shop/db /shop/web home"]
    );
    assert_eq!(
        cluster.plan(&service("new", "env.HOST = 'db'")),
        ["Refusal CutOffBySite /shop/db /shop/new home"]
    );
    assert!(cluster.plan(&service("new", "")).is_empty());
}

#[test]
fn a_site_on_part_of_a_new_project_is_refused_without_evidence_of_use() {
    let project = |db: &str| {
        service("web", "project = 'shop'\nsite = 'home'")
            + &service("db", &format!("project = 'shop'\n{db}"))
    };
    let mut cluster = Cluster::new(&["a site:home"]);
    assert_eq!(
        cluster.plan(&project("")),
        ["Refusal CutOffBySite /shop/web /shop/db home"]
    );
    assert!(cluster.plan(&project("site = 'home'")).is_empty());
    cluster.apply(&project(""));
    assert!(cluster.plan(&project("env.A = '1'")).is_empty());
}

/// A Compose service in the host's network.
fn companion(name: &str, keys: &str) -> String {
    format!(
        "[service.'iot/{name}']\nimage = {{ name = 'x', docker_rules = true }}\nproject = 'iot'\n{keys}\n"
    )
}

#[test]
fn services_in_the_hosts_network_are_split_if_no_agent_takes_both() {
    let service = companion;
    let (broker, split) = (
        service("broker", "constraints = ['hostname == a']\ncpus = 3"),
        ["Warning LoopbackSplit /iot/broker /iot/hub"],
    );
    let hub = |keys: &str| service("hub", &format!("env.URL = 'mqtt://localhost'\n{keys}"));
    let mut cluster = Cluster::new(&["a", "b"]);
    assert!(cluster.plan(&(broker.clone() + &hub(""))).is_empty());
    assert_eq!(cluster.plan(&(broker.clone() + &hub("cpus = 2"))), split);
    cluster.apply(&(broker + &hub("")));
    assert!(cluster.standing("/iot/hub").is_empty());
    let elsewhere = hub("constraints = ['hostname == b']");
    assert_eq!(
        cluster.plan(&elsewhere),
        ["Refusal LoopbackSplit /iot/broker /iot/hub"]
    );
    assert!(
        cluster
            .plan(&(elsewhere.clone() + "colocate = false"))
            .is_empty()
    );
    cluster.apply(&elsewhere);
    assert_eq!(cluster.standing("/iot/hub"), split);
    assert_eq!(cluster.stray("/iot/hub"), None);
    assert!(
        cluster.standing("/iot/broker").is_empty()
            && cluster.plan(&(elsewhere + "cpus = 1")).is_empty()
    );
}

#[test]
fn an_update_of_companions_is_not_refused_while_their_agent_is_away() {
    let hub = |release: u8| companion("hub", &format!("env.URL = 'mqtt://localhost/{release}'"));
    let store = companion("store", "volumes = [{ path = '/data', source = 'data' }]");
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.apply(&(store + &hub(1)));
    let home = cluster.agents_of("/iot/store").remove(0);
    let conn = cluster.agents.remove(&*home).unwrap();
    cluster.step(shoal_master::Input::SessionClosed(conn));
    cluster.run(1);
    assert_eq!(
        cluster.plan(&hub(2)),
        ["Warning LoopbackSplit /iot/hub /iot/store"]
    );
}

#[test]
fn a_restart_mends_a_split_once_the_agent_of_the_volume_has_room() {
    let service = companion;
    let mut cluster = Cluster::new(&["a", "b"]);
    let volume = "constraints = ['hostname == b']\nvolumes = [{ path = '/data', source = 'data' }]";
    cluster.apply(&service("store", volume));
    cluster.apply("[service.large]\ncommand = 'x'\ncpus = 3\nconstraints = ['hostname == b']");
    cluster.apply(&service("hub", "env.URL = 'mqtt://localhost'\ncpus = 2"));
    assert_eq!(cluster.agents_of("/iot/hub"), ["a"]);
    assert_eq!(cluster.stray("/iot/hub"), None);
    cluster.commit(removal(&["/large"]));
    cluster.run(30);
    assert_eq!(cluster.stray("/iot/hub"), Some(id("/iot/hub")));
}

#[test]
fn a_drain_that_moves_a_volume_keeps_its_companions_together() {
    for pace in [0, 5] {
        let mut cluster = Cluster::new(&["a", "b", "c", "d"]);
        let volume = "volumes = [{ path = '/data', source = 'data' }]";
        cluster.apply(&(companion("store", volume) + &companion("hub", "")));
        let home = cluster.agents_of("/iot/store").remove(0);
        let moving = Exit::Drain {
            migrates: true,
            moves_volumes: true,
            is_permanent: false,
        };
        let moves = [
            "Note InstancesMove /iot/store",
            "Note InstancesMove /iot/hub",
        ];
        assert_eq!(cluster.without(&home, moving), moves);
        let number = cluster
            .view()
            .state
            .services
            .service(&id("/iot/store"))
            .unwrap()
            .number;
        let other = cluster.agent(if home == "a" { "b" } else { "a" });
        let alone = cluster.with(&Sight::default(), |it| {
            crate::of_move(it, &[number].into(), other)
        });
        assert_eq!(
            brief(alone.as_slice()),
            ["Warning LoopbackSplit /iot/hub /iot/store"]
        );
        // With a pace, the stateless companion has left before the volume's target is chosen.
        for move_volumes in [pace == 0, true] {
            let options = DrainOptions {
                deadline: std::time::Duration::from_secs(600),
                safe: false,
                mark_gone: false,
                move_volumes,
            };
            let start = DrainCommand::Start(cluster.agent(&home), options);
            cluster.ask(shoal_master::Request::Drain(start));
            cluster.run(pace);
        }
        cluster.run(5);
        let view = cluster.view();
        let targets = view.state.services.volumes.transfers.active();
        let hub = cluster.agent(&cluster.agents_of("/iot/hub")[0]);
        assert_eq!(Vec::from_iter(targets.map(|it| it.to())), [hub]);
    }
}

pub(super) fn with_ingress(settings: Settings) -> Change {
    Change {
        ingress: Some(settings),
        ..Change::default()
    }
}

#[test]
fn no_client_loses_a_closed_route() {
    let web = |keys: &str| format!("[service.web]\ncommand = 'x'\nports.http = {{ {keys} }}");
    let mut cluster = Cluster::new(&["a"]);
    cluster.put("", &ingress("a"));
    cluster.apply(&web("hostnames = ['a.test'], http.closed = 'why'"));
    let found = cluster.plan(&web("hostnames = ['a.test/app'], http.allow = ['::1']"));
    assert!(
        found.iter().all(|it| !it.contains("RouteRemoved")),
        "{found:?}"
    );
}

#[test]
fn a_route_is_lost_with_its_service_or_with_the_last_ingress() {
    let web = |name: &str| {
        format!(
            "[service.{name}]\ncommand = 'x'\nconstraints = ['hostname == c']\nports.http.hostnames = ['a.test']"
        )
    };
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    cluster.put("", &ingress("a|b"));
    cluster.apply(&web("web"));
    let lost = ["Warning RouteRemoved /web a.test"];
    assert_eq!(cluster.of(&removal(&["/web"])), lost);
    let mut renamed = file(&web("new"));
    renamed.remove([id("/web")]);
    assert!(cluster.of(&renamed).is_empty());
    let lost = ["Warning RouteRemoved a.test /web"];
    assert_eq!(cluster.of(&with_ingress(Settings::default())), lost);
    assert_eq!(cluster.of(&with_ingress(ingress("none"))), lost);
    assert_eq!(
        cluster.of(&with_ingress(ingress("a"))),
        ["Warning RouteRemoved"]
    );
    assert!(cluster.of(&with_ingress(ingress("a|b|c"))).is_empty());
    assert_eq!(cluster.without("a", Exit::Outage), ["Note RouteRemoved"]);
    cluster.put("", &ingress("a"));
    assert_eq!(cluster.without("a", Exit::Outage), lost);
    assert!(
        cluster.without("a", DRAIN).is_empty(),
        "a drained agent keeps routing"
    );
}

#[test]
fn a_path_is_not_lost_to_a_shorter_one_of_its_service() {
    let web =
        |entry: &str| format!("[service.web]\ncommand = 'x'\nports.http.hostnames = ['{entry}']");
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&web("a.test/app"));
    assert!(cluster.plan(&web("a.test")).is_empty());
    for entry in ["a.test/ap", "a.test/app/v2"] {
        assert_eq!(
            cluster.plan(&web(entry)),
            ["Warning RouteRemoved /web a.test/app"]
        );
    }
}

#[test]
fn a_published_port_changes_its_agents_with_the_site_and_its_header_at_once() {
    let web = |keys: &str| format!("[service.web]\ncommand = 'x'\nports.http.publish = 80\n{keys}");
    let mut cluster = Cluster::new(&["a site:home"]);
    cluster.apply(&web(""));
    assert_eq!(
        cluster.plan(&web("site = 'home'")),
        ["Note SiteChanged /web"]
    );
    cluster.join("b", 9);
    assert_eq!(
        cluster.plan(&web("site = 'home'")),
        ["Warning SiteChanged /web"]
    );
    assert_eq!(
        cluster.plan(&web("ports.http.proxy_protocol = 'v2'")),
        ["Warning ProxyProtocolChanged /web"]
    );
    assert_eq!(
        cluster.plan(&web("").replace("80", "81")),
        ["Warning RouteRemoved /web :80", "Note HostPortOpens /web"]
    );
}
