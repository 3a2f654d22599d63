//! The certificates of the ingress, from the private CA, a secret and pebble, on hosts in network namespaces.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use rustix::process::Signal;
use serde_json::json;

use super::SecureCluster;
use crate::cluster::said;
use crate::islands::{self, Islands};
use crate::nodes::SOON;
use crate::wait::{check, until};

const SWITCH: &str = "10.73.0.254";

/// A program with the words of `line`, in the cluster's directory and without the machine's proxy settings.
fn program(cluster: &SecureCluster, line: &str) -> Command {
    let mut command = Command::new("env");
    command
        .arg("no_proxy=*")
        .args(line.split(' '))
        .current_dir(cluster.path(""));
    command
}

fn succeed(mut command: Command) -> Result<String, String> {
    let output = command.output().unwrap();
    check(output.status.success(), || said(&output)).map(|()| said(&output))
}

fn shoal(cluster: &SecureCluster, line: &str) -> Result<String, String> {
    let mut command = cluster.admin(&Vec::from_iter(line.split(' ')));
    command.current_dir(cluster.path(""));
    succeed(command)
}

fn apply(cluster: &SecureCluster, name: &str, keys: &str) -> Result<String, String> {
    let port = format!("ports.http.hostnames = ['{name}.test']\nports.http.tls = true");
    let service = format!("[service.{name}]\ncommand = 'sleep 600'\n{port}\n{keys}");
    fs::write(cluster.path("app.toml"), service).unwrap();
    shoal(cluster, "apply app.toml")
}

/// Waits until an agent presents a certificate for `name` that the CA in a file signed, and that differs from `old`.
fn until_presented(
    cluster: &SecureCluster,
    agent: &str,
    name: &str,
    ca: &str,
    old: &str,
) -> String {
    let address = cluster.address(agent);
    let line = format!(
        "timeout 5 openssl s_client -connect {address}:443 -servername {name} -verify_hostname {name} -verify_return_error -CAfile {ca}"
    );
    until(&format!("{agent} presents {name} from {ca}"), SOON, || {
        let output = succeed(program(cluster, &line))?;
        let certificate = output
            .split("CERTIFICATE-----")
            .nth(1)
            .ok_or(output.clone())?;
        check(certificate != old, || "it is the old one".to_owned())
            .map(|()| certificate.to_owned())
    })
}

/// Writes a self-signed certificate with its key, for a host name and for pebble's address.
fn self_sign(cluster: &SecureCluster, file: &str) {
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    let names = format!("-subj /CN={file} -addext subjectAltName=DNS:till.test,IP:{SWITCH}");
    succeed(program(
        cluster,
        &format!("openssl req -x509 {key} {names} -keyout {file} -out {file}"),
    ))
    .unwrap();
}

fn start() -> SecureCluster {
    let mut cluster = SecureCluster::in_namespaces(Islands::new(4), &["m1", "m2", "m3", "s1"]);
    let report = cluster.set_up("m1", &["init"]);
    for name in ["m2", "m3"] {
        cluster.set_up(
            name,
            &["join", report["join_tokens"][0]["token"].as_str().unwrap()],
        );
    }
    let created = until("a token is created", SOON, || {
        cluster.json(&["cluster", "token", "create", "--site=oslo"])
    });
    cluster.set_up("s1", &["join", created["token"].as_str().unwrap()]);
    cluster.until_connected(4);
    cluster
}

/// Every name resolves to m3, which is never the leader, and certificates last six seconds.
fn start_pebble(cluster: &mut SecureCluster) {
    let config = json!({ "pebble": {
        "listenAddress": format!("{SWITCH}:14000"), "managementListenAddress": format!("{SWITCH}:15000"),
        "certificate": "pebble.pem", "privateKey": "pebble.pem", "httpPort": 80, "certificateValidityPeriod": 6,
    }});
    fs::write(cluster.path("pebble.json"), config.to_string()).unwrap();
    let dns = format!(
        "pebble-challtestsrv -http01= -https01= -tlsalpn01= -defaultIPv6= -defaultIPv4={}",
        cluster.address("m3")
    );
    let pebble = "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json -dnsserver 127.0.0.1:8053";
    for (name, line) in [("dns", dns.as_str()), ("pebble", pebble)] {
        let mut command = program(cluster, line);
        command.stdout(File::create(cluster.path(&format!("{name}.out"))).unwrap());
        cluster.spawn(name, command);
    }
    let line = format!("curl -fsS --cacert pebble.pem -o acme.pem https://{SWITCH}:15000/roots/0");
    until("pebble has a root", SOON, || {
        succeed(program(cluster, &line))
    });
}

