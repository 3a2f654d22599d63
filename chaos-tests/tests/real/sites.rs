//! A secure site of three machines behind NAT loses its uplink, and then the machine that runs its service and its job.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;

use serde_json::Value;
use shoal_api::NodeId;
use shoal_api::ring::Ring;
use shoal_pki::TrustStore;

use crate::cluster::said;
use crate::islands::{self, Islands, PRIVATE_CLIENT, private_address};
use crate::nodes::SOON;
use crate::secure::SecureCluster;
use crate::wait::{check, seconds, until};
use crate::{http, process};

const HOSTS: [&str; 5] = ["host0", "host1", "host2", "host3", "host4"];
const MASTER: usize = 0;
const ROUTER: usize = 1;
const SITE: [usize; 3] = [2, 3, 4];
/// Milliseconds between two scheduled times of the job.
const PERIOD: u64 = 5_000;

/// Each process serves its task id. The directory is relative, because the task's user may not enter `TMPDIR`.
const SERVICE: &str = r#"
[service.till]
command = "echo till $MESOS_TASK_ID | tee index.html; exec /usr/bin/python3 -m http.server -d . $PORT_HTTP"
site = "shop"
standby = 1
takeover_after = "15s"
cpus = 0.1
memory = "64MiB"
ports.http = { publish = 8080 }
health = { http = "/", interval = "1s" }
"#;

struct Shop {
    cluster: SecureCluster,
    /// Receives the scheduled time of each run of the job.
    marks: UdpSocket,
}

impl Shop {
    fn new() -> Shop {
        let islands = Islands::new(5);
        islands.put_behind_nat(ROUTER, &SITE);
        let marks = UdpSocket::bind((PRIVATE_CLIENT, 0)).unwrap();
        marks.set_nonblocking(true).unwrap();
        let mut shop = Shop {
            cluster: SecureCluster::in_namespaces(islands, &HOSTS),
            marks,
        };
        shop.cluster
            .set_up(HOSTS[MASTER], &["init", "--roles=master"]);
        let token = until("the master answers", SOON, || {
            shop.admin(&["cluster", "token", "create", "--site=shop"])
        });
        let token = token["token"].as_str().unwrap().to_owned();
        for host in SITE {
            shop.cluster.set_up(HOSTS[host], &["join", &token]);
        }
        shop
    }

