//! Machines of one's own: network namespaces behind one switch, between which the network can be cut.
//!
//! Nothing of it touches the network of this machine: the switch is in a namespace, too, and whoever made it is there.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// How many sets of machines this process has had.
static MADE: AtomicU32 = AtomicU32::new(0);

/// So many machines, and the switch between them.
#[derive(Debug)]
pub struct Islands {
    prefix: String,
    count: usize,
}

/// Why there can be none here, if that is so.
///
/// # Errors
/// What is missing.
pub fn possible() -> Result<(), String> {
    for program in ["ip", "iptables"] {
        run(program, &["-V"])?;
    }
    let name = format!("shoal-{}-try", std::process::id());
    run("ip", &["netns", "add", &name])?;
    run("ip", &["netns", "exec", &name, "iptables", "-L", "-n"])?;
    run("ip", &["netns", "del", &name])
}

fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output();
    let output = output.map_err(|why| format!("{program} cannot be run: {why}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    match output.status.success() {
        true => Ok(()),
        false => Err(format!(
            "{program} {}: {}",
            arguments.join(" "),
            said.trim()
        )),
    }
}

fn must(program: &str, arguments: &[&str]) {
    run(program, arguments).unwrap_or_else(|why| panic!("{why}"));
}

impl Islands {
    /// Makes them. From here on this thread, and whatever it starts, is at the switch.
    pub fn new(count: usize) -> Islands {
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let islands = Islands {
            prefix: format!("shoal-{}-{number}", std::process::id()),
            count,
        };
        let switch = islands.switch();
        must("ip", &["netns", "add", &switch]);
        let within = |arguments: &[&str]| must("ip", &[&["-n", &switch], arguments].concat());
        within(&["link", "set", "lo", "up"]);
        within(&["link", "add", "switch", "type", "bridge"]);
        within(&["addr", "add", "10.73.0.254/24", "dev", "switch"]);
        within(&["link", "set", "switch", "up"]);
        for number in 0..count {
            let (name, port) = (islands.name(number), format!("port{number}"));
            must("ip", &["netns", "add", &name]);
            within(&[
                "link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", &name,
            ]);
            within(&["link", "set", &port, "master", "switch", "up"]);
            let address = format!("{}/24", address(number));
            must("ip", &["-n", &name, "addr", "add", &address, "dev", "eth0"]);
            must("ip", &["-n", &name, "link", "set", "eth0", "up"]);
            must("ip", &["-n", &name, "link", "set", "lo", "up"]);
        }
        let place = File::open(format!("/run/netns/{switch}")).expect("a namespace has a file");
        move_into_link_name_space(place.as_fd(), Some(LinkNameSpaceType::Network))
            .expect("root may go there");
        islands
    }

    fn switch(&self) -> String {
        format!("{}-switch", self.prefix)
    }

    /// Which namespace a machine is.
    fn name(&self, number: usize) -> String {
        format!("{}-{number}", self.prefix)
    }

    /// A program that runs on a machine.
    pub fn command(&self, number: usize, program: &std::path::Path) -> Command {
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", &self.name(number)])
            .arg(program);
        command
    }

    /// Drops whatever goes from one group to the other, in both directions.
    pub fn cut(&self, group: &[usize], rest: &[usize]) {
        for (to, from) in [(group, rest), (rest, group)] {
            for to in to {
                for from in from {
                    let (name, from) = (self.name(*to), address(*from));
                    let rule = ["iptables", "-A", "INPUT", "-s", &from, "-j", "DROP", "-w"];
                    must("ip", &[&["netns", "exec", &name], &rule[..]].concat());
                }
            }
        }
    }

    /// Moves machines to a private network behind `router`, which masquerades their connections. This thread is on
    /// both networks.
    pub fn put_behind_nat(&self, router: usize, machines: &[usize]) {
        let (switch, gateway) = (self.switch(), private_address(router));
        let router = self.name(router);
        let on = |name: &str, line: &str| {
            let words = ["netns", "exec", name].into_iter().chain(line.split(' '));
            must("ip", &words.collect::<Vec<_>>());
        };
        on(&switch, "ip link add lan type bridge");
        on(&switch, &format!("ip addr add {PRIVATE_CLIENT}/24 dev lan"));
        on(&switch, "ip link set lan up");
        on(
            &switch,
            &format!("ip link add router type veth peer name eth1 netns {router}"),
        );
        on(&switch, "ip link set router master lan up");
        on(&router, &format!("ip addr add {gateway}/24 dev eth1"));
        on(&router, "ip link set eth1 up");
        let forward = "echo 1 > /proc/sys/net/ipv4/ip_forward";
        must("ip", &["netns", "exec", &router, "sh", "-c", forward]);
        on(
            &router,
            "iptables -w -t nat -A POSTROUTING -o eth0 -j MASQUERADE",
        );
        for number in machines {
            let (name, own) = (self.name(*number), private_address(*number));
            on(&switch, &format!("ip link set port{number} master lan"));
            on(&name, "ip addr flush dev eth0");
            on(&name, &format!("ip addr add {own}/24 dev eth0"));
            on(&name, &format!("ip route add default via {gateway}"));
        }
    }

    /// Makes a router drop all that it would forward.
    pub fn cut_uplink(&self, router: usize) {
        let rule = ["iptables", "-w", "-A", "FORWARD", "-j", "DROP"];
        must(
            "ip",
            &[&["netns", "exec", &self.name(router)], &rule[..]].concat(),
        );
    }

    /// All hear each other again.
    pub fn heal(&self) {
        for number in 0..self.count {
            let name = self.name(number);
            must("ip", &["netns", "exec", &name, "iptables", "-F", "-w"]);
        }
    }
}

/// Where a machine is.
pub fn address(number: usize) -> String {
    format!("10.73.0.{}", number + 1)
}

/// The address of the test's thread behind the NAT.
pub const PRIVATE_CLIENT: &str = "192.168.73.254";

/// The address of a machine behind the NAT.
pub fn private_address(number: usize) -> String {
    format!("192.168.73.{}", number + 1)
}

impl Drop for Islands {
    fn drop(&mut self) {
        for name in (0..self.count)
            .map(|number| self.name(number))
            .chain([self.switch()])
        {
            // What is left of a test that failed early may be less than all.
            let _gone = run("ip", &["netns", "del", &name]);
        }
    }
}
