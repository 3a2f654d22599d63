//! Runs plugins of the Container Network Interface (CNI).
//!
//! Source: the CNI specification, versions 0.3.1 to 1.0.0; and Mesos, for the content of `args`.

use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use shoal_api::limits::ADDRESSES_PER_NETWORK;
use shoal_api::network::{Network, PortMapping};

use super::tools;

/// The supported CNI versions.
const VERSIONS: [&str; 3] = ["0.3.1", "0.4.0", "1.0.0"];
/// Mesos' port mapping plugin, which does not declare the `portMappings` capability.
const PORT_MAPPER: &str = "mesos-cni-port-mapper";

/// A network's CNI configuration, with a task's ports and labels. It is persisted while the task is
/// attached.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The name of the network.
    pub name: String,
    version: String,
    /// The configuration of each plugin, in call order.
    plugins: Vec<Map<String, Value>>,
    /// The directories with the plugins' binaries.
    folders: Vec<PathBuf>,
    /// The task's port mappings.
    pub ports: Vec<PortMapping>,
    labels: Vec<(String, String)>,
}

/// The attachment that a plugin creates or removes.
#[derive(Clone, Copy, Debug)]
pub struct End<'a> {
    /// The task's container.
    pub container: &'a str,
    /// The path of the network namespace. `None` if it does not exist.
    pub space: Option<&'a Path>,
    /// The interface name inside the namespace.
    pub interface: &'a str,
}

impl Plan {
    /// Finds the configuration of the `wanted` network in the directory `configs`.
    ///
    /// # Errors
    /// No file defines it, or its configuration is unusable.
    pub fn find(configs: &Path, folders: &[PathBuf], wanted: &Network) -> Result<Plan, String> {
        let name = wanted.name.as_deref().unwrap_or_default();
        let unreadable = |error: io::Error| format!("cannot read {}: {error}", configs.display());
        let mut files: Vec<PathBuf> = fs::read_dir(configs)
            .and_then(|entries| {
                entries
                    .map(|entry| entry.map(|entry| entry.path()))
                    .collect()
            })
            .map_err(unreadable)?;
        files.sort();
        for file in files.iter().filter(|file| is_config(file)) {
            let text = fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
            let text = shoal_host::text::to_utf8(&text);
            // A malformed file must not block the other networks.
            let Ok(config) = serde_json::from_slice::<Map<String, Value>>(&text) else {
                tracing::warn!(file = %file.display(), "a network configuration is not a JSON object");
                continue;
            };
            if config.get("name").and_then(Value::as_str) == Some(name) {
                let plan = Plan::of(config, folders, wanted);
                return plan.map_err(|why| format!("{}: {why}", file.display()));
            }
        }
        Err(format!(
            "no file in {} defines a network with that name",
            configs.display()
        ))
    }

