//! Checks the prerequisites of task networks on an agent.

use shoal_agent_shell::runtime::network::{self, forwarding};
use shoal_config::node::NodeConfig;

use super::{Finding, note, ok};

/// Checks for the programs that create networks, and for the configured directories.
pub fn look(config: &NodeConfig, findings: &mut Vec<Finding>) {
    if !config.roles.agent {
        return;
    }
    let missing = network::missing();
    findings.push(match missing.is_empty() {
        true => ok("networks of tasks", "nft is installed"),
        false => {
            let packages: Vec<&str> = missing.iter().map(|(_, package)| *package).collect();
            let programs: Vec<&str> = missing.iter().map(|(program, _)| *program).collect();
            note(
                "networks of tasks",
                format!("missing: {}", programs.join(", ")),
                format!(
                    "tasks that request a container network are refused: install {}",
                    packages.join(" and ")
                ),
            )
        }
    });
    findings.extend(routing().into_iter().chain(firewalld()));
    let told = &config.isolation.networks;
    let folders = told.configs.iter().chain(&told.plugins.0);
    let absent = folders.filter(|folder| !folder.is_dir());
    let absent: Vec<String> = absent.map(|folder| folder.display().to_string()).collect();
    if told.configs.is_some() && !absent.is_empty() {
        findings.push(note(
            "networks of plugins",
            format!("no such directory: {}", absent.join(", ")),
            "see network_cni_config_dir and network_cni_plugins_dir",
        ));
    }
}

fn routing() -> Option<Finding> {
    let to_route = "if it should route, set net.ipv4.ip_forward=1 in /etc/sysctl.d";
    if forwarding::is_restricted() {
        let found =
            format!("the host forwards only for containers and virtual machines; {to_route}");
        return Some(ok("forwarding", found));
    }
    let remedy = format!(
        "run `sysctl net.ipv4.ip_forward=0`, and the agent turns it on again for its containers only; {to_route}"
    );
    forwarding::is_open().then(|| {
        note(
            "forwarding",
            "the host routes between all its networks",
            remedy,
        )
    })
}

fn firewalld() -> Option<Finding> {
    let uplink = forwarding::unzoned_uplink()?;
    Some(note(
        "firewall",
        format!(
            "firewalld has {uplink} in no zone, and so rejects the outbound traffic of containers"
        ),
        format!(
            "run `firewall-cmd --permanent --add-interface={uplink}` and `firewall-cmd --reload`"
        ),
    ))
}
