//! Traefik's labels: the protection of native routes, and the translation of routers.

use serde_json::{Value, json};

use super::{read, read_in};

const PASSWORD: &str = "traefik.http.middlewares.staff.basicauth.users=ann:{SHA}HASH";

/// The options of the only route of service `a`, for which the file has written `http`.
fn options(keys: &str, http: &str) -> Value {
    let route = format!("web: {{container: 80, hostnames: [a.test], http: {{{http}}}}}");
    let outcome = read(&format!("x-shoal: {{ports: {{{route}}}}}\n  {keys}"), &[]);
    assert_eq!(outcome.errors, "");
    assert!(!outcome.warnings.contains("HASH"));
    outcome.native["shop/a"]["ports"]["web"]["http"].clone()
}

#[test]
fn labels_protect_a_native_route_unless_it_has_its_own_key() {
    let password = json!({ "basic_auth": "shop/traefik-staff", "keep_authorization": true });
    let auth = json!({ "service": "shop/b", "port": "traefik-80", "path": "/", "headers": [] });
    for (label, key, expected) in [
        (PASSWORD, "forward_auth", password),
        (
            "Traefik.HTTP.middlewares.lan.ipAllowList.sourceRange=::1",
            "allow",
            json!({ "allow": ["::1"] }),
        ),
        (
            "traefik.http.middlewares.sso.forwardauth.address=http://b",
            "basic_auth",
            json!({ "forward_auth": auth }),
        ),
    ] {
        let keys = format!("labels: ['{label}', traefik.enable=false]\n b: {{image: i}}");
        assert_eq!(options(&keys, ""), expected);
        assert_eq!(options(&keys, &format!("{key}: x")), json!({ key: "x" }));
    }
}

#[test]
fn a_protection_that_cannot_be_translated_closes_a_native_route() {
    for label in [
        "traefik.http.middlewares.staff.digestauth.usersFile=/HASH",
        "traefik.http.middlewares.staff.plugin.a.b=c",
        "traefik.http.routers.a.middlewares=sso@file",
        "traefik.http.routers.a.rule=ClientIP(`::1`)",
        "traefik.frontend.auth.basic=ann:HASH",
        "traefik.admin.frontend.auth.basic.users=ann:HASH",
        "traefik.frontend.whiteList.sourceRange=::1",
    ] {
        let http = options(&format!("deploy: {{labels: ['{label}']}}"), "");
        let (name, _) = label.split_once('=').unwrap();
        assert!(http["closed"].as_str().unwrap().contains(name), "{http}");
    }
}

#[test]
fn references_are_followed_through_chains_and_other_services() {
    let with = |used: &str| {
        let shared = "traefik.http.middlewares.zip.compress=true, 'traefik.http.middlewares.all.chain.middlewares=zip,all,staff', 'traefik.http.middlewares.sso.forwardauth.address=http://b'";
        let own = format!("labels: ['traefik.http.routers.a.middlewares={used}']");
        let other = format!("b: {{image: i, labels: ['{PASSWORD}', {shared}]}}");
        options(&format!("{own}\n {other}"), "sticky: true")
    };
    assert_eq!(with("zip"), json!({ "sticky": true }));
    assert_eq!(with("zip, all@docker")["basic_auth"], "shop/traefik-staff");
    assert!(with("staff,sso")["closed"].is_string());
    assert!(with("staff,sso@file")["closed"].is_string());
}

#[test]
fn only_an_unchanged_service_with_a_port_on_its_host_stays_open() {
    let route = "x-shoal: {ports: {web: {container: 80, hostnames: [a.test]}}}";
    for (ports, is_kept, is_open) in [
        ("'81:80'", true, true),
        ("'81:80'", false, false),
        ("", true, false),
    ] {
        let context = crate::Context {
            keeps_all_exposure: is_kept,
            ..crate::Context::default()
        };
        let keys = format!("labels: ['{PASSWORD}']\n  ports: [{ports}]\n  {route}");
        let outcome = read_in(&context, &keys, &[]);
        let http = &outcome.native["shop/a"]["ports"]["web"]["http"];
        assert_eq!(http["basic_auth"].is_null(), is_open);
        assert_eq!(outcome.warnings.contains("protects nothing"), is_open);
    }
}

/// Translates the labels of service `a`, without `traefik.http.`. The project `sso` defines the middleware `lan`.
fn translated(labels: &[&str], others: &str) -> super::Outcome {
    let lan = r#"[{"keys":{"allow":["::1"]}}]"#.to_owned();
    let traefik = crate::TraefikContext {
        middlewares: [("lan".to_owned(), [("/sso/proxy".to_owned(), lan)].into())].into(),
        image_ports: [("/shop/a".to_owned(), [(String::new(), 80)].into())].into(),
    };
    let context = crate::Context {
        traefik: Some(traefik),
        ..crate::Context::default()
    };
    let labels = Vec::from_iter(labels.iter().map(|it| format!("traefik.http.{it}")));
    let keys = format!("deploy: {{labels: {}}}\n{others}", json!(labels));
    read_in(&context, &keys, &[])
}

const ROOT: &str = "routers.web.rule=Host(`a.test`)";

