//! What an agent needs to make networks for its tasks.

use shoal_agent_shell::runtime::network;
use shoal_config::node::NodeConfig;

use super::{Finding, note, ok};

/// Looks for the programs that make them, and for the folders that an agent is told of.
pub fn look(config: &NodeConfig, findings: &mut Vec<Finding>) {
    if !config.roles.agent {
        return;
    }
    let missing = network::missing();
    findings.push(match missing.is_empty() {
        true => ok("networks of tasks", "ip and nft are installed"),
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
