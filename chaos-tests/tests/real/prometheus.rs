//! What `shoal dashboards` writes, judged by Prometheus itself: its rules are valid and proven, and with its
//! `prometheus.yml` on a TLS cluster every panel shows something, and only a broken service raises an alert.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::cluster::{Cluster, said};
use crate::turn::Turn;
use crate::wait::{check, seconds, until};
use crate::{http, machine};

/// Alerts about how fast the machine under the test is, which is not what is tested.
const OF_THE_MACHINE: [&str; 7] = [
    "ShoalDiskSlow",
    "ShoalHttpSlow",
    "ShoalMasterBusy",
    "ShoalNodeStalls",
    "ShoalFalseSuspicions",
    "ShoalDataDiskFilling",
    "ShoalDataDiskAlmostFull",
];

/// Work that gives the panels of services, jobs, sites and lanes their data.
const EDGE: &str = r#"
[service.till]
command = "sleep 300"
site = "site-1"
standby = 1

[lane.quick]
slots = 1

[job.tick]
command = "true"
schedule = "R/2020-01-01T00:00:00Z/PT3S"
"#;

fn write_files(folder: &Path) {
    let output = Command::new(machine::shoal())
        .args(["dashboards", "--dir"])
        .arg(folder)
        .args(["--addr", "127.0.0.1:5050"])
        .output()
        .expect("shoal can be run");
    assert!(output.status.success(), "{}", said(&output));
}

/// Writes each alert's rule and test cases to files of their own, and returns the names of the test files.
///
/// promtool evaluates every loaded rule in every case, so its time grows with the square of the number of alerts.
fn split_by_alert(directory: &Path) -> Vec<String> {
    const RULE: &str = "\n      - alert: ";
    const ITEM: &str = "\n  - name: ";
    let [rules, tests] = ["shoal.rules.yml", "shoal.rules.test.yml"]
        .map(|name| fs::read_to_string(directory.join(name)).unwrap());
    let mut cases: Vec<&str> = tests.split(ITEM).collect();
    let header = cases.remove(0);
    let mut files = Vec::new();
    for rule in rules.split(ITEM).flat_map(|it| it.split(RULE).skip(1)) {
        let alert = rule.lines().next().unwrap();
        let (rule_file, test_file) = (format!("{alert}.yml"), format!("{alert}.test.yml"));
        let mut test = header.replace("shoal.rules.yml", &rule_file);
        let own = cases.extract_if(.., |case| case.starts_with(&format!("{alert} ")));
        test.extend(own.flat_map(|case| [ITEM, case]));
        let group = format!("groups:{ITEM}one\n    rules:{RULE}{rule}");
        fs::write(directory.join(rule_file), group).unwrap();
        fs::write(directory.join(&test_file), test).unwrap();
        files.push(test_file);
    }
    assert!(cases.is_empty(), "cases without a rule: {cases:?}");
    files
}

#[test]
fn promtool_accepts_and_proves_the_rules() {
    if !machine::has("promtool") {
        let why = "promtool is not installed (Debian: apt-get install prometheus)";
        return shoal_testkit::skip_missing_tool(why);
    }
    let folder = tempfile::tempdir().expect("a folder can be made");
    write_files(folder.path());
    let promtool = |arguments: &[&str]| {
        let output = Command::new("promtool")
            .args(arguments)
            .current_dir(folder.path().join("prometheus"))
            .output();
        output.expect("promtool can be run")
    };
    let split = split_by_alert(&folder.path().join("prometheus"));
    let split = split.iter().map(String::as_str).collect();
    let tests = shoal_testkit::scaled(split, vec!["shoal.rules.test.yml"]);
    for arguments in [
        vec!["check", "config", "prometheus.yml"],
        vec!["check", "rules", "shoal.rules.yml"],
        [vec!["test", "rules"], tests].concat(),
    ] {
        let output = promtool(&arguments);
        assert!(output.status.success(), "{arguments:?}: {}", said(&output));
    }
    // The proof can fail: rules that fire at nothing do not pass.
    let rules = folder.path().join("prometheus/ShoalNoLeader.yml");
    let text = fs::read_to_string(&rules).expect("the rules can be read");
    let broken = text.replace("(shoal_raft_leading) == 0", "(shoal_raft_leading) == 9");
    assert_ne!(broken, text);
    fs::write(&rules, broken).expect("the rules can be written");
    let output = promtool(&["test", "rules", "ShoalNoLeader.test.yml"]);
    assert!(!output.status.success(), "{}", said(&output));
}

