//! Published ports, the ingress and its routes.

use std::sync::Arc;

use shoal_controllers::certificates::{EncryptedKey, HostRecord, Issued, Validity};
use shoal_pki::certificate::to_seconds;
use shoal_proxy::protocol::Failure;
use shoal_proxy::setup::Settings;
use shoal_v1::status::Severity::{Error, Warning};

use super::Case;
use crate::tests::harness::{NOW, ingress};
use crate::tests::{node, service};

fn failure(port: u32) -> Failure {
    Failure {
        service: "/web".to_owned(),
        port,
        error: "it failed".to_owned(),
        ..Failure::default()
    }
}

/// Enables the ingress, and routes `a.test` to `/web`.
fn route(case: &mut Case, keys: &str) {
    case.put("", &ingress("a"));
    case.apply(&service(
        "web",
        &format!("ports.http = {{ hostnames = ['a.test'], {keys} }}"),
    ));
}

pub(super) fn port_taken(case: &mut Case) {
    case.apply(&service("web", "ports.http.publish = 80"));
    case.observe(|it| it.agents.failures = [(node("a"), [failure(81)].into())].into());
    case.is_quiet();
    case.observe(|it| it.agents.failures = [(node("a"), [failure(80)].into())].into());
    case.fires(Error, &["service /web"]);
}

pub(super) fn service_unreachable(case: &mut Case) {
    case.add("b");
    case.apply(&service(
        "web",
        "ports.http.publish = 80\nconstraints = ['hostname == a']",
    ));
    let report = |case: &mut Case, is_unused| {
        let all = Arc::new(vec![Failure {
            is_unused,
            ..failure(80)
        }]);
        case.observe(move |it| it.agents.broken_paths = [(node("b"), Arc::clone(&all))].into());
    };
    case.is_quiet();
    report(case, true);
    case.fires(Warning, &["service /web"]);
    report(case, false);
    case.fires(Error, &["service /web"]);
    case.kill("b");
    case.is_quiet();
}

pub(super) fn ingress_certificate_failing(case: &mut Case) {
    route(case, "tls = true");
    case.is_quiet();
    let mut record = HostRecord::default();
    record.error = Some("the order was refused".to_owned());
    case.put("a.test", &record);
    case.fires(Error, &["service /web"]);
    case.put("a.test", &HostRecord::default());
    case.is_quiet();
}

pub(super) fn ingress_certificate_expiring(case: &mut Case) {
    let issue = |case: &mut Case, days_left: i64| {
        let end = to_seconds(NOW) + days_left * 86_400;
        let (start, ciphertext) = (end - 90 * 86_400, case.key.seal("ingress a.test", b"key"));
        let (key, mut record) = (EncryptedKey { ciphertext }, HostRecord::default());
        record.issued = Some(Issued::new(
            String::new(),
            key,
            Validity { start, end },
            None,
        ));
        case.put("a.test", &record);
    };
    route(case, "tls = true");
    issue(case, 16);
    case.is_quiet();
    issue(case, 14);
    case.fires(Warning, &["service /web"]);
    issue(case, -1);
    case.fires(Error, &["service /web"]);
}

pub(super) fn ingress_without_agents(case: &mut Case) {
    case.put("", &ingress("a"));
    case.is_quiet();
    case.put("", &ingress("b"));
    case.fires(Error, &[]);
    case.add("b");
    case.is_quiet();
}

pub(super) fn route_auth_unavailable(case: &mut Case) {
    case.apply(&service("auth", "ports.http = {}"));
    route(case, "http.forward_auth = '/auth'");
    case.is_quiet();
    case.crash("auth");
    case.fires(Error, &["service /web"]);
    case.first_reports.clear();
    case.run(60);
    case.is_quiet();
}

pub(super) fn route_closed(case: &mut Case) {
    let lender = |value: &str| {
        service(
            "auth",
            &format!("labels.'shoal.middleware.lan' = '{value}'"),
        )
    };
    case.apply(&lender("1"));
    route(case, "http.middlewares.'/auth'.lan = '1'");
    case.is_quiet();
    case.apply(&lender("2"));
    case.fires(Error, &["service /web"]);
    route(case, "http.middlewares.'/auth'.lan = '2'");
    case.is_quiet();
    route(case, "http.closed = 'a label is unknown'");
    case.fires(Error, &["service /web"]);
}

pub(super) fn route_client_unknown(case: &mut Case) {
    route(case, "http.allow = ['::1']");
    case.is_quiet();
    let refusal = Failure {
        service: shoal_proxy::ingress::SERVICE.to_owned(),
        cause: shoal_proxy::protocol::Cause::UnknownClient.into(),
        ..failure(0)
    };
    case.observe(move |it| it.agents.failures = [(node("a"), [refusal.clone()].into())].into());
    case.fires(Error, &[]);
}

pub(super) fn route_unsupported(case: &mut Case) {
    route(case, "http.allow = ['::1']");
    case.is_quiet();
    case.put("", &Settings::default());
    case.fires(Error, &["service /web"]);
}

pub(super) fn route_bypassed(case: &mut Case) {
    let admin = "ports.admin = { container = 80, hostnames = ['a.test'], http.allow = ['::1'] }";
    let web = |container: u16| {
        let other = format!("ports.other = {{ container = {container}, host = 0 }}");
        service("web", &format!("private_network = 'n'\n{admin}\n{other}"))
    };
    case.apply(&web(81));
    case.is_quiet();
    case.apply(&web(80));
    case.fires(Warning, &["service /web"]);
}
