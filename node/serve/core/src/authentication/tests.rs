//! Sends every route, with every method, through authentication and the role table, as every kind of caller.

mod decisions;

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::{HostPort, Incarnation, NodeId, Timestamp};
use shoal_auth::acls::Acls;
use shoal_auth::authorize::{Policy, Reach};
use shoal_auth::credentials::{Credentials, Realm};
use shoal_auth::limits::GUESSES;
use shoal_host::roles::NodeRoles;
use shoal_http::reply::ReplyBody;
use shoal_ledger::records::Transaction;
use shoal_master_shell::drive::tunnels::Tunnels;
use shoal_master_shell::status_cache::StatusCache;
use shoal_pki::founding::Founding;
use shoal_pki::records::NodeRecord;
use tokio::sync::mpsc;

use super::*;
use crate::access;
use crate::facts::Facts;
use crate::lease::Lease;
use crate::route::paths;

const PUBLIC: [&str; 17] = [
    "/shoal/snapshots",
    "/shoal/copies",
    "/shoal/downloads",
    "/shoal/v1/chaos/guard",
    "/shoal/v1/sso/code/start",
    "/shoal/v1/sso/code/finish",
    "/shoal/v1/sso/device/start",
    "/shoal/v1/sso/device/poll",
    "/shoal/v1/sso/exchange",
    "/shoal/v1/sso/options",
    "/",
    "/health",
    "/page.css",
    "/page.js",
    "/runbooks",
    "/shoal/v1/openapi.json",
    "/version",
];
/// The beginnings of the routes that a deployer may use, and a viewer may not.
const WORKLOADS: &str = "images/ /v2/apps /v2/groups /v2/pods /v2/tasks /v2/deployments /v2/queue /v1/scheduler/ \
                         tasks/task/ runs lanes/ jobs/job/ deployments/ rebalance trash/entry/ secrets/secret apply \
                         site/ site-overrides/ site-rollouts/ named-volumes/ volumes/ services groups/ plan-toml kv/ projects/";
/// `ops:hush`
const PASSWORD: &str = "Basic b3BzOmh1c2g=";

struct Node {
    api: Arc<Api>,
    data: tempfile::TempDir,
}

impl Node {
    /// A master of a TLS cluster.
    fn new(permissive: bool, acls: Option<&str>) -> Node {
        let data = tempfile::tempdir().unwrap();
        let (master, agent) = (true, true);
        let record = NodeRecord {
            roles: NodeRoles { master, agent }.bits(),
            ..NodeRecord::default()
        };
        let founding = Founding::new(permissive, clock::calendar()).unwrap();
        let trust = founding.write(data.path(), NodeId(1), record, String::new());
        let here = || HostPort::new("127.0.0.1", 1);
        let board = Arc::new(StatusCache::new(here(), Timestamp::default()));
        let policy = Policy {
            reach: Reach::Insecure,
            local_user: None,
            acls: acls.map(|text| Arc::new(Acls::parse(text).unwrap())),
        };
        let api = Api::new(board, policy, Facts::default(), Tunnels::new(here()));
        api.trust.set(trust.unwrap()).unwrap();
        let api = Arc::new(api);
        Node { api, data }
    }

    /// Adds a credentials file with [`PASSWORD`].
    fn require_passwords(&self) {
        let file = self.data.path().join("credentials");
        let known = r#"{"credentials": [{"principal": "ops", "secret": "hush"}]}"#;
        std::fs::write(&file, known).unwrap();
        let credentials = Credentials::read(&file, &Realm::ALL).unwrap();
        self.api.credentials.set(Arc::new(credentials)).unwrap();
    }

    fn change_bundle(&self, change: impl FnOnce(&mut shoal_pki::Bundle)) {
        let trust = self.api.trust.get().unwrap();
        let mut bundle = trust.current().bundle.clone();
        bundle.revision += 1;
        change(&mut bundle);
        trust.update(None, Some(bundle)).unwrap();
    }

    /// The header of a new token.
    fn token(&self, role: &str, prefix: Option<&str>) -> String {
        let token = Token::generate();
        let record = ApiTokenRecord {
            role: role.to_owned(),
            prefix: prefix.map(str::to_owned),
            ..ApiTokenRecord::admin(&token, "test", clock::calendar())
        };
        self.change_bundle(|bundle| bundle.api_tokens.push(record));
        format!("Bearer {}", token.api_text())
    }