#[test]
fn every_panel_shows_data_and_nothing_fires() {
    if !machine::has("prometheus") {
        let why = "prometheus is not installed (Debian: apt-get install prometheus)";
        return shoal_testkit::skip_missing_tool(why);
    }
    let _alone = Turn::exclusive();
    let cluster = Cluster::start_by(3, 2, &["--sites=1", "--tls"], &[]);
    let files = cluster.scratch("files");
    cluster.run(&["dashboards", "--dir", &files.to_string_lossy()]);
    let token = cluster.run(&["token", "create", "prometheus", "--role", "metrics"]);
    fs::write(files.join("prometheus/shoal.token"), token).expect("a file can be written");
    let prometheus = Prometheus::start(&cluster, &files);
    let before = cluster.run(&["run", "--count", "20", "--", "true"]);
    assert_eq!(before, "", "`true` says nothing");
    cluster.run(&["run", "--count", "4", "--detach", "--", "sleep", "300"]);
    let edge = cluster.scratch("edge.toml");
    fs::write(&edge, EDGE).expect("a file can be written");
    cluster.run(&["apply", &edge.to_string_lossy()]);

    let mut queries = panel_queries(&files.join("grafana"));
    assert!(queries.len() > 60, "there are {} queries", queries.len());
    until("every panel shows data", seconds(60), || {
        // Requests and launches go on, so that there is something to see.
        cluster.run(&["run", "--", "true"]);
        let lane = cluster
            .shoal(&["run", "--lane", "quick", "--", "true"])
            .output();
        let lane = lane.expect("shoal can be run");
        check(lane.status.success(), || said(&lane))?;
        // Later rounds are short, so that the lane's task is still within the range of a rate.
        queries.retain(|(_, query)| !prometheus.has_data(query));
        check(queries.is_empty(), || format!("these do not: {queries:#?}"))
    });

    until("each master shows the tasks", seconds(20), || {
        let running = prometheus.ask("shoal_ledger_tasks{state=\"running\"}");
        let running = values(&running);
        // Four of `shoal run`, the site's instance, and the lane's pin on each of two agents.
        check(running == [7.0, 7.0, 7.0], || format!("{running:?}"))
    });
    until("agents tell what tasks use", seconds(20), || {
        let used = values(&prometheus.ask("sum(shoal_task_memory_bytes) > 0"));
        check(used.len() == 1, || format!("{used:?}"))
    });
    until("each node is scraped once", seconds(20), || {
        let up = values(&prometheus.ask("up"));
        check(up == [1.0; 8], || format!("{up:?}"))
    });
    let fired = "count by (alertname) (count_over_time(ALERTS{alertstate=\"firing\"}[10m]))";
    assert_eq!(names(&prometheus.ask(fired)), Vec::<String>::new());
    until("no alert is pending", seconds(30), || {
        let names = names(&prometheus.ask("ALERTS"));
        check(names.is_empty(), || format!("these are: {names:?}"))
    });
    a_broken_service_raises_one_alert(&cluster, &prometheus);
    prometheus.end();
    cluster.end();
}

fn a_broken_service_raises_one_alert(cluster: &Cluster, prometheus: &Prometheus) {
    let file = cluster.scratch("broken.toml");
    fs::write(&file, "[service.broken]\ncommand = \"exit 1\"").expect("a file can be written");
    cluster.run(&["apply", &file.to_string_lossy()]);
    let expect = |what: &str, query: &str, count: usize| {
        until(what, seconds(30), || {
            let found = values(&prometheus.ask(query));
            check(found.len() == count, || format!("{found:?}"))
        });
    };
    let alert = r#"ALERTS{alertname="ShoalServiceDown",service="/broken"}"#;
    expect("the alert is pending", alert, 1);
    let restarts = r#"shoal_service_restarts_total{service="/broken"} > 0"#;
    expect("each master counts the restarts", restarts, 3);
    cluster.run(&["stop", "broken"]);
    expect(
        "its series are gone",
        r#"{__name__=~"shoal_.*",service="/broken"}"#,
        0,
    );
}