fn private_ca_and_secret(cluster: &SecureCluster) {
    apply(cluster, "shop", "ports.http.publish = 81").unwrap();
    let refusal = shoal(cluster, "ingress enable --http-port 81").unwrap_err();
    assert!(refusal.contains("port 81: /shop uses it"), "{refusal}");
    shoal(cluster, "ingress enable").unwrap();
    let refusal = apply(cluster, "other", "ports.http.publish = 443").unwrap_err();
    assert!(refusal.contains("the ingress listens on it"), "{refusal}");
    fs::write(cluster.path("ca.pem"), cluster.run(&["ingress", "ca"])).unwrap();
    let [one, other] =
        ["m1", "m2"].map(|it| until_presented(cluster, it, "shop.test", "ca.pem", ""));
    assert_eq!(one, other);

    apply(
        cluster,
        "till",
        "site = 'oslo'\nports.http.tls_secret = 'till/tls'",
    )
    .unwrap();
    for file in ["first.pem", "second.pem"] {
        self_sign(cluster, file);
        shoal(cluster, &format!("secret set till/tls --file {file}")).unwrap();
        until_presented(cluster, "s1", "till.test", file, "");
    }
    let refusal = shoal(cluster, "secret delete till/tls").unwrap_err();
    assert!(refusal.contains("used by service /till"), "{refusal}");

    let token = cluster
        .json(&[
            "token",
            "create",
            "team",
            "--role=deployer",
            "--prefix=/team",
        ])
        .unwrap();
    let file = cluster.path("app.toml");
    let service = "[service.'team/a']\ncommand = 'true'\nports.a = { hostnames = ['a'], tls = true, tls_secret = 'till/tls' }";
    fs::write(&file, service).unwrap();
    let mut command = cluster.admin(&["apply", file.to_str().unwrap()]);
    command.env("SHOAL_TOKEN", token["token"].as_str().unwrap());
    let refusal = succeed(command).unwrap_err();
    assert!(refusal.contains("the secret 'till/tls'"), "{refusal}");
}

fn acme(cluster: &mut SecureCluster) {
    self_sign(cluster, "pebble.pem");
    let flags = format!(
        "--acme https://{SWITCH}:14000/dir --acme-ca pebble.pem --acme-email ops@shop.test"
    );
    shoal(cluster, &format!("ingress enable {flags}")).unwrap();
    until("the absent server is reported", SOON, || {
        let status = cluster.json(&["status"])?.to_string();
        check(
            status.contains("ingress_certificate_failing") && status.contains(":14000"),
            || status,
        )
    });
    start_pebble(cluster);
    shoal(cluster, "ingress renew shop.test").unwrap();
    until_presented(cluster, "m1", "shop.test", "acme.pem", "");
    until("m2 leads", SOON, || shoal(cluster, "quorum transfer m2"));
    let old = until_presented(cluster, "m1", "shop.test", "acme.pem", "");
    until_presented(cluster, "m1", "shop.test", "acme.pem", &old);
    until("the new leader has renewed it", SOON, || {
        let log = cluster.log("m2");
        check(log.contains("obtained a certificate"), || log)
    });
}

#[test]
fn certificates_are_issued_renewed_and_kept_without_masters() {
    if let Err(why) = islands::possible() {
        return shoal_testkit::skip(&why);
    }
    if !["pebble", "openssl", "curl"]
        .into_iter()
        .all(|it| Command::new(it).arg("-h").output().is_ok())
    {
        return shoal_testkit::skip_missing_tool("needs pebble, openssl and curl");
    }
    let mut cluster = start();
    private_ca_and_secret(&cluster);
    acme(&mut cluster);
    shoal(&cluster, "backup backup").unwrap();
    let text =
        |path: &str| String::from_utf8_lossy(&fs::read(cluster.path(path)).unwrap()).into_owned();
    let ledger = crate::backup_check::plaintext(&cluster.path("backup"), &cluster.path(""));
    let ledger = String::from_utf8_lossy(&ledger);
    assert!(ledger.contains("BEGIN CERTIFICATE") && !ledger.contains("PRIVATE KEY"));
    for (agent, expected) in [("m1", [true, false]), ("s1", [false, true])] {
        let path = format!("{agent}/data/agent/ingress");
        assert_eq!(
            ["shop.test", "till.test"].map(|it| text(&path).contains(it)),
            expected
        );
        assert_eq!(
            fs::metadata(cluster.path(&path))
                .unwrap()
                .permissions()
                .mode()
                & 0o777,
            0o600
        );
    }
    for name in ["pebble", "dns", "m1", "m2", "m3"] {
        cluster.stop(name, Signal::KILL);
    }
    cluster.power_off("s1");
    assert!(std::net::TcpStream::connect((cluster.address("s1"), 443)).is_err());
    cluster.restart("s1");
    until_presented(&cluster, "s1", "till.test", "second.pem", "");
}
