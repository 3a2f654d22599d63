//! Traefik's labels: the warnings about those that restrict access, and their translation.

use shoal_document::warning::Code;

use super::read;

const PASSWORD: &str = "traefik.http.middlewares.staff.basicauth.users=ann:HASH";

/// The warnings about service `a`, whose only route has the options `http`.
fn warnings(keys: &str, http: &str) -> String {
    let route = format!("web: {{container: 80, hostnames: [a.test], http: {{{http}}}}}");
    let outcome = read(&format!("x-shoal: {{ports: {{{route}}}}}\n  {keys}"), &[]);
    assert_eq!(outcome.errors, "");
    let lines = outcome.warnings.lines();
    Vec::from_iter(lines.filter(|it| it.contains("services.a."))).join("\n")
}

#[test]
fn each_protection_is_reported_until_the_route_has_it() {
    let keys = ["basic_auth", "allow", "forward_auth"];
    for (label, position) in [
        (PASSWORD, 0),
        (
            "Traefik.HTTP.Middlewares.Staff.DigestAuth.usersFile=/HASH",
            0,
        ),
        ("traefik.frontend.auth.basic=ann:HASH", 0),
        ("traefik.admin.frontend.auth.basic.users=ann:HASH", 0),
        (
            "traefik.http.middlewares.lan.ipwhitelist.sourcerange=::1",
            1,
        ),
        (
            "traefik.http.middlewares.lan.ipAllowList.sourceRange=::1",
            1,
        ),
        ("traefik.frontend.whiteList.sourceRange=::1", 1),
        ("traefik.frontend.whitelistSourceRange=::1", 1),
        ("traefik.http.middlewares.sso.forwardauth.address=x", 2),
        ("traefik.frontend.auth.forward.address=x", 2),
    ] {
        let ((name, value), key) = (label.split_once('=').unwrap(), keys[position]);
        for labels in [
            format!("labels: ['{label}']"),
            format!("deploy: {{labels: {{{name}: '{value}'}}}}"),
        ] {
            let found = warnings(&labels, &format!("{}: x", keys[(position + 1) % 3]));
            let fix = format!("; set `{key}` in `x-shoal.ports.web.http`");
            assert!(found.ends_with(&fix) && !found.contains("HASH"), "{found}");
            assert_eq!(warnings(&labels, &format!("{key}: x")), "", "{labels}");
        }
    }
    assert!(!Code::LabelsUnenforced.fails_strict());
}

#[test]
fn references_are_followed_through_chains_and_other_services() {
    let with = |used: &str, http| {
        let shared = "traefik.http.middlewares.zip.compress=true, 'traefik.http.middlewares.all.chain.middlewares=zip,all,staff'";
        let own = format!("labels: ['traefik.http.routers.a.middlewares={used}']");
        let other = format!("b: {{image: i, labels: ['{PASSWORD}', {shared}]}}");
        warnings(&format!("{own}\n {other}"), http)
    };
    assert_eq!(with("zip", ""), "");
    assert!(with("zip, all@docker", "allow: x").contains("labels for a password protect nothing"));
    assert!(
        with("zip@file", "").ends_with("`allow` or `forward_auth` in `x-shoal.ports.web.http`")
    );
    assert_eq!(with("sso@file", "forward_auth: x"), "");
    let both = with("staff,sso@file", "");
    assert_eq!(both.lines().count(), 1);
    assert!(both.contains("a password and the middleware `sso@file`"));
}

#[test]
fn a_service_without_routes_or_with_an_open_one_is_warned() {
    let ports = "x-shoal: {ports: {a: {hostnames: [a.test], http: {basic_auth: x}}, b: {hostnames: [b.test]}}}";
    for (keys, port) in [("", "http"), (ports, "b")] {
        let found = read(&format!("labels: ['{PASSWORD}']\n  {keys}"), &[]).warnings;
        let fix = format!("set `basic_auth` in `x-shoal.ports.{port}.http`");
        assert!(found.contains(&fix), "{found}");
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
    let keys = format!(
        "deploy: {{labels: {}}}\n{others}",
        serde_json::json!(labels)
    );
    super::read_in(&context, &keys, &[])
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
    assert_eq!(
        admin["hostnames"],
        serde_json::json!(["a.test/$", "a.test/admin*"])
    );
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
