//! Container networks: the agent's bridge and CNI plugins. They survive an agent restart, and are
//! removed with the task.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd as _;

use rustix::thread::LinkNameSpaceType;
use serde_json::{Value, json};
use shoal_agent_shell::runtime::network;
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_agent_shell::settings::network::{Folders, Networking};
use shoal_api::ContainerId;
use shoal_api::network::{Joined, Network, PortMapping, Transport};
use shoal_api::task::Demand;

use super::groups::launch_group;
use super::isolation::{isolated, launch, until};
use super::*;

/// An agent with these networks. `None` if this machine or user cannot create networks.
fn connected(told: impl FnOnce(&Path) -> Networking) -> Option<Home> {
    let mut home = isolated(&[Isolator::Posix])?;
    let missing = network::missing();
    if !missing.is_empty() {
        shoal_testkit::skip_missing_tool(&format!("task networks need {missing:?}"));
        return None;
    }
    let isolation = Isolation::of(Some(&[Isolator::Posix])).unwrap();
    home.isolation = Arc::new(isolation.with_networks(told(home.dir.path())));
    Some(home)
}

/// Runs `work` in the network namespace of a process.
pub fn within<T: Send + 'static>(pid: u32, work: impl FnOnce() -> T + Send + 'static) -> T {
    in_namespace(&format!("/proc/{pid}/ns/net"), work)
}

/// Runs `work` in the network namespace at this path.
pub fn in_namespace<T: Send + 'static>(path: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let space = File::open(path).unwrap();
    let thread = std::thread::spawn(move || {
        let kind = Some(LinkNameSpaceType::Network);
        rustix::thread::move_into_link_name_space(space.as_fd(), kind).unwrap();
        work()
    });
    thread.join().unwrap()
}

/// An unused port of this machine.
fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().port()
}

/// Waits until a task has ended and its network is cleaned up.
fn end(life: &Life, session: &mut Session, home: &Home, task: &TaskKey) {
    let kill = MasterMessage::Kill {
        fence: session.fence,
        task: task.clone(),
        grace: Some(Duration::ZERO),
    };
    life.say(session, kill);
    while !life.updates(session, 1)[0].state.is_terminal() {}
    let container = ContainerId::of(AGENT, task.launch);
    let left = [
        PathBuf::from(format!("/run/netns/shoal-{container}")),
        home.data().join(format!("networks/{container}.json")),
    ];
    until("a task's network is gone", || {
        left.iter().all(|path| !path.exists())
    });
}

/// Starts a task in this network, and returns its first process and its address.
fn run(
    life: &Life,
    session: &mut Session,
    task: &TaskKey,
    line: &str,
    network: Network,
) -> (u32, Joined) {
    let demands = [
        Demand::Networks(vec![network]),
        Demand::Hostname(Arc::from("web-1")),
    ];
    launch(life, session, task, shell(line), &demands);
    let running = life.updates(session, 2).remove(1);
    assert_eq!(running.state, TaskState::Running, "{running:?}");
    let [joined] = running.source.networks() else {
        panic!("it is in one network: {running:?}");
    };
    let seen = life
        .runtime
        .block_on(life.executor.window.snapshot())
        .unwrap();
    (seen.pids[task], joined.clone())
}

/// Asserts that a connection to the host's `port` reaches `listener`.
fn assert_forwarded(port: u16, listener: &TcpListener) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let (mut other, _) = listener.accept().unwrap();
    other.write_all(b"hello").unwrap();
    drop(other);
    let mut received = String::new();
    stream.read_to_string(&mut received).unwrap();
    assert_eq!(received, "hello");
}

