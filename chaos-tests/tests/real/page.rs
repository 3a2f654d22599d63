//! The console: its security headers, and the browser and API tests in `node/serve/console/tests`.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::cluster::{Cluster, said};
use crate::turn::Turn;
use crate::{http, machine, namespace};

#[test]
fn the_console_and_the_api_pass_their_suite() {
    let has_browser = machine::has("chromium-headless-shell") || machine::has("chromium");
    if !has_browser || !machine::has("node") {
        let why = "needs Chromium and Node.js (Debian: chromium-headless-shell and nodejs)";
        return shoal_testkit::skip_missing_tool(why);
    }
    if !machine::target().join("tools/console.stamp").exists() {
        let why = "the console's test packages are not installed: run `.ci/tools console`";
        return shoal_testkit::skip_missing_tool(why);
    }
    // Chromium aborts its requests when a network interface changes, and other tests create interfaces. So it gets a
    // network namespace of its own, or else runs while no other cluster does.
    let turn = if namespace::enter() {
        Turn::take()
    } else {
        Turn::exclusive()
    };
    let ports = [6, 4].map(|nodes| machine::free_api_port(nodes).to_string());
    let output = Command::new("node")
        .arg("--test-reporter=spec")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/serve/console/tests/run.js"))
        .env("SHOAL_BIN", machine::shoal())
        .env("CARGO_TARGET_DIR", machine::target())
        .env("SHOAL_CONSOLE_PORTS", ports.join(","))
        .env("SHOAL_TASK_PORTS", turn.task_ports())
        .stdin(Stdio::null())
        .output()
        .expect("node can be run");
    assert!(output.status.success(), "{}", said(&output));
}

#[test]
fn pages_allow_nothing_but_what_the_node_serves() {
    let cluster = Cluster::start(1, 1);
    let module = "/console/lib/api.js";
    for path in ["/", "/page.js", "/page.css", module, "/runbooks"] {
        let answer = http::get(cluster.api(), path, "*/*").expect("a page is served");
        assert_eq!(answer.status, 200, "{path}");
        for header in [
            "content-security-policy: default-src 'none'; script-src 'self'; style-src 'self'",
            "x-content-type-options: nosniff",
            "referrer-policy: no-referrer",
        ] {
            assert!(answer.head.contains(header), "{path}: {}", answer.head);
        }
        let text = answer.text();
        for outside in ["http://", "https://", "innerHTML", "style=\"", "onclick"] {
            assert!(!text.contains(outside), "{path} has {outside}");
        }
        let refused = format!("POST {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        let refused = http::request(cluster.api(), refused.as_bytes()).expect("it answers");
        assert_eq!(refused.status, 405, "{path}");
    }
    cluster.end();
}