#[test]
fn routers_become_ports_and_hashes_become_secrets() {
    let outcome = translated(
        &[
            "routers.web.rule=Host(`A.test`, `b.test`)",
            "routers.web.tls.certResolver=le",
            "routers.web.middlewares=lan@docker,sso",
            "routers.admin.rule=Host(`a.test`) && (PathPrefix(`/admin`) || Path(`/`))",
            "routers.admin.entrypoints=websecure",
            "routers.admin.middlewares=all",
            "routers.hidden.rule=Host(`a.test`) && PathPrefix(`/x`)",
            "routers.hidden.priority=1",
            "routers.hidden.tls=true",
            "routers.plain.rule=Host(`a.test`)",
            "routers.plain.middlewares=https",
            "middlewares.https.redirectscheme.scheme=https",
            "middlewares.all.chain.middlewares=staff,strip",
            "middlewares.staff.basicauth.users=ann:$$apr1$$a$$HASH,bob:$$$$2y$$$$HASH",
            "middlewares.strip.stripprefix.prefixes=/admin",
            "middlewares.sso.forwardauth.address=http://proxy:4180?a=b",
        ],
        " b: {image: i, container_name: proxy}",
    );
    assert_eq!((&*outcome.errors, &*outcome.warnings), ("", ""));
    let ports = &outcome.native["shop/a"]["ports"];
    assert_eq!(ports.as_object().unwrap().len(), 2, "{ports}");
    let (web, admin) = (&ports["traefik-web"], &ports["traefik-admin"]);
    super::assert_has(web, "container: 80, hostnames: [a.test, b.test], tls: true");
    let auth = "forward_auth: {service: shop/b, port: traefik-4180, path: '/?a=b', headers: []}";
    super::assert_has(
        &web["http"],
        &format!("allow: ['::1'], priority: 24, {auth}"),
    );
    assert!(web["http"]["middlewares"]["/sso/proxy"]["lan"].is_string());
    super::assert_has(
        &outcome.native["shop/b"]["ports"],
        "traefik-4180: {container: 4180}",
    );
    assert_eq!(admin["hostnames"], json!(["a.test/$", "a.test/admin*"]));
    super::assert_has(
        &admin["http"],
        "basic_auth: shop/traefik-staff, after_auth: [{strip_prefixes: [/admin]}]",
    );
    assert!(!outcome.native.to_string().contains("HASH"));
    let secrets = outcome.translation.unwrap().secrets;
    assert_eq!(
        secrets["shop/traefik-staff"],
        b"ann:$apr1$a$HASH\nbob:$2y$HASH\n"
    );
}

#[test]
fn what_cannot_be_translated_closes_the_host_and_is_named() {
    let rule = "routers.x.rule=Host(`a.test`) && PathPrefix(`/x`)";
    let uses = "routers.x.middlewares=m";
    for labels in [
        &["routers.x.rule=Host(`a.test`) && !PathPrefix(`/x`)"][..],
        &["routers.x.rule=Host(`a.test`) && ClientIP(`::1`)"],
        &["routers.x.rule=Host(`a.test`) && Path(`/{id}`)"],
        &["routers.x.rule=Host(`a.test`)", "routers.x.middlewares=lan"],
        &["routers.x.middlewares=m", rule],
        &["routers.x.middlewares=lan@file", rule],
        &["routers.x.entrypoints=internal", rule],
        &["routers.x.tls.options=clients", rule],
        &["routers.x.service=api@internal", rule],
        &["router.x.middlewares=lan", rule],
        &["services.s.loadbalancer.server.scheme=https"],
        &["middlewares.m.digestauth.users=a:b:HASH", rule, uses],
        &["middlewares.m.basicauth.users=a:HASH", rule, uses],
        &["middlewares.m.plugin.a.b=c", rule, uses],
        &["middlewares.m.forwardauth.address=http://other", rule, uses],
        &[
            "middlewares.m.ipallowlist.ipstrategy.depth=1",
            "middlewares.m.ipallowlist.sourcerange=::1",
            rule,
            uses,
        ],
        &[
            "routers.x.middlewares=m",
            "middlewares.m.chain.middlewares=m",
            rule,
        ],
    ] {
        let outcome = translated(&[labels, &[ROOT]].concat(), "");
        let ports = Vec::from_iter(
            outcome.native["shop/a"]["ports"]
                .as_object()
                .unwrap()
                .values(),
        );
        assert_eq!(
            (ports.len(), &ports[0]["hostnames"][0]),
            (1, &"a.test".into()),
            "{labels:?}"
        );
        let why = ports[0]["http"]["closed"].as_str().unwrap();
        let label = labels[0].split('=').next().unwrap();
        assert!(why.contains(label) || why.contains("router `x`"), "{why}");
        assert!(!outcome.native.to_string().contains("HASH"));
    }
}

#[test]
fn a_router_without_a_list_of_host_names_is_refused() {
    for label in [
        "routers.x.rule=PathPrefix(`/admin`)",
        "routers.x.rule=Host(`a.test`) || HostRegexp(`.+`)",
        "routers.x.rule=Host(`*.a.test`)",
        "routers.x.rule=!Host(`a.test`)",
        "routers.x.rule=Host('a.test')",
        "routers.x.middlewares=lan",
    ] {
        assert!(
            translated(&[label, ROOT], "").errors.contains("routers.x."),
            "{label}"
        );
    }
    let own = " t: {image: traefik, command: ['--entryPoints.web.http.middlewares=lan@docker']}";
    assert!(translated(&[ROOT], own).errors.contains("entry points"));
    let enabled = " b: {image: i, labels: [traefik.enable=true]}";
    assert!(translated(&[ROOT], enabled).native["shop/a"]["ports"].is_null());
}