    /// The checks that precede every handler.
    async fn admit(
        &self,
        door: Door,
        method: &str,
        path: &str,
        header: Option<&str>,
    ) -> Result<Caller, u16> {
        let mut request = Request::builder().method(method).uri(path);
        if let Some(header) = header {
            request = request.header(AUTHORIZATION, header);
        }
        let (request, routed) = (request.body(()).unwrap(), route(door, path).unwrap());
        let from = "127.0.0.1:1".parse().unwrap();
        let caller = caller(&self.api, door, Some(&routed), from, &request).await;
        let caller = caller.map_err(|reply| reply.status().as_u16())?;
        let (row, method) = (routed.route, request.method());
        access::check_token(&caller, row, method, path)
            .and_then(|()| access::check_acl(&self.api.policy, &caller, row, method))
            .map_err(|_| 403_u16)?;
        Ok(caller)
    }

    /// `METHOD PATH` of all requests that pass, apart from the public ones.
    async fn admitted(&self, header: Option<&str>) -> BTreeSet<String> {
        let mut admitted = BTreeSet::new();
        for (door, path) in paths() {
            let path = path.replace(['{', '}'], "");
            for method in route(door, &path).unwrap().route.methods {
                let passes = self.admit(door, method, &path, header).await.is_ok();
                let is_public = PUBLIC.contains(&path.as_str());
                assert!(passes || !is_public, "{method} {path}");
                if passes && !is_public {
                    admitted.insert(format!("{method} {path}"));
                }
            }
        }
        admitted
    }
}

/// The requests that start with none of these strings.
fn besides(requests: &BTreeSet<String>, starts: &[&str]) -> Vec<String> {
    let is_other = |request: &&String| !starts.iter().any(|start| request.starts_with(start));
    requests.iter().filter(is_other).cloned().collect()
}

#[tokio::test]
async fn only_public_routes_answer_without_a_valid_token() {
    let node = Node::new(false, None);
    let expired = node.token("admin", None);
    node.change_bundle(|bundle| bundle.api_tokens.last_mut().unwrap().expires = Some(now()));
    let foreign = format!("Bearer {}", Token::generate().api_text());
    let unknown_role = node.token("owner", None);
    assert_eq!(node.admitted(None).await, BTreeSet::new());
    for header in [&*expired, &foreign, &unknown_role, PASSWORD, "Bearer x"] {
        assert_eq!(
            node.admitted(Some(header)).await,
            BTreeSet::new(),
            "{header}"
        );
    }
    let executor = node
        .admitted(Some(&format!("Bearer {}", "A".repeat(43))))
        .await;
    assert_eq!(
        besides(&executor, &[]),
        ["POST /api/v1", "POST /api/v1/executor"]
    );
    let trust = node.api.trust.get().unwrap();
    let proof = KeyProof::create(trust.cluster_key().unwrap(), trust.key(), now());
    let proof = node.admitted(Some(&format!("Bearer {proof}"))).await;
    assert_eq!(besides(&proof, &[]), ["POST /shoal/v1/tokens/create"]);
}

#[tokio::test]
async fn a_delegation_opens_one_lane_on_one_node_while_its_token_is_valid() {
    const STREAM: &str = "/shoal/v1/lanes/lane/stream";
    let node = Node::new(false, None);
    let signed = |role, to, path| {
        let token = Token::parse_api(&node.token(role, None)["Bearer ".len()..]).unwrap();
        Delegation::header(&token, NodeId(to), path)
    };
    let status = async |path, header: &str| {
        let caller = node.admit(Door::Agent, "POST", path, Some(header)).await;
        caller.map(|caller| caller.grant.unwrap().role)
    };
    let valid = signed("deployer", 1, STREAM);
    assert_eq!(status(STREAM, &valid).await, Ok(TokenRole::Deployer));
    assert_eq!(
        status("/shoal/v1/lanes/other/stream", &valid).await,
        Err(401)
    );
    assert_eq!(status(STREAM, &signed("admin", 2, STREAM)).await, Err(401));
    assert_eq!(status(STREAM, &signed("viewer", 1, STREAM)).await, Err(403));
    let run = "/shoal/v1/lanes/lane/run";
    assert_eq!(status(run, &signed("admin", 1, run)).await, Err(401));
    let expired = signed("admin", 1, STREAM);
    node.change_bundle(|bundle| bundle.api_tokens.last_mut().unwrap().expires = Some(now()));
    assert_eq!(status(STREAM, &expired).await, Err(401));
    node.change_bundle(|bundle| bundle.api_tokens.clear());
    assert_eq!(status(STREAM, &valid).await, Err(401));
    // Last, because its many refusals throttle the caller.
    let valid = signed("deployer", 1, STREAM);
    let admitted = node.admitted(Some(&valid)).await;
    assert_eq!(besides(&admitted, &[]), [format!("POST {STREAM}")]);
}