    fn of(
        mut config: Map<String, Value>,
        folders: &[PathBuf],
        wanted: &Network,
    ) -> Result<Plan, String> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let version = config.get("cniVersion").and_then(text).unwrap_or_default();
        if !VERSIONS.contains(&version.as_str()) {
            return Err(format!(
                "cniVersion '{version}' is not supported; supported versions: {}",
                VERSIONS.join(", ")
            ));
        }
        let plugins = match config.remove("plugins") {
            Some(Value::Array(list)) => list.into_iter().map(|plugin| match plugin {
                Value::Object(plugin) => Ok(plugin),
                _ => Err("an entry of `plugins` is not an object".to_owned()),
            }),
            Some(_) => return Err("`plugins` is not a list".to_owned()),
            None => return Plan::with(vec![config], version, folders, wanted),
        };
        let plugins = plugins.collect::<Result<Vec<_>, _>>()?;
        Plan::with(plugins, version, folders, wanted)
    }

    fn with(
        plugins: Vec<Map<String, Value>>,
        version: String,
        folders: &[PathBuf],
        wanted: &Network,
    ) -> Result<Plan, String> {
        if !plugins.iter().any(takes_ports) && !wanted.ports.is_empty() {
            return Err(
                "none of its plugins can map host ports (capability portMappings): remove the host ports"
                    .to_owned(),
            );
        }
        let labels = wanted.labels.iter();
        Ok(Plan {
            name: wanted.name.as_deref().unwrap_or_default().to_owned(),
            version,
            plugins,
            folders: folders.to_vec(),
            ports: wanted.ports.clone(),
            labels: labels
                .map(|(key, value)| (key.to_string(), value.to_string()))
                .collect(),
        })
    }

    /// Attaches a namespace to the network, and returns the result of the last plugin.
    ///
    /// # Errors
    /// A plugin failed, or no address was assigned. Earlier plugins are not undone.
    pub fn add(&self, end: End<'_>) -> Result<Value, String> {
        let mut result = Value::Null;
        for plugin in &self.plugins {
            result = self.call("ADD", plugin, end, &result)?;
        }
        match addresses(&result).is_empty() {
            true => Err(format!(
                "network '{}' assigned no address to the task",
                self.name
            )),
            false => Ok(result),
        }
    }

    /// Detaches a namespace, even if it is only partly attached or does not exist.
    ///
    /// # Errors
    /// The error of the first plugin that failed. All plugins are still called.
    pub fn remove(&self, end: End<'_>, result: &Value) -> Result<(), String> {
        // CNI 0.3.1 has no `prevResult` for DEL.
        let nothing = Value::Null;
        let known = match self.version == VERSIONS[0] {
            true => &nothing,
            false => result,
        };
        let mut outcome = Ok(());
        for plugin in self.plugins.iter().rev() {
            let removed = self.call("DEL", plugin, end, known).map(drop);
            outcome = outcome.and(removed);
        }
        outcome
    }

    fn call(
        &self,
        order: &str,
        plugin: &Map<String, Value>,
        end: End<'_>,
        before: &Value,
    ) -> Result<Value, String> {
        let kind = plugin
            .get("type")
            .and_then(Value::as_str)
            .unwrap_or_default();
        let about = format!("plugin '{kind}' of network '{}'", self.name);
        let plain = |kind: &str| !kind.is_empty() && !kind.contains(['/', '\0']);
        let mut places = self.folders.iter().map(|folder| folder.join(kind));
        let program = places.find(|program| plain(kind) && program.is_file());
        let program = program.ok_or_else(|| {
            let folders: Vec<String> = self
                .folders
                .iter()
                .map(|f| f.display().to_string())
                .collect();
            format!("{about} was not found in {}", folders.join(", "))
        })?;
        let folders = std::env::join_paths(&self.folders).unwrap_or_default();
        let mut command = Command::new(program);
        command
            .env("CNI_COMMAND", order)
            .env("CNI_CONTAINERID", end.container)
            .env("CNI_NETNS", end.space.unwrap_or(Path::new("")))
            .env("CNI_IFNAME", end.interface)
            .env("CNI_PATH", folders);
        let config = self.config(plugin, before).to_string();
        let output = tools::finish(&mut command, config.as_bytes())
            .map_err(|error| format!("cannot run {about}: {error}"))?;
        let said = serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default();
        if output.status.success() {
            return Ok(said);
        }
        let why = [&said["msg"], &said["details"]];
        let why: Vec<&str> = why.iter().filter_map(|part| part.as_str()).collect();
        let errors = String::from_utf8_lossy(&output.stderr);
        let why = match why.is_empty() {
            true => errors.trim().to_owned(),
            false => why.join(": "),
        };
        Err(format!("{about} failed ({}): {why}", output.status))
    }

    /// The JSON for a plugin's standard input.
    fn config(&self, plugin: &Map<String, Value>, before: &Value) -> Value {
        let mut config = plugin.clone();
        config.insert("cniVersion".to_owned(), json!(self.version));
        config.insert("name".to_owned(), json!(self.name));
        if !before.is_null() {
            config.insert("prevResult".to_owned(), before.clone());
        }
        if is_capable(plugin) && !self.ports.is_empty() {
            let ports = self.ports.iter().map(|port| {
                json!({
                    "hostPort": port.host,
                    "containerPort": port.container,
                    "protocol": port.transport.as_str(),
                })
            });
            let ports = ports.collect::<Vec<_>>();
            config.insert("runtimeConfig".to_owned(), json!({ "portMappings": ports }));
        }
        let args = config.entry("args").or_insert_with(|| json!({}));
        if let Some(args) = args.as_object_mut() {
            let info = json!({ "network_info": self.info() });
            args.insert("org.apache.mesos".to_owned(), info);
        }
        Value::Object(config)
    }

    /// The network as Mesos describes it to plugins.
    fn info(&self) -> Value {
        let ports = self.ports.iter().map(|port| {
            json!({
                "host_port": port.host,
                "container_port": port.container,
                "protocol": port.transport.as_str(),
            })
        });
        let labels = self.labels.iter();
        let labels = labels.map(|(key, value)| json!({ "key": key, "value": value }));
        json!({
            "name": self.name,
            "port_mappings": ports.collect::<Vec<_>>(),
            "labels": { "labels": labels.collect::<Vec<_>>() },
        })
    }
}

