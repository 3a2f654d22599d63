//! The ways around a protected route.

use super::connections::with_ingress;
use super::*;

fn web(ports: &str) -> String {
    let admin =
        "ports.admin = { container = 80, hostnames = ['a.test/admin'], http.allow = ['::1'] }";
    format!("[service.web]\ncommand = 'x'\nprivate_network = 'n'\n{admin}\n{ports}\n")
}

#[test]
fn a_second_way_into_a_protected_socket_is_refused_once() {
    let (mut cluster, bypassed) = (Cluster::new(&["a"]), ["Warning ProtectionBypassed /web"]);
    let refused = ["Refusal ProtectionBypassed /web"];
    assert!(cluster.plan(&web("")).is_empty());
    assert_eq!(
        cluster.plan(
            &web("")
                .replace("private_network = 'n'", "")
                .replace("container = 80,", "")
        ),
        bypassed
    );
    assert!(
        cluster
            .plan(&web("ports.other = { container = 81, host = 0 }"))
            .is_empty()
    );
    assert!(
        cluster
            .plan(&web(
                "ports.open = { container = 80, hostnames = ['a.test', 'b.test/shop'] }"
            ))
            .is_empty()
    );
    assert_eq!(
        cluster.plan(&web(
            "ports.open = { container = 80, hostnames = ['b.test'] }"
        )),
        refused
    );
    let direct = web("ports.other = { container = 80, host = 0 }");
    assert_eq!(cluster.plan(&direct), refused);
    let mut accepted = file(&direct);
    accepted.consents = crate::Consents::named(["protection_bypassed:/web".to_owned()]);
    assert_eq!(cluster.of(&accepted), bypassed);
    assert!(
        cluster.findings(&file(&direct))[0]
            .message
            .contains("`other`")
    );
    cluster.apply(&direct);
    assert!(cluster.plan(&(direct + "env.A = '1'")).is_empty());
    assert_eq!(cluster.standing("/web"), bypassed);
}

#[test]
fn a_published_port_beside_a_closed_route_is_a_bypass() {
    let mut cluster = Cluster::new(&["a"]);
    let mut is_bypassed = |port: &str| {
        let closed = "ports.admin = { container = 1, hostnames = ['a.test'], http.closed = 'why' }";
        let text = format!("[service.web]\ncommand = 'x'\nprivate_network = 'n'\n{closed}\n{port}");
        let found = cluster.plan(&text);
        found
            .iter()
            .any(|it| it == "Refusal ProtectionBypassed /web")
    };
    assert!(is_bypassed(
        "ports.other = { container = 80, publish = 8080 }"
    ));
    assert!(!is_bypassed("ports.other = { container = 80 }"));
}

#[test]
fn a_protected_path_can_fall_to_another_service_or_to_a_trusted_proxy() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.apply(&(web("") + "[service.shop]\ncommand = 'x'\nports.http.hostnames = ['a.test']"));
    assert_eq!(
        cluster.of(&removal(&["/web"])),
        ["Refusal RouteUnprotected /web a.test/admin/"]
    );
    assert_eq!(
        cluster.plan(&web("").replace(", http.allow = ['::1']", "")),
        ["Refusal RouteUnprotected /web"]
    );
    assert_eq!(
        cluster.of(&with_ingress(ingress("a"))),
        ["Note HostPortOpens a.test", "Note HostPortOpens"]
    );
    cluster.put("", &ingress("a"));
    let mut trusting = ingress("a");
    trusting
        .setup
        .config
        .trusted_proxies
        .push("0.0.0.0/0".to_owned());
    assert_eq!(
        cluster.of(&with_ingress(trusting)),
        ["Warning RouteUnprotected a.test/admin"]
    );
}

#[test]
fn joining_only_the_internal_networks_of_another_project_is_refused() {
    let member = |project: &str, networks: &str| {
        format!(
            "[service.'{project}/web']\ncommand = 'x'\nproject = '{project}'\nprivate_network = {networks}"
        )
    };
    let (mut cluster, internal) = (Cluster::new(&["a"]), "{ name = 'a/back', internal = true }");
    cluster.apply(&member("a", internal));
    assert_eq!(
        cluster.plan(&member("b", "'a/back'")),
        ["Refusal NetworkNotInternal /b/web"]
    );
    for (project, networks) in [
        ("b", "['a/back', 'default']"),
        ("b", internal),
        ("a", "'a/back'"),
    ] {
        assert!(
            cluster.plan(&member(project, networks)).is_empty(),
            "{networks}"
        );
    }
}