/// The title and the query of every panel of every dashboard, for all clusters and nodes.
fn panel_queries(folder: &Path) -> Vec<(String, String)> {
    let mut queries = Vec::new();
    for entry in fs::read_dir(folder).expect("the dashboards are there") {
        let path = entry.expect("a folder can be listed").path();
        let text = fs::read_to_string(&path).expect("a dashboard can be read");
        let board: Value = serde_json::from_str(&text).expect("a dashboard is JSON");
        for panel in board["panels"].as_array().expect("a dashboard has panels") {
            let targets = panel["targets"].as_array().into_iter().flatten();
            for target in targets {
                let query = target["expr"].as_str().expect("a target has a query");
                let query = query
                    .replace("$__rate_interval", "20s")
                    .replace("$service", ".*")
                    .replace("$job_name", ".*")
                    .replace("$job", ".*")
                    .replace("$instance", ".*");
                assert!(
                    !query.contains('$'),
                    "{query} has a variable that nobody sets"
                );
                queries.push((format!("{}: {}", board["title"], panel["title"]), query));
            }
        }
    }
    queries
}

fn series(answer: &Value) -> impl Iterator<Item = &Value> {
    answer["data"]["result"].as_array().into_iter().flatten()
}

fn values(answer: &Value) -> Vec<f64> {
    let texts = series(answer).filter_map(|one| one["value"][1].as_str());
    texts.filter_map(|text| text.parse().ok()).collect()
}

/// The alerts in an answer, apart from those about the machine.
fn names(answer: &Value) -> Vec<String> {
    let names = series(answer).filter_map(|one| one["metric"]["alertname"].as_str());
    let ours = names.filter(|name| !OF_THE_MACHINE.contains(name));
    ours.map(str::to_owned).collect()
}

/// A Prometheus that scrapes a cluster every second and evaluates the rules.
struct Prometheus {
    child: Child,
    address: String,
    log: std::path::PathBuf,
}

impl Prometheus {
    fn start(cluster: &Cluster, files: &Path) -> Prometheus {
        let address = format!("127.0.0.1:{}", machine::free_port());
        let path = files.join("prometheus/prometheus.yml");
        let config = fs::read_to_string(&path).expect("the configuration is there");
        let config = config.replace("_interval: 15s", "_interval: 1s");
        fs::write(&path, config).expect("a configuration can be written");
        let log = cluster.scratch("prometheus.log");
        let child = Command::new("prometheus")
            .arg(format!("--config.file={}", path.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                cluster.scratch("tsdb").display()
            ))
            .arg(format!("--web.listen-address={address}"))
            .arg("--log.level=warn")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(&log).expect("a log can be made"))
            .spawn()
            .expect("prometheus can be run");
        let prometheus = Prometheus {
            child,
            address,
            log,
        };
        until("prometheus is ready", seconds(30), || {
            let ready = http::get(&prometheus.address, "/-/ready", "*/*")?;
            check(ready.status == 200, || prometheus.said())
        });
        prometheus
    }

    fn said(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    fn ask(&self, query: &str) -> Value {
        let path = format!("/api/v1/query?query={}", encoded(query));
        let answer = http::get(&self.address, &path, "application/json");
        let answer = answer.unwrap_or_else(|why| panic!("{why}: {}", self.said()));
        assert_eq!(answer.status, 200, "{query}: {}", answer.text());
        serde_json::from_slice(&answer.body).expect("an answer is JSON")
    }

    /// Whether there is at least one number.
    fn has_data(&self, query: &str) -> bool {
        values(&self.ask(query))
            .iter()
            .any(|value| value.is_finite())
    }

    fn end(mut self) {
        self.stop();
    }

    fn stop(&mut self) {
        let (_, _) = (self.child.kill(), self.child.wait());
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A text as the value in an address.
fn encoded(text: &str) -> String {
    let bytes = text.bytes();
    bytes
        .map(|byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' | b'.' => {
                char::from(byte).to_string()
            }
            other => format!("%{other:02X}"),
        })
        .collect()
}