/// Flushes the bridge's nftables table and waits until the agent maps `port` again. Returns the bridge's name.
fn reload_firewall(home: &Home, port: u16) -> String {
    let file = fs::read(home.data().join("networks/bridge.json")).unwrap();
    let known: Value = serde_json::from_slice(&file).unwrap();
    let table = known["device"].as_str().unwrap();
    let mut nft = std::process::Command::new("nft");
    nft.args(["flush", "table", "ip", table]);
    assert!(nft.status().unwrap().success());
    until("the port is mapped again", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    table.to_owned()
}

#[test]
fn ports_of_the_machine_lead_to_tasks_in_its_bridge() {
    let Some(home) = connected(|_| Networking::default()) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let (task, port) = (key("t", 1), free_port());
    let mapping = |transport| PortMapping {
        host: port,
        container: 80,
        transport,
    };
    let bridge = Network {
        ports: Transport::ALL.map(mapping).to_vec(),
        ..Network::default()
    };
    let line =
        "test $(cat /proc/sys/kernel/hostname) = web-1 && grep web-1 /etc/hosts && exec sleep 1000";
    let (pid, joined) = run(&life, &mut session, &task, line, bridge);
    assert!(joined.is_local && &*joined.name == "mesos-bridge");
    let listener = within(pid, || TcpListener::bind("0.0.0.0:80").unwrap());
    let datagrams = within(pid, || UdpSocket::bind("0.0.0.0:80").unwrap());
    let greet = || assert_forwarded(port, &listener);
    greet();
    let client = UdpSocket::bind("127.0.0.1:0").unwrap();
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    client.connect(("127.0.0.1", port)).unwrap();
    client.send(b"ping").unwrap();
    let mut bytes = [0; 8];
    let (length, from) = datagrams.recv_from(&mut bytes).unwrap();
    datagrams.send_to(&bytes[..length], from).unwrap();
    assert_eq!(client.recv(&mut bytes).unwrap(), 4);
    // A restarted agent recovers the assigned addresses.
    life.crash();
    let mut life = Life::start(&home, 2);
    let mut session = life.session();
    greet();
    let other = key("t", 2);
    let line = "exec sleep 1000";
    let (pid, second) = run(&life, &mut session, &other, line, Network::default());
    assert_ne!(joined.addresses, second.addresses);
    let to = SocketAddr::new(joined.addresses[0], 80);
    within(pid, move || {
        TcpStream::connect_timeout(&to, PATIENCE).unwrap()
    });
    // The bridge is removed with its last task.
    let device = Path::new("/sys/class/net").join(reload_firewall(&home, port));
    client.send(b"ping").unwrap();
    end(&life, &mut session, &home, &task);
    assert!(device.exists());
    // The client's UDP flow follows the port to the next task.
    let successor = key("t", 3);
    let bridge = Network {
        ports: vec![mapping(Transport::Udp)],
        ..Network::default()
    };
    let (pid, _) = run(&life, &mut session, &successor, line, bridge);
    let datagrams = within(pid, || UdpSocket::bind("0.0.0.0:80").unwrap());
    datagrams.set_read_timeout(Some(PATIENCE)).unwrap();
    client.send(b"again").unwrap();
    assert_eq!(datagrams.recv(&mut bytes).unwrap(), 5);
    end(&life, &mut session, &home, &successor);
    end(&life, &mut session, &home, &other);
    until("the bridge is gone", || !device.exists());
}

/// As the containers of a pod are.
#[test]
fn tasks_of_a_group_find_each_other_on_their_own_machine() {
    let Some(home) = connected(|_| Networking::default()) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let bridge = Demand::Networks(vec![Network::default()]);
    let tasks = ["one", "two"].map(|name| (name, "exec sleep 1000", bridge.clone()));
    let executor = launch_group(&life, &mut session, (21, Resources::new()), &tasks);
    let updates = life.updates(&mut session, 6);
    let running = updates.iter().filter(|one| one.state == TaskState::Running);
    let networks = running.map(|one| one.source.networks());
    let networks: Vec<&[Joined]> = networks.filter(|all| !all.is_empty()).collect();
    assert!(
        networks.len() == 2 && networks[0] == networks[1],
        "{updates:?}"
    );
    let seen = life
        .runtime
        .block_on(life.executor.window.snapshot())
        .unwrap();
    let pid = |name, launch| seen.pids[&key(name, launch)];
    let _listener = within(pid("one", 22), || {
        TcpListener::bind("127.0.0.1:80").unwrap()
    });
    within(pid("two", 23), || {
        TcpStream::connect("127.0.0.1:80").unwrap()
    });
    let kill = MasterMessage::Kill {
        fence: session.fence,
        task: executor.clone(),
        grace: None,
    };
    life.say(&mut session, kill);
    let container = ContainerId::of(AGENT, executor.launch);
    let space = PathBuf::from(format!("/run/netns/shoal-{container}"));
    until("their network is gone", || !space.exists());
}

/// A fake CNI plugin, for machines without Debian's. It assigns and releases an address.
const STAND_IN: &str = r#"#!/bin/sh
folder=$(dirname "$0")/ipam/far
mkdir -p "$folder"
case $CNI_COMMAND in
ADD) touch "$folder/10.217.9.2"
  echo '{"cniVersion": "0.4.0", "ips": [{"version": "4", "address": "10.217.9.2/24"}]}' ;;