fn is_config(file: &Path) -> bool {
    let kind = file.extension().and_then(|kind| kind.to_str());
    matches!(kind, Some("conf" | "conflist" | "json"))
}

/// Whether a plugin declares the `portMappings` capability.
fn is_capable(plugin: &Map<String, Value>) -> bool {
    let all = plugin.get("capabilities");
    all.is_some_and(|all| all["portMappings"] == true)
}

fn takes_ports(plugin: &Map<String, Value>) -> bool {
    is_capable(plugin) || plugin.get("type").and_then(Value::as_str) == Some(PORT_MAPPER)
}

/// The addresses in a CNI result.
pub fn addresses(result: &Value) -> Vec<IpAddr> {
    let all = result["ips"].as_array();
    let all = all.into_iter().flatten().filter_map(|ip| {
        let address = ip["address"].as_str()?;
        address.split('/').next()?.parse().ok()
    });
    all.take(ADDRESSES_PER_NETWORK).collect()
}

/// A task's `resolv.conf`, if the CNI result has name servers.
pub fn resolver(result: &Value) -> Option<String> {
    let dns = &result["dns"];
    let words = |name: &str| {
        let list = dns[name].as_array();
        let list = list.into_iter().flatten().filter_map(Value::as_str);
        list.map(str::to_owned).collect::<Vec<String>>()
    };
    let servers = words("nameservers");
    if servers.is_empty() {
        return None;
    }
    let mut lines: Vec<String> = servers
        .iter()
        .map(|one| format!("nameserver {one}"))
        .collect();
    lines.extend(
        dns["domain"]
            .as_str()
            .map(|domain| format!("domain {domain}")),
    );
    for name in ["search", "options"] {
        let list = words(name);
        lines.extend((!list.is_empty()).then(|| format!("{name} {}", list.join(" "))));
    }
    Some(lines.join("\n") + "\n")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::network::Transport;

    use super::*;

    /// A mock plugin that records its calls.
    const PLUGIN: &str = r#"#!/bin/sh
log=$(dirname "$0")/log
echo "$(basename "$0") $CNI_COMMAND $CNI_CONTAINERID $CNI_IFNAME $CNI_NETNS" >> "$log"
cat > "$(dirname "$0")/$(basename "$0").$CNI_COMMAND"
[ -e "$(dirname "$0")/broken" ] && echo '{"code": 7, "msg": "no luck", "details": "today"}' && exit 1
[ "$CNI_COMMAND" = ADD ] && echo '{"cniVersion": "1.0.0", "ips": [{"address": "10.9.0.2/24"}],
  "dns": {"nameservers": ["10.9.0.1"], "search": ["a", "b"]}}'
