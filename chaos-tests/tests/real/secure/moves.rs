//! Running nodes in network namespaces get other addresses.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use rustix::process::Signal;

use super::SecureCluster;
use crate::islands::{self, Islands};
use crate::nodes::SOON;
use crate::wait::{check, seconds, until};

const HOSTS: [&str; 3] = ["one", "two", "three"];
/// Serves its process id and the address at which it started.
const SERVICE: &str = r#"[service.web]
command = "echo $$ $HOST > index.html && exec /usr/bin/python3 -m http.server -d . $PORT_HTTP"
ports.http = { publish = 8080 }
"#;

fn cluster() -> Option<SecureCluster> {
    if let Err(why) = islands::possible() {
        shoal_testkit::skip(&format!("needs network namespaces: {why}"));
        return None;
    }
    if !Path::new("/usr/bin/python3").exists() {
        shoal_testkit::skip_missing_tool("needs python3");
        return None;
    }
    Some(SecureCluster::in_namespaces(Islands::new(3), &HOSTS))
}

fn shell(cluster: &SecureCluster, host: usize, script: &str) -> String {
    let mut command = cluster.islands().command(host, "sh".as_ref());
    let output = command.args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Gives a host the address with this number.
fn readdress(cluster: &SecureCluster, host: usize, to: usize) {
    let to = islands::address(to);
    shell(
        cluster,
        host,
        &format!("ip -4 addr flush dev eth0; ip addr add {to}/24 dev eth0"),
    );
}

fn deploy(cluster: &SecureCluster, placement: &str) {
    let file = cluster.path("web.toml");
    fs::write(&file, format!("{SERVICE}{placement}\n")).unwrap();
    cluster.run(&["apply", file.to_str().unwrap()]);
}

/// The page on the published port of an address.
fn served_at(number: usize) -> String {
    let address = SocketAddr::new(islands::address(number).parse().unwrap(), 8080);
    let fetch = || {
        let (mut stream, mut page) = (
            TcpStream::connect_timeout(&address, seconds(1))?,
            String::new(),
        );
        stream.set_read_timeout(Some(seconds(1)))?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page)?;
        let body = page.lines().last().filter(|_| page.contains(" 200 "));
        body.map(str::to_owned)
            .ok_or_else(|| io::Error::other("no page"))
    };
    until(&format!("{address} answers"), seconds(90), || {
        fetch().map_err(|error| error.to_string())
    })
}

#[test]
fn the_agents_of_a_dark_site_find_each_other_after_all_have_moved() {
    let Some(mut cluster) = cluster() else { return };
    cluster.set_up(HOSTS[0], &["init", "--roles=master"]);
    let token = until("the master answers", SOON, || {
        cluster.json(&["cluster", "token", "create", "--site=shop"])
    });
    for host in &HOSTS[1..] {
        cluster.set_up(host, &["join", token["token"].as_str().unwrap()]);
    }
    cluster.until_connected(2);
    deploy(&cluster, "site = 'shop'");
    let before = [1, 2].map(served_at);

    cluster.stop(HOSTS[0], Signal::KILL);
    readdress(&cluster, 1, 11);
    readdress(&cluster, 2, 12);
    assert_eq!([11, 12].map(served_at), before);
    until("discovery stops", SOON, || {
        let groups = [1, 2]
            .map(|host| shell(&cluster, host, "ip maddr"))
            .concat();
        check(!groups.contains("224.0.0.251"), || groups)
    });

    let host = 1 + usize::from(before[0].ends_with(&islands::address(2)));
    cluster.power_off(HOSTS[host]);
    cluster.restart(HOSTS[host]);
    let page = served_at(10 + host);
    assert!(page.ends_with(&islands::address(10 + host)), "{page}");
}

#[test]
fn masters_with_dns_names_find_each_other_after_all_nodes_have_moved() {
    let Some(mut cluster) = cluster() else { return };
    let report = cluster.set_up(HOSTS[0], &["init"]);
    let token = |index: usize| report["join_tokens"][index]["token"].as_str().unwrap();
    cluster.set_up(HOSTS[1], &["join", token(0)]);
    cluster.set_up(HOSTS[2], &["join", token(1)]);
    cluster.until_connected(3);
    deploy(&cluster, "constraints = ['hostname == three']");

    let names = cluster.path("hosts");
    let publish = |first: usize| {
        let line = |at: usize| format!("{} {}.test\n", islands::address(first + at), HOSTS[at]);
        fs::write(&names, line(0) + &line(1)).unwrap();
    };
    publish(0);
    for host in HOSTS {
        cluster.stop(host, Signal::KILL);
        let name = format!("SHOAL_ADVERTISE_PEER={host}.test:7947");
        let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
        let wrapper = [
            &name,
            "unshare",
            "--mount",
            "sh",
            "-c",
            script,
            names.to_str().unwrap(),
        ];
        let mut command =
            cluster.command_on(host, &wrapper.map(str::to_owned), &["node", "--config"]);
        command.arg(cluster.path(host).join("shoal.toml"));
        cluster.spawn(host, command);
    }
    let before = [0, 1, 2].map(served_at);
    for host in HOSTS {
        until("the node has saved a master's name", SOON, || {
            let saved =
                fs::read_to_string(cluster.path(host).join("data/gossip.json")).unwrap_or_default();
            check(saved.contains(".test"), || saved)
        });
    }

    (0..3).for_each(|host| readdress(&cluster, host, 10 + host));
    // DNS changes only after the first lookups have returned the old addresses.
    until("the nodes have restarted", SOON, || {
        let starts = HOSTS.map(|host| cluster.log(host).matches("node started").count());
        check(starts == [3; 3], || format!("{starts:?}"))
    });
    publish(10);
    assert_eq!([10, 11, 12].map(served_at), before);
}
