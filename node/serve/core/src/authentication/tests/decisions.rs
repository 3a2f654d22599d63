//! Compares the decision for every route, listener, method and caller with `decisions.txt`.

use std::collections::BTreeMap;
use std::path::Path;

use http::Method;

use super::*;

const LEGEND: &str = "\
# The decisions of the route table. A change here changes who may do what: review it.
# A block has the accepted methods and the ACL check; then, for each group of methods, the realm of --credentials,
# the audit policy and the admitted callers; then the routes by metric label.
# Callers: - anonymous, e executor, p password that the ACLs allow nothing, and tokens: M metrics, V viewer,
# D deployer, A admin (in lower case with a prefix), C deployer that may inject faults.
";
const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
/// Routes that `paths` omits.
const UNLISTED: [&str; 4] = [
    "/console/app.js",
    "/scheduler/jobs",
    "/mesos.scheduler.Call",
    "/mesos.internal.Message",
];

type Callers = Vec<(char, Option<String>)>;

fn callers(node: &Node) -> Callers {
    let mut callers = vec![
        ('-', None),
        ('e', Some(format!("Bearer {}", "A".repeat(43)))),
        ('p', Some(PASSWORD.to_owned())),
    ];
    for (letter, role) in "mvda"
        .chars()
        .zip(["metrics", "viewer", "deployer", "admin"])
    {
        callers.push((letter, Some(node.token(role, Some("/shop")))));
        callers.push((letter.to_ascii_uppercase(), Some(node.token(role, None))));
    }
    callers.push(('C', Some(node.token("deployer", None))));
    node.change_bundle(|bundle| bundle.api_tokens.last_mut().unwrap().allow_chaos = true);
    callers
}

/// The decisions for one route, and its metric label.
async fn decide(
    node: &Node,
    callers: &Callers,
    door: Door,
    path: &str,
) -> Option<(String, &'static str)> {
    let row = route(door, path)?.route;
    let mut methods = BTreeMap::<String, Vec<&str>>::new();
    for name in METHODS {
        let method: Method = name.parse().unwrap();
        let audit = match [None, Some("a=b")].map(|query| row.is_audited(&method, query)) {
            [true, _] => " audited",
            [false, true] => " audited-with-query",
            [false, false] => "",
        };
        let realm = row.realm(&method).map(|realm| format!("{realm:?}"));
        let mut decision = format!("{}{audit} ", realm.as_deref().unwrap_or("Open"));
        for (letter, header) in callers {
            let admitted = node.admit(door, name, path, header.as_deref()).await;
            decision.extend(admitted.is_ok().then_some(letter));
        }
        methods.entry(decision).or_default().push(name);
    }
    let cors = if row.allows_cors() { " cors" } else { "" };
    let masters = if row.reports_masters() {
        " discovery"
    } else {
        ""
    };
    let methods = methods
        .iter()
        .map(|(decision, names)| format!("{}: {decision}", names.join(" ")));
    let methods = methods.collect::<Vec<_>>().join("; ");
    let text = format!("{} {:?}{cors}{masters}\n  {methods}\n", row.allow, row.acl);
    Some((text, row.label))
}

#[tokio::test]
async fn every_decision_is_as_recorded() {
    let node = Node::new(false, Some(r#"{"permissive": false}"#));
    node.require_passwords();
    let callers = callers(&node);
    let all = paths().map(|(_, path)| path.replace(['{', '}'], ""));
    let mut blocks = BTreeMap::<String, BTreeMap<&str, String>>::new();
    for path in all
        .chain(UNLISTED.map(String::from))
        .collect::<BTreeSet<_>>()
    {
        for (door, mark) in [(Door::Node, " "), (Door::Agent, " agent:")] {
            if let Some((decision, label)) = decide(&node, &callers, door, &path).await {
                let routes = blocks.entry(decision).or_default().entry(label);
                routes.or_default().extend([mark, &path]);
            }
        }
    }
    let mut text = LEGEND.to_owned();
    for (decision, labels) in blocks {
        text += &decision;
        text.extend(
            labels
                .iter()
                .map(|(label, routes)| format!("    {label}:{routes}\n")),
        );
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/route/decisions.txt");
    if std::env::var_os("SHOAL_WRITE_DECISIONS").is_some() {
        std::fs::write(&file, &text).unwrap();
    }
    assert!(
        std::fs::read_to_string(&file).unwrap() == text,
        "a decision changed: run `SHOAL_WRITE_DECISIONS=1 cargo test -p shoal-serve-core decision` and review the diff"
    );
}

#[tokio::test]
async fn an_operator_is_a_viewer_that_restarts_scales_and_rolls_back() {
    let node = Node::new(false, None);
    let expected = [
        "projects/project/restart",
        "projects/project/resume",
        "projects/project/rollback",
        "projects/project/suspend",
        "services/service/restart",
        "services/service/rollback",
        "services/service/scale",
        "site-rollouts/name/rollback",
        "site/services/service/restart",
        "site/services/service/resume",
        "site/services/service/rollback",
        "site/services/service/suspend",
    ];
    let expected = BTreeSet::from(expected.map(|it| format!("POST /shoal/v1/{it}")));
    for prefix in [None, Some("/shop")] {
        let viewer = node.admitted(Some(&node.token("viewer", prefix))).await;
        let operator = node.admitted(Some(&node.token("operator", prefix))).await;
        assert_eq!(operator, &viewer | &expected);
    }
}
