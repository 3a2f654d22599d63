//! Checks the output of `shoal dashboards` with Prometheus. The rules are valid and pass their
//! tests. With its `prometheus.yml` on a TLS cluster, every panel has data, and only a broken
//! service raises an alert.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::cluster::{Cluster, said};
use crate::turn::Turn;
use crate::wait::{check, seconds, until};
use crate::{http, machine};

/// Alerts that depend on the speed or the free space of the test machine. They are ignored.
const OF_THE_MACHINE: [&str; 11] = [
    "ShoalDiskSlow",
    "ShoalHttpSlow",
    "ShoalMasterBusy",
    "ShoalNodeStalls",
    "ShoalFalseSuspicions",
    "ShoalDataDiskFilling",
    "ShoalDataDiskAlmostFull",
    "ShoalHostDiskFilling",
    "ShoalHostDiskAlmostFull",
    "ShoalHostInodesFilling",
    "ShoalHostInodesAlmostFull",
];

/// Metrics that need hardware or a kernel feature. Their panels must be valid, and may be empty.
const OF_THE_HARDWARE: [&str; 4] = [
    "shoal_host_network_",
    "shoal_host_disk_",
    "shoal_host_temperature_",
    "shoal_host_stalled_",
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

/// Writes each alert's main rule and test cases to files of their own, and returns the names of the test files.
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
    let rules = rules.split(ITEM).flat_map(|it| it.split(RULE).skip(1));
    for rule in rules.filter(|it| !it.contains("\n          effect: ")) {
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
    let stories = include_str!("prometheus/causes.test.yml");
    fs::write(folder.path().join("prometheus/causes.test.yml"), stories).unwrap();
    for arguments in [
        vec!["check", "config", "prometheus.yml"],
        vec!["check", "rules", "shoal.rules.yml"],
        [vec!["test", "rules"], tests].concat(),
        vec!["test", "rules", "causes.test.yml"],
    ] {
        let output = promtool(&arguments);
        assert!(output.status.success(), "{arguments:?}: {}", said(&output));
    }
    // A negative control: rules that never fire must fail the tests.
    let rules = folder.path().join("prometheus/ShoalNoLeader.yml");
    let text = fs::read_to_string(&rules).expect("the rules can be read");
    let broken = text.replace("(shoal_raft_leading) == 0", "(shoal_raft_leading) == 9");
    assert_ne!(broken, text);
    fs::write(&rules, broken).expect("the rules can be written");
    let output = promtool(&["test", "rules", "ShoalNoLeader.test.yml"]);
    assert!(!output.status.success(), "{}", said(&output));
}

#[test]
fn an_edited_configuration_is_kept() {
    let folder = tempfile::tempdir().unwrap();
    write_files(folder.path());
    for program in ["prometheus", "alertmanager"] {
        let path = folder.path().join(format!("{program}/{program}.yml"));
        let (text, new) = (fs::read(&path).unwrap(), path.with_extension("yml.new"));
        assert!(!new.exists(), "an unchanged file needs no copy");
        fs::write(&path, "edited").unwrap();
        write_files(folder.path());
        assert_eq!(fs::read(&path).unwrap(), b"edited");
        assert_eq!(fs::read(&new).unwrap(), text);
    }
}

/// The labels of an alert, and whether Alertmanager must send it.
const INHIBITIONS: [(&str, bool); 9] = [
    ("ShoalCriticalProblem job=a cause=agent_disconnected", true),
    (
        "ShoalServiceDown job=a cause=agent_disconnected effect=true",
        false,
    ),
    ("ShoalServiceDown job=a cause=service_down", true),
    ("ShoalNodeDown job=a cause=member_failed effect=true", true),
    (
        "ShoalServiceDown job=b cause=agent_disconnected effect=true",
        true,
    ),
    ("ShoalClusterDown job=c cause=no_leader", true),
    ("ShoalNoLeader job=c cause=no_leader", true),
    ("ShoalAgentDiskFull job=c cause=agent_disk_full", false),
    ("Other job=c", true),
];

#[test]
fn alertmanager_inhibits_only_the_effects_of_a_cause() {
    if !machine::has("prometheus-alertmanager") || !machine::has("amtool") {
        let why = "Alertmanager is not installed (Debian: apt-get install prometheus-alertmanager)";
        return shoal_testkit::skip_missing_tool(why);
    }
    let folder = tempfile::tempdir().unwrap();
    write_files(folder.path());
    let directory = folder.path().join("alertmanager");
    let address = format!("127.0.0.1:{}", machine::free_port());
    let amtool = |line: &str| {
        let output = Command::new("amtool")
            .arg(format!("--alertmanager.url=http://{address}"))
            .args(line.split(' '))
            .current_dir(&directory)
            .output()
            .unwrap();
        check(output.status.success(), || said(&output)).map(|()| output.stdout)
    };
    amtool("check-config alertmanager.yml").unwrap();
    let alertmanager = Command::new("prometheus-alertmanager")
        .args(["--config.file=alertmanager.yml", "--storage.path=data"])
        .args(["--cluster.listen-address=", "--log.level=error"])
        .arg(format!("--web.listen-address={address}"))
        .current_dir(&directory)
        .stdin(Stdio::null())
        .spawn();
    let _alertmanager = Server(alertmanager.unwrap());
    until("Alertmanager answers", seconds(30), || {
        amtool("alert query")
    });
    for (index, (labels, _)) in INHIBITIONS.iter().enumerate() {
        amtool(&format!("alert add alertname={labels} index={index}")).unwrap();
    }
    until("the effects are inhibited", seconds(30), || {
        let active: Vec<Value> = serde_json::from_slice(&amtool("alert query -o json")?).unwrap();
        let is_sent = |index: usize| {
            active
                .iter()
                .any(|it| it["labels"]["index"].as_str() == Some(&index.to_string()))
        };
        let mut all = INHIBITIONS.iter().enumerate();
        let wrong = all.find(|(index, (_, expected))| is_sent(*index) != *expected);
        check(wrong.is_none(), || format!("{wrong:?}"))
    });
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
        // Requests and launches continue, so that the panels have data.
        cluster.run(&["run", "--", "true"]);
        let lane = cluster
            .shoal(&["run", "--lane", "quick", "--", "true"])
            .output();
        let lane = lane.expect("shoal can be run");
        check(lane.status.success(), || said(&lane))?;
        // Later rounds are short, so that the lane's task is still within the range of a rate.
        queries.retain(|(_, query)| {
            !prometheus.has_data(query) && !OF_THE_HARDWARE.iter().any(|it| query.contains(it))
        });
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
        let up = values(&prometheus.ask(r#"up{instance!="anchor"}"#));
        check(up == [1.0; 8], || format!("{up:?}"))
    });
    assert_eq!(values(&prometheus.ask(r#"up{instance="anchor"}"#)), [1.0]);
    let fired = "count by (alertname) (count_over_time(ALERTS{alertstate=\"firing\"}[10m]))";
    assert_eq!(names(&prometheus.ask(fired)), Vec::<String>::new());
    until("no alert is pending", seconds(30), || {
        let names = names(&prometheus.ask("ALERTS"));
        check(names.is_empty(), || format!("these are: {names:?}"))
    });
    a_broken_service_raises_one_alert(&cluster, &prometheus);
    drop(prometheus);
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
    _server: Server,
    address: String,
    log: std::path::PathBuf,
}

impl Prometheus {
    fn start(cluster: &Cluster, files: &Path) -> Prometheus {
        let address = format!("127.0.0.1:{}", machine::free_port());
        let path = files.join("prometheus/prometheus.yml");
        let config = fs::read_to_string(&path).expect("the configuration is there");
        let config = config.replace("_interval: 15s", "_interval: 1s");
        let config = config.replace("\"127.0.0.1:9093\"", "");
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
            _server: Server(child),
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
}

/// A process that is killed when this is dropped.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let (_, _) = (self.0.kill(), self.0.wait());
    }
}

/// Percent-encodes a query value.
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
