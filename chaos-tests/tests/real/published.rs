//! Published ports: a rolling update under continuous requests drops none.

use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::cluster::Cluster;
use crate::wait::{check, seconds, until};
use crate::{http, machine};

/// Ends the clients even if the test panics.
struct Done<'a>(&'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_rolling_update_drops_no_request() {
    if !shoal_testkit::require_tool("python3") {
        return;
    }
    let cluster = Cluster::start(1, 2);
    let port = machine::free_api_port(3);
    let [ingress, https] = [(); 2].map(|()| machine::free_api_port(3).to_string());
    cluster.run(&[
        "ingress",
        "enable",
        "--http-port",
        &ingress,
        "--https-port",
        &https,
    ]);
    let deploy = |version: &str| {
        let definition = format!(
            r#"[service.web]
            command = "printf {version} > index.html; exec python3 -m http.server $PORT_HTTP"
            instances = 2
            ports.http = {{ publish = {port}, hostnames = ["127.0.0.3"] }}
            health = {{ http = "/", interval = "1s", grace = "60s" }}
            update = {{ watch = "1s" }}"#
        );
        let file = cluster.scratch("web.toml");
        fs::write(&file, definition).expect("a file can be written");
        cluster.run(&["apply", "--wait", &file.display().to_string()]);
    };
    // The master's address, which the first agent also uses, and the second agent's.
    let addresses = [1, 3].map(|last| format!("127.0.0.{last}:{port}"));
    let addresses = [&addresses[..], &[format!("127.0.0.3:{ingress}")]].concat();
    let get = |address: &String| http::get(address, "/", "*/*").map(|answer| answer.text());
    deploy("old");
    for address in &addresses {
        until("the port is published", seconds(30), || {
            let body = get(address)?;
            check(body == "old", || body.clone())
        });
    }
    let (answers, is_done) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    thread::scope(|scope| {
        let _done = Done(&is_done);
        for address in &addresses {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    let answer = get(address);
                    answers.lock().unwrap().push(answer);
                }
            });
        }
        deploy("new");
        until("the old instances have stopped", seconds(30), || {
            let tasks = &http::json(cluster.api(), "/v2/apps/web/tasks")?["tasks"];
            check(tasks.as_array().map(Vec::len) == Some(2), || {
                tasks.to_string()
            })
        });
    });
    let mut answers = answers.into_inner().unwrap();
    assert_eq!(answers.last(), Some(&Ok("new".to_owned())));
    answers.sort();
    answers.dedup();
    assert_eq!(answers, ["new", "old"].map(|body| Ok(body.to_owned())));
    cluster.end();
}