#[tokio::test]
async fn each_role_reaches_only_its_routes() {
    // The ACLs do not apply to tokens.
    let node = Node::new(false, Some(r#"{"permissive": false}"#));
    let of = async |role, prefix| node.admitted(Some(&node.token(role, prefix))).await;
    let (metrics, viewer) = (of("metrics", None).await, of("viewer", None).await);
    let (deployer, admin) = (of("deployer", None).await, of("admin", None).await);
    let everything = Node::new(true, None);
    let everything = &everything
        .admitted(Some(&everything.token("admin", None)))
        .await;
    assert_eq!(
        besides(&(everything - &admin), &[]),
        ["POST /api/v1/executor"]
    );
    assert!(metrics.is_subset(&viewer) && viewer.is_subset(&deployer));

    let leader = [
        "GET /leader",
        "GET /ping",
        "GET /redirect",
        "GET /v2/leader",
        "GET /v1/scheduler/leader",
    ];
    let scraped = [
        "GET /metrics",
        "GET /monitor/statistics",
        "GET /system/stats.json",
    ];
    let rest = [
        "GET /shoal/v1/agents/agent/metrics",
        "GET /shoal/v1/leader",
        "GET /shoal/v1/session",
        "GET /shoal/v1/targets",
        "GET /shoal/v1/tokens/self",
        "POST /shoal/v1/sso/sign-out",
    ];
    assert_eq!(besides(&metrics, &[&leader[..], &scraped].concat()), rest);
    let queries = [
        "POST /api/v1",
        "POST /shoal/v1/plan",
        "POST /shoal/v1/plan-project",
        "POST /shoal/v1/sso/sign-out",
    ];
    assert_eq!(besides(&viewer, &["GET "]), queries);

    let added = &deployer - &viewer;
    assert!(added.contains("GET /shoal/v1/tasks/task/terminal"));
    let paths = added
        .iter()
        .map(|it| it.split_once(' ').unwrap().1.replace("/shoal/v1/", ""));
    let workloads: Vec<&str> = WORKLOADS.split(' ').collect();
    assert_eq!(besides(&paths.collect(), &workloads), ["/api/v1/scheduler"]);
    for group in ["backup", "audit", "cluster", "keyring", "tokens"] {
        let start = format!("GET /shoal/v1/{group}");
        let mut reads = deployer.iter().filter(|it| it.starts_with(&start));
        assert!(reads.all(|it| it.ends_with("/tokens/self")), "{group}");
    }
}

#[tokio::test]
async fn a_token_with_a_prefix_reaches_only_routes_that_filter_by_it() {
    let node = Node::new(false, None);
    let of = async |role, prefix| node.admitted(Some(&node.token(role, prefix))).await;
    let viewer = of("viewer", None).await;
    let scoped = of("deployer", Some("/shop")).await;
    assert_eq!(of("admin", Some("/shop")).await, scoped);
    assert!(
        of("viewer", Some("/shop"))
            .await
            .is_subset(&(&viewer & &scoped))
    );
    let paths = scoped
        .iter()
        .map(|it| it.split_once(' ').unwrap().1.replace("/shoal/v1/", ""));
    let filtered = "/v2/info /v2/plugins /scheduler/jobs lane tasks jobs deployments rollouts history/ definitions/ \
                    scaling traffic/ why/ usage events targets trash images named-volumes secrets teams hostnames tokens/self sso/sign-out \
                    project-operations resolve names networks published ingress traefik specs status plan site overview session kv";
    let filtered: Vec<&str> = WORKLOADS.split(' ').chain(filtered.split(' ')).collect();
    let rest = ["/leader", "/ping", "/redirect", "/v2/leader", "leader"];
    assert_eq!(besides(&paths.collect(), &filtered), rest);
}

#[tokio::test]
async fn security_routes_need_a_token_even_where_others_do_not() {
    let migrating = Node::new(true, None);
    let with_file = Node::new(false, None);
    with_file.require_passwords();
    for (node, header) in [(&migrating, None), (&with_file, Some(PASSWORD))] {
        let status =
            async |method, path| node.admit(Door::Node, method, path, header).await.map(drop);
        assert_eq!(status("POST", "/v2/apps").await, Ok(()));
        assert_eq!(status("POST", "/shoal/v1/tokens/create").await, Err(401));
        assert_eq!(status("GET", "/shoal/v1/secrets/db").await, Err(401));
    }
    let anonymous = with_file.admit(Door::Node, "GET", "/v2/apps", None).await;
    assert_eq!(anonymous, Err(401));
}

#[tokio::test(start_paused = true)]
async fn guessing_does_not_lock_out_the_valid_token() {
    let node = Node::new(false, None);
    let valid = node.token("viewer", None);
    let guess = format!("{}{}", &valid[..valid.len() - 32], "0".repeat(32));
    let status = async |header| {
        node.admit(Door::Node, "GET", "/v2/apps", Some(header))
            .await
            .map(drop)
    };
    for _ in 0..GUESSES {
        assert_eq!(status(&guess).await, Err(401));
    }
    assert_eq!(status(&guess).await, Err(429));
    assert_eq!(status(&valid).await, Ok(()));
}

#[test]
fn the_first_admin_token_is_valid_before_its_record_is_committed() {
    let node = Node::new(false, None);
    let trust = node.api.trust.get().unwrap();
    let id = trust.current().bundle.api_tokens[0].id.clone();
    let is_found_after = |write: &dyn Fn(&mut Transaction)| {
        let mut applied = AppliedRecords {
            incarnation: Incarnation(9),
            ..AppliedRecords::default()
        };
        let mut transaction = Transaction::new(&applied.records);
        write(&mut transaction);
        assert!(applied.records.apply(transaction));
        find_in(&applied, trust, &id).0.is_some()
    };
    assert!(is_found_after(&|_| {}));

    let other_cluster = Founding::new(false, clock::calendar()).unwrap();
    assert!(!is_found_after(&|it| it.append(&other_cluster.seed)));
    // Once the seed is committed, a missing token was revoked.
    let seed = trust.seed().unwrap().unwrap();
    assert!(!is_found_after(&|it| it.put(&seed.id, &CommittedSeed {})));
    trust.remove_seed().unwrap();
    assert!(!is_found_after(&|_| {}));
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_when_its_caller_loses_access() {
    type Change = fn(&mut shoal_pki::Bundle);
    let changes: [(bool, Change); 3] = [
        (true, |bundle| {
            bundle.api_tokens.last_mut().unwrap().expires = Some(0)
        }),
        (true, |bundle| bundle.api_tokens.clear()),
        (false, |bundle| bundle.authority.permissive = false),
    ];
    for (has_token, change) in changes {
        let node = Node::new(true, None);
        let header = has_token.then(|| node.token("viewer", None));
        let caller = node
            .admit(Door::Node, "GET", "/shoal/v1/events", header.as_deref())
            .await;
        let (source, stream) = mpsc::channel(1);
        let lease = Lease::of(&node.api, Door::Node, &caller.unwrap());
        let reply = lease.guard(Reply::new(ReplyBody::Stream(stream)));
        let ReplyBody::Stream(mut body) = reply.into_body() else {
            panic!("not a stream");
        };
        source.send("event".into()).await.unwrap();
        assert_eq!(body.recv().await, Some("event".into()));
        node.change_bundle(change);
        let ended = tokio::time::timeout(Duration::from_secs(1), body.recv()).await;
        assert_eq!((ended, source.is_closed()), (Ok(None), true));
    }
}
