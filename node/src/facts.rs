//! The node's startup settings under their Mesos names, for `/flags` and GET_FLAGS.
//!
//! Mesos flags that have no equivalent in Shoal are omitted.

use std::path::{Path, PathBuf};

use shoal_agent_shell::runtime::Isolation;
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::{Attribute, AttributeValue, Value};
use shoal_auth::credentials::Realm;
use shoal_config::node::{Listen, NodeConfig};
use shoal_mesos::codec::Codec;
use shoal_serve_core::facts::Facts;

/// Collects the settings of a node with this configuration and task isolation.
pub fn of(config: &NodeConfig, isolation: &Isolation) -> Facts {
    let no = || "false".to_owned();
    let asks = |realm| {
        let known = config.credentials.as_ref();
        known.is_some_and(|known| known.asks_for(realm)).to_string()
    };
    let mut master_flags = common(&config.http, &config.data);
    master_flags.extend([
        ("authenticate_agents", no()),
        ("authenticate_frameworks", no()),
        ("authenticate_http_frameworks", asks(Realm::Frameworks)),
        ("cluster", config.cluster.as_str().to_owned()),
    ]);
    let mut agent_flags = common(&config.agent_http, &config.data.join("agent"));
    agent_flags.extend([
        ("attributes", attributes(&config.attributes)),
        ("authenticate_http_executors", asks(Realm::Executors)),
        (
            "enforce_container_disk_quota",
            config.storage.enforces_quota.to_string(),
        ),
        (
            "fetcher_cache_size",
            shoal_api::size::write(config.storage.fetched_bytes),
        ),
        (
            "gc_delay",
            format!("{}secs", config.storage.kept.as_secs_f64()),
        ),
        (
            "gc_disk_headroom",
            (f64::from(config.storage.headroom) / 1000.0).to_string(),
        ),
        ("resources", config.resources.to_string()),
        ("switch_user", isolation.switches_users().to_string()),
    ]);
    for flags in [&mut master_flags, &mut agent_flags] {
        flags.extend([
            ("authenticate_http_readonly", asks(Realm::ReadOnly)),
            ("authenticate_http_readwrite", asks(Realm::ReadWrite)),
            ("log_dir", log_dir(config).display().to_string()),
        ]);
    }
    agent_flags.extend(isolators(isolation));
    if let Some(domain) = &config.domain {
        let message = Codec::Json.encode(&shoal_mesos::master::domain(domain));
        let text = String::from_utf8_lossy(&message).into_owned();
        master_flags.push(("domain", text.clone()));
        agent_flags.push(("domain", text));
    }
    master_flags.sort_unstable();
    agent_flags.sort_unstable();
    Facts {
        cluster: config.cluster.as_str().to_owned(),
        domain: config.domain.clone(),
        data: config.data.clone(),
        upgrade_keys: config.host.upgrade_keys.clone(),
        host: host(config),
        hosts: hosts(config),
        channels: config.notify.clone(),
        kv_quota: config.kv.quota,
        chaos_max_percent: config.chaos.max_percent,
        libprocess: config.libprocess,
        libprocess_networks: config.libprocess_networks.clone(),
        master_flags,
        agent_flags,
    }
}

fn host(config: &NodeConfig) -> shoal_serve_core::facts::HostFacts {
    shoal_serve_core::facts::HostFacts {
        allows_access: config.host.allows_access,
        reboot_command: config.host.reboot_command.clone(),
        pre_reboot_command: config.host.pre_reboot_command.clone(),
        address: Some(config.gossip_advertise.ip()),
    }
}

/// The node's own names, and those in `http_hosts`.
fn hosts(config: &NodeConfig) -> Vec<String> {
    let uname = rustix::system::uname();
    let own = [
        &*uname.nodename().to_string_lossy(),
        config.name.as_str(),
        &config.http.advertise.host,
        &config.agent_http.advertise.host,
    ]
    .map(str::to_ascii_lowercase);
    own.into_iter().chain(config.http_hosts.clone()).collect()
}

/// The directory with the copy of the node's log.
pub fn log_dir(config: &NodeConfig) -> PathBuf {
    let directory = config.data.join("logs");
    std::path::absolute(&directory).unwrap_or(directory)
}

/// Describes the task isolation as Mesos flags.
fn isolators(isolation: &Isolation) -> [(&'static str, String); 3] {
    let all = isolation.isolators();
    let with_quota = all.contains(&Isolator::Quota);
    let known = all
        .iter()
        .filter(|isolator| !matches!(isolator, Isolator::Posix | Isolator::Quota));
    let words: Vec<&str> = known.map(|isolator| isolator.as_str()).collect();
    let (launcher, words) = match words.is_empty() {
        true => ("posix", "posix/cpu,posix/mem".to_owned()),
        false => ("linux", words.join(",")),
    };
    [
        ("cgroups_enable_cfs", with_quota.to_string()),
        ("isolation", words),
        ("launcher", launcher.to_owned()),
    ]
}

/// The flags that masters and agents share.
fn common(listen: &Listen, work: &Path) -> Vec<(&'static str, String)> {
    vec![
        ("hostname", listen.advertise.host.to_string()),
        ("ip", listen.bind.ip().to_string()),
        ("port", listen.bind.port().to_string()),
        ("work_dir", work.display().to_string()),
    ]
}

/// Formats attributes in the syntax of `--attributes`.
fn attributes(list: &[Attribute]) -> String {
    let texts = list.iter().filter_map(|attribute| {
        let value = match &attribute.value {
            AttributeValue::Scalar(amount) => Value::Scalar(*amount).to_string(),
            AttributeValue::Ranges(ranges) => Value::Ranges(ranges.clone()).to_string(),
            AttributeValue::Text(text) => text.to_string(),
            AttributeValue::Domain(_) => return None,
        };
        Some(format!("{}:{value}", attribute.name))
    });
    texts.collect::<Vec<_>>().join(";")
}