exit 0
"#;

    fn network(ports: Vec<PortMapping>) -> Network {
        Network {
            name: Some(Arc::from("far")),
            ports,
            labels: vec![(Arc::from("a"), Arc::from("b"))],
        }
    }

    fn config(folder: &Path, text: &Value) {
        fs::write(folder.join("10-far.conflist"), text.to_string()).unwrap();
    }

    const END: End<'_> = End {
        container: "c",
        space: None,
        interface: "eth0",
    };

    #[test]
    fn plugins_are_called_in_order_and_back() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        for name in ["first", "second"] {
            let program = path.join(name).display().to_string();
            // Write it in another process: a child that this one is forking would inherit the open
            // file.
            let write = r#"cat > "$0" && chmod 755 "$0""#;
            tools::run("sh", &["-c", write, &program], PLUGIN).unwrap();
        }
        fs::write(path.join("00-broken.conf"), "{").unwrap();
        let second = json!({ "type": "second", "capabilities": { "portMappings": true } });
        config(
            path,
            &json!({ "name": "far", "cniVersion": "1.0.0", "plugins": [{ "type": "first" }, second] }),
        );
        let port = PortMapping {
            host: 31000,
            container: 80,
            transport: Transport::Tcp,
        };
        let plan = Plan::find(path, &[path.to_owned()], &network(vec![port])).unwrap();
        let result = plan.add(END).unwrap();
        assert_eq!(addresses(&result), [IpAddr::from([10, 9, 0, 2])]);
        assert_eq!(
            resolver(&result).unwrap(),
            "nameserver 10.9.0.1\nsearch a b\n"
        );
        plan.remove(END, &result).unwrap();
        let log = fs::read_to_string(path.join("log")).unwrap();
        let calls: Vec<&str> = log.lines().map(str::trim_end).collect();
        assert_eq!(
            calls,
            [
                "first ADD c eth0",
                "second ADD c eth0",
                "second DEL c eth0",
                "first DEL c eth0"
            ]
        );
        let read = |name: &str| -> Value {
            serde_json::from_slice(&fs::read(path.join(name)).unwrap()).unwrap()
        };
        let (first, second) = (read("first.ADD"), read("second.ADD"));
        assert!(first["prevResult"].is_null() && first["runtimeConfig"].is_null());
        assert_eq!(second["prevResult"]["ips"][0]["address"], "10.9.0.2/24");
        assert_eq!(
            second["runtimeConfig"]["portMappings"][0]["hostPort"],
            31000
        );
        assert_eq!(read("first.DEL")["prevResult"], result);
        let info = &first["args"]["org.apache.mesos"]["network_info"];
        assert_eq!(info["labels"]["labels"][0]["key"], "a");
        fs::write(path.join("broken"), "").unwrap();
        let why = plan.add(END).unwrap_err();
        assert!(
            why.contains("'first'") && why.ends_with("no luck: today"),
            "{why}"
        );
    }

    #[test]
    fn what_cannot_be_made_is_refused_with_its_reason() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        let port = PortMapping {
            host: 31000,
            container: 80,
            transport: Transport::Tcp,
        };
        let find = |ports: Vec<PortMapping>| Plan::find(path, &[path.to_owned()], &network(ports));
        assert!(find(Vec::new()).unwrap_err().contains("with that name"));
        config(path, &json!({ "name": "far", "type": "x" }));
        assert!(find(Vec::new()).unwrap_err().contains("cniVersion"));
        config(
            path,
            &json!({ "name": "far", "type": "x", "cniVersion": "0.4.0" }),
        );
        assert!(find(vec![port]).unwrap_err().contains("portMappings"));
        let why = find(Vec::new()).unwrap().add(END).unwrap_err();
        assert!(
            why.contains("'x'") && why.contains("was not found in"),
            "{why}"
        );
    }
}
