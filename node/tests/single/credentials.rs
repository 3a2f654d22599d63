//! HTTP authentication: which routes need credentials, and which credentials are accepted.

use serde_json::json;

use super::process::{Node, Place, ask, bare, run};

const FILE: &str = r#"{"credentials": [{"principal": "ops", "secret": "hush"}]}"#;
/// `ops:hush`, and `ops:no`.
const RIGHT: &str = "Authorization: Basic b3BzOmh1c2g=\r\n";
const WRONG: &str = "Authorization: Basic b3BzOm5v\r\n";

fn started(more: &str) -> (Place, Node) {
    let place = Place::new("guarded", "");
    let file = place.file().with_file_name("credentials");
    std::fs::write(&file, FILE).expect("a file");
    let known = format!("credentials = \"{}\"\n", file.display());
    place.write(&format!("{}{known}{more}", place.standard("guarded")));
    let node = place.start().started();
    (place, node)
}

/// The status line and the head of an answer.
fn head(place: &Place, request: &str, headers: &str, body: &str) -> String {
    let request = format!(
        "{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let answer = ask(&place.http(), &request);
    answer
        .split("\r\n\r\n")
        .next()
        .unwrap_or_default()
        .to_owned()
}

#[test]
fn callers_prove_who_they_are() {
    let (place, mut node) = started("");
    let look = |headers| head(&place, "GET /shoal/v1/members", headers, "");
    assert!(look(RIGHT).starts_with("HTTP/1.1 200"));
    for headers in ["", WRONG] {
        let refused = look(headers);
        assert!(refused.starts_with("HTTP/1.1 401"), "{refused}");
        let challenge = "www-authenticate: Basic realm=\"mesos-master-readonly\"";
        assert!(refused.contains(challenge), "{refused}");
    }
    let health = head(&place, "GET /health", "", "");
    assert!(health.starts_with("HTTP/1.1 200"), "{health}");
    let framework = head(&place, "POST /api/v1/scheduler", "", "{}");
    let challenge = "realm=\"mesos-master-scheduler\"";
    assert!(framework.contains(challenge), "{framework}");

    // The command line reads its credential from a file.
    let own = place.file().with_file_name("credential");
    let content = json!({ "principal": "ops", "secret": "hush" }).to_string();
    std::fs::write(&own, content).expect("a file");
    let members = |credential: Option<&str>| {
        let mut command = bare(&["members", "--addr", &place.http()]);
        command.envs(credential.map(|file| ("SHOAL_CREDENTIAL", file)));
        run(&mut command)
    };
    let (code, out, _) = members(own.to_str());
    assert!(code == Some(0) && out.contains("guarded"), "{out}");
    let (code, out, err) = members(None);
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(err.contains("--credential"), "{err}");
    node.end();
    assert!(!node.seen.iter().any(|line| line.contains("hush")));
}

#[test]
fn looking_can_be_left_to_everybody() {
    let (place, mut node) = started("authenticate = [\"frameworks\", \"readwrite\"]\n");
    let look = head(&place, "GET /shoal/v1/members", "", "");
    assert!(look.starts_with("HTTP/1.1 200"), "{look}");
    let change = head(&place, "POST /shoal/v1/members/leave", "", "");
    assert!(change.starts_with("HTTP/1.1 401"), "{change}");
    node.end();
}

#[test]
fn executors_need_their_token_where_all_must_have_one() {
    let (place, mut node) = started(
        "authenticate = [\"executors\", \"readwrite\"]\nroles = [\"master\", \"agent\"]\n\
         bootstrap_expect = 1\nresources = \"cpus:1;mem:64\"\n",
    );
    node.until(&["the session with a master is open"]);
    let body = r#"{"type":"HEARTBEAT","framework_id":{"value":"f"},"executor_id":{"value":"e"}}"#;
    let say = |path: &str, token: &str, body: &str| {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{token}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        ask(&format!("{}:5051", place.ip), &request)
    };
    let refused = say("/api/v1/executor", "", body);
    assert!(refused.starts_with("HTTP/1.1 401"), "{refused}");
    let challenge = "www-authenticate: Bearer realm=\"mesos-agent-executor\"";
    assert!(refused.contains(challenge), "{refused}");
    let token = "Authorization: Bearer x\r\n";
    let unnamed = say("/api/v1/executor", token, body);
    assert!(unnamed.starts_with("HTTP/1.1 202"), "{unnamed}");
    let message = body.replace("HEARTBEAT\"", r#"MESSAGE","message":{"data":""}"#);
    let unknown = say("/api/v1/executor", token, &message);
    assert!(unknown.starts_with("HTTP/1.1 400"), "{unknown}");
    // A fake token does not bypass authentication.
    let part = r#"{"container_id":{"value":"a","parent":{"value":"b"}}}"#;
    let kill = format!(r#"{{"type":"KILL_CONTAINER","kill_container":{part}}}"#);
    for call in [r#"{"type":"GET_STATE"}"#, &kill] {
        let refused = say("/api/v1", token, call);
        assert!(refused.starts_with("HTTP/1.1 401"), "{call}: {refused}");
    }
    node.end();
}

#[test]
fn a_broken_file_lets_no_node_start() {
    let place = Place::new("guarded", "");
    let file = place.file().with_file_name("credentials");
    std::fs::write(&file, r#"{"credentials": []}"#).expect("a file");
    let known = format!("credentials = \"{}\"\n", file.display());
    place.write(&format!("{}{known}", place.standard("guarded")));
    let (code, _, err) = run(&mut place.shoal(&["node"]));
    assert_eq!(code, Some(2), "{err}");
    assert!(err.contains("has 0 credentials"), "{err}");
}