    fn shoal(&self, arguments: &[&str], token: &str) -> Result<String, String> {
        let mut command = self.cluster.admin(arguments);
        let output = command.env("SHOAL_TOKEN", token).output().unwrap();
        check(output.status.success(), || said(&output))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn admin(&self, arguments: &[&str]) -> Result<Value, String> {
        let text = self.shoal(&[&["-o", "json"], arguments].concat(), "")?;
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }

    /// Runs a command against an agent of the site.
    fn at(&self, host: usize, token: &str, arguments: &[&str]) -> Result<String, String> {
        let address = format!("--addr=https://{}:5050", private_address(host));
        self.shoal(&[&[address.as_str()], arguments].concat(), token)
    }

    fn token(&self, name: &str, flags: &[&str]) -> String {
        let token = self.shoal(&[&["token", "create", name], flags].concat(), "");
        token.unwrap().trim().to_owned()
    }

    fn apply(&self, definition: &str) {
        let file = self.cluster.path("shop.toml");
        fs::write(&file, definition).unwrap();
        self.admin(&["apply", file.to_str().unwrap()]).unwrap();
    }

    /// Waits for one healthy instance and one idle standby, and returns their hosts.
    fn until_covered(&self, patience: u64) -> [usize; 2] {
        until("the service is covered", seconds(patience), || {
            let site = self.admin(&["site", "status", "shop"])?;
            let tasks = site["services"][0]["tasks"]
                .as_array()
                .ok_or("no service")?;
            let states: Vec<&Value> = tasks.iter().map(|task| &task["state"]).collect();
            let is_covered = site["uncovered"][0].is_null() && site["state"] == "connected";
            check(states == ["healthy", "idle"] && is_covered, || {
                site.to_string()
            })?;
            let host = |task: &Value| SITE.into_iter().find(|host| task["agent"] == HOSTS[*host]);
            Ok([host(&tasks[0]).unwrap(), host(&tasks[1]).unwrap()])
        })
    }

    /// Deploys a job whose usual agent is `host`, and returns its name.
    fn deploy_job(&self, host: usize) -> String {
        let node = |host| -> NodeId {
            let store = TrustStore::open(&self.cluster.path(HOSTS[host]).join("data")).unwrap();
            store.current().info.identity.node
        };
        let (ring, wanted) = (Ring::new(SITE.map(node)), Some(node(host)));
        let mut names = (0..).map(|number| format!("tick{number}"));
        let job = names.find(|job| ring.order(job).next() == wanted).unwrap();
        let port = self.marks.local_addr().unwrap().port();
        // A run can start just before the next time: the first one, and the first after a boot.
        self.apply(&format!(
            "[job.{job}]\nsite = 'shop'\nschedule = '*/5 * * * * *'\noverlap = 'queue'\ncpus = 0.1\nmemory = '32MiB'\n\
             command = \"bash -c 'echo $CHRONOS_JOB_RUN_TIME | tee /dev/stderr > /dev/udp/{PRIVATE_CLIENT}/{port}'\"\n"
        ));
        job
    }

    /// Waits until `count` more runs of the job have left their marks.
    fn until_runs(&self, times: &mut Vec<u64>, count: usize) {
        self.collect(times);
        let before = times.len();
        until("the job runs", SOON, || {
            self.collect(times);
            check(times.len() >= before + count, || format!("{times:?}"))
        });
    }

    fn collect(&self, times: &mut Vec<u64>) {
        let mut buffer = [0; 32];
        while let Ok(length) = self.marks.recv(&mut buffer) {
            let text = String::from_utf8_lossy(&buffer[..length]);
            times.push(text.trim().parse().unwrap());
        }
    }

    fn servers(&self) -> usize {
        let all = process::in_folder(&self.cluster.path("")).into_iter();
        all.filter(|(_, command)| command.starts_with("/usr/bin/python3 -m http.server"))
            .count()
    }
}

/// The page behind a host's published port.
fn page(host: usize) -> Result<String, String> {
    let answer = http::get(&format!("{}:8080", private_address(host)), "/", "*/*")?;
    check(answer.status == 200, || answer.text()).map(|()| answer.text())
}

/// Status, logs and exec at `host`, whose neighbour runs the standby. The tokens are a deployer's and a limited one.
fn inspect_in_the_dark(shop: &Shop, host: usize, job: &str, [deployer, limited]: &[String; 2]) {
    let status = shop.at(host, deployer, &["site", "status"]).unwrap();
    for part in ["down", "1 serving", "would leave /till uncovered"] {
        assert!(status.contains(part), "{status}");
    }
    let logs = shop
        .at(host, deployer, &["logs", "--stdout", "till"])
        .unwrap();
    assert!(logs.starts_with("till till.standby-"), "{logs}");
    let timed = shop.at(host, deployer, &["logs", "-t", "till"]).unwrap();
    assert!(timed.contains("Z till till.standby-"), "{timed}");
    let exec = ["exec", "till", "--", "cat", "index.html"];
    assert_eq!(shop.at(host, deployer, &exec).unwrap(), logs);
    shop.at(host, deployer, &["logs", job]).unwrap();
    for command in [&["site", "status"][..], &["logs", "till"], &exec] {
        let refusal = shop.at(host, "", command).unwrap_err();
        assert!(refusal.contains("token"), "{refusal}");
    }
    let refusal = shop.at(host, limited, &["logs", "till"]).unwrap_err();
    assert!(refusal.contains("no service, job or task"), "{refusal}");
}

#[test]
fn a_site_behind_nat_replaces_a_machine_without_masters_and_heals() {
    if let Err(why) = islands::possible() {
        return shoal_testkit::skip(&format!("needs network namespaces: {why}"));
    }
    if !Path::new("/usr/bin/python3").exists() {
        return shoal_testkit::skip_missing_tool("needs python3");
    }
    let mut shop = Shop::new();
    let tokens = [
        shop.token("operator", &["--role=deployer"]),
        shop.token("bank", &["--role=deployer", "--prefix=/bank"]),
    ];
    shop.apply(SERVICE);
    let [victim, standby] = shop.until_covered(60);
    let others = |host: &usize| ![victim, standby].contains(host);
    let bystander = SITE.into_iter().find(others).unwrap();
    let (job, mut times) = (shop.deploy_job(victim), Vec::new());
    shop.until_runs(&mut times, 1);
    assert!(page(bystander).unwrap().starts_with("till till.instance-"));

    shop.cluster.islands().cut_uplink(ROUTER);
    shop.until_runs(&mut times, 1);
    // A run that dies with its machine before the others hear of it may run twice.
    until("the others know of the run", SOON, || {
        let status = shop.at(bystander, &tokens[0], &["site", "status", "-o", "json"])?;
        let due = serde_json::from_str::<Value>(&status).unwrap()["jobs"][0]["last_due"].as_f64();
        check(due >= times.last().map(|time| *time as f64 / 1e3), || {
            status
        })
    });
    shop.cluster.power_off(HOSTS[victim]);
    for host in [bystander, standby] {
        until("the standby answers", seconds(40), || {
            page(host).and_then(|page| check(page.starts_with("till till.standby-"), || page))
        });
    }
    inspect_in_the_dark(&shop, bystander, &job, &tokens);
    shop.until_runs(&mut times, 1);
    until("the masters see a dark site", SOON, || {
        let status = shop.admin(&["status"])?;
        check(status["services"][0]["state"] == "dark", || {
            status.to_string()
        })
    });

    // The site is dark, and its standby serves.
    crate::backup_check::decodes(shop.cluster.admin(&[]), &shop.cluster.path(""));
    shop.cluster.islands().heal();
    shop.cluster.restart(HOSTS[victim]);
    until("the standby has stopped", seconds(90), || {
        let page = page(bystander).expect("the service answers throughout");
        check(
            page.starts_with("till till.instance-") && shop.servers() == 1,
            || page,
        )
    });
    shop.until_covered(20);
    let tasks = shop.admin(&["tasks"]).unwrap();
    let mut all = tasks["tasks"].as_array().unwrap().iter();
    assert!(all.all(|task| task["orphan"] != true), "{tasks}");
    shop.collect(&mut times);
    times.sort_unstable();
    let is_next = |pair: &[u64]| pair[1] - pair[0] == PERIOD;
    assert!(
        times.windows(2).all(is_next),
        "each time ran once: {times:?}"
    );
    shop.cluster.end();
}