DEL) rm -f "$folder/10.217.9.2" ;;
esac
"#;

#[test]
fn plugins_connect_tasks_and_are_told_of_their_end() {
    const DEBIAN: &str = "/usr/lib/cni";
    let told = |folder: &Path| {
        let ipam = folder.join("ipam");
        let config = json!({
            "cniVersion": "0.4.0",
            "name": "far",
            "type": "ptp",
            "ipam": { "type": "host-local", "subnet": "10.217.9.0/24", "dataDir": ipam },
        });
        fs::write(folder.join("far.conf"), config.to_string()).unwrap();
        let has_plugins = Path::new(DEBIAN).join("ptp").exists();
        if !has_plugins {
            // Another process writes it, because a concurrent fork could inherit the open file.
            let program = folder.join("ptp");
            let mut writer = std::process::Command::new("sh")
                .args(["-c", r#"cat > "$0" && chmod 755 "$0""#])
                .arg(program)
                .stdin(std::process::Stdio::piped())
                .spawn()
                .unwrap();
            writer
                .stdin
                .take()
                .unwrap()
                .write_all(STAND_IN.as_bytes())
                .unwrap();
            assert!(writer.wait().unwrap().success());
        }
        Networking {
            configs: Some(folder.to_owned()),
            plugins: Folders(vec![folder.to_owned(), PathBuf::from(DEBIAN)]),
            ..Networking::default()
        }
    };
    let Some(home) = connected(told) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let far = Network {
        name: Some(Arc::from("far")),
        ..Network::default()
    };
    // Network names are machine-wide, so concurrent tests use different launch indexes.
    let task = key("t", 11);
    let (_, joined) = run(&life, &mut session, &task, "exec sleep 1000", far);
    let address = joined.addresses[0];
    let IpAddr::V4(own) = address else {
        panic!("{address} is of the subnet");
    };
    assert_eq!(
        own.octets()[..3],
        Ipv4Addr::new(10, 217, 9, 0).octets()[..3]
    );
    let lease = home.dir.path().join("ipam/far").join(address.to_string());
    assert!(lease.exists() && !joined.is_local);
    end(&life, &mut session, &home, &task);
    assert!(!lease.exists(), "the plugin was not told");
    // An unknown network is refused, and the error names it.
    let other = Network {
        name: Some(Arc::from("nowhere")),
        ..Network::default()
    };
    let (task, demands) = (key("t", 12), [Demand::Networks(vec![other])]);
    launch(&life, &mut session, &task, shell("true"), &demands);
    let failed = life.updates(&mut session, 2).remove(1);
    assert_eq!(failed.reason, Some(Reason::ContainerLaunchFailed));
    assert!(failed.message.contains("'nowhere'"), "{}", failed.message);
}
