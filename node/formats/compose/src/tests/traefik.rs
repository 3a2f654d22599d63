//! Traefik's labels that restrict access.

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
