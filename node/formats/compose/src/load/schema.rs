//! The keys of the Compose specification, and the forms of their values.

use serde_json::Value;

use super::short;
use Shape::{Any, Command, Hosts, List, Map, Names, Or, Pairs, Scalar, Short, Table, Text, Word};

type Parse = fn(&str) -> Result<Value, String>;

/// The forms that a value can have.
pub(crate) enum Shape {
    /// Not checked.
    Any,
    Text,
    /// One of these words.
    Word(&'static str),
    Scalar(Parse),
    /// A list of words, or a string that is split into them.
    Command,
    /// A mapping of strings, or a list of `NAME=VALUE`.
    Pairs,
    /// A mapping from hosts to addresses, or a list of `HOST=ADDRESS`.
    Hosts,
    /// A list, or its only element.
    List(&'static Shape),
    Map(&'static Shape),
    /// A mapping, or a list of its keys.
    Names(&'static Shape),
    /// Known keys. Those of one shape are separated by spaces.
    Table(&'static [(&'static str, Shape)]),
    /// A value with a short syntax.
    Short(Parse, &'static Shape),
    /// A table, or only the value of this key.
    Or(&'static str, &'static Shape),
}

const FLAG: Shape = Scalar(short::flag);
const INTEGER: Shape = Scalar(short::integer);
const NUMBER: Shape = Scalar(short::number);
const BYTES: Shape = Scalar(short::bytes);
const DURATION: Shape = Scalar(short::duration);
const MODE: Shape = Scalar(short::mode);
const TEXTS: Shape = List(&Text);
const EXTERNAL: Shape = Or("enabled", &Table(&[("enabled", FLAG), ("name", Text)]));

pub(super) const FILE: Shape = Table(&[
    ("version name", Text),
    ("include", List(&Or("path", &INCLUDE))),
    ("services", Map(&SERVICE)),
    ("networks", Map(&NETWORK)),
    ("volumes", Map(&VOLUME)),
    ("configs secrets", Map(&CONTENT)),
    ("models", Any),
]);

const INCLUDE: Shape = Table(&[("path env_file", TEXTS), ("project_directory", Text)]);

const NETWORK: Shape = Table(&[
    ("name driver", Text),
    ("driver_opts labels", Pairs),
    ("ipam", Any),
    ("external", EXTERNAL),
    ("internal attachable enable_ipv4 enable_ipv6", FLAG),
]);

const VOLUME: Shape = Table(&[
    ("name driver", Text),
    ("driver_opts labels", Pairs),
    ("external", EXTERNAL),
]);

const CONTENT: Shape = Table(&[
    ("name file content environment driver template_driver", Text),
    ("driver_opts labels", Pairs),
    ("external", EXTERNAL),
]);

pub(crate) const SERVICE: Shape = Table(&[
    (
        "image platform pull_policy pull_refresh_after runtime",
        Text,
    ),
    ("container_name domainname hostname mac_address", Text),
    ("cgroup cgroup_parent cpuset ipc isolation pid uts", Text),
    (
        "network_mode stop_signal user userns_mode working_dir",
        Text,
    ),
    ("attach init oom_kill_disable privileged read_only", FLAG),
    ("stdin_open tty use_api_socket", FLAG),
    (
        "cpu_count cpu_percent cpu_shares cpu_quota cpu_period",
        INTEGER,
    ),
    ("mem_swappiness oom_score_adj pids_limit scale", INTEGER),
    ("mem_limit mem_reservation memswap_limit shm_size", BYTES),
    ("cap_add cap_drop device_cgroup_rules group_add", TEXTS),
    ("dns dns_opt dns_search expose external_links links", TEXTS),
    ("profiles security_opt tmpfs volumes_from", TEXTS),
    ("annotations environment labels storage_opt sysctls", Pairs),
    ("blkio_config build cpu_rt_period cpu_rt_runtime", Any),
    ("credential_spec develop models provider", Any),
    ("command entrypoint", Command),
    ("configs secrets", List(&Or("source", &GRANT))),
    ("cpus", NUMBER),
    ("depends_on", Names(&DEPENDENCY)),
    ("deploy", DEPLOY),
    ("devices", List(&Short(short::device, &DEVICE))),
    ("env_file label_file", List(&Or("path", &ENV_FILE))),
    ("extends", Or("service", &Table(&[("service file", Text)]))),
    ("extra_hosts", Hosts),
    ("gpus", List(&Or("count", &DEVICE_REQUEST))),
    ("healthcheck", HEALTHCHECK),
    ("logging", Table(&[("driver", Text), ("options", Pairs)])),
    ("networks", Names(&ATTACHMENT)),
    ("ports", List(&Short(short::ports, &PORT))),
    ("pre_start post_start pre_stop", List(&HOOK)),
    ("restart", Scalar(short::restart)),
    ("stop_grace_period", DURATION),
    ("ulimits", Map(&Short(short::ulimit, &ULIMIT))),
    ("volumes", List(&Short(short::mount, &MOUNT))),
]);

const GRANT: Shape = Table(&[("source target uid gid", Text), ("mode", MODE)]);
const DEVICE: Shape = Table(&[("source target permissions", Text)]);
const ENV_FILE: Shape = Table(&[("path", Text), ("format", Word("raw")), ("required", FLAG)]);
const ULIMIT: Shape = Table(&[("soft hard", INTEGER)]);

const DEPENDENCY: Shape = Table(&[
    (
        "condition",
        Word("service_started service_healthy service_completed_successfully"),
    ),
    ("restart required", FLAG),
]);

const DEVICE_REQUEST: Shape = Table(&[
    ("capabilities device_ids", TEXTS),
    ("count", Scalar(short::count)),
    ("driver", Text),
    ("options", Pairs),
]);

const HEALTHCHECK: Shape = Table(&[
    ("test", Short(short::test, &TEXTS)),
    ("interval timeout start_period start_interval", DURATION),
    ("retries", INTEGER),
    ("disable", FLAG),
]);

const ATTACHMENT: Shape = Table(&[
    ("aliases link_local_ips", TEXTS),
    ("interface_name ipv4_address ipv6_address mac_address", Text),
    ("driver_opts", Pairs),
    ("priority gw_priority", INTEGER),
]);

const PORT: Shape = Table(&[
    ("name host_ip published app_protocol", Text),
    ("target", INTEGER),
    ("mode", Word("ingress host")),
    ("protocol", Word("tcp udp sctp")),
]);

const HOOK: Shape = Table(&[
    ("command", Command),
    ("image user working_dir", Text),
    ("privileged per_replica", FLAG),
    ("environment", Pairs),
]);

const MOUNT: Shape = Table(&[
    ("type", Word("bind volume tmpfs cluster npipe image")),
    ("source target consistency", Text),
    ("read_only", FLAG),
    (
        "bind",
        Table(&[
            ("propagation recursive selinux", Text),
            ("create_host_path", FLAG),
        ]),
    ),
    (
        "volume",
        Table(&[("labels", Pairs), ("nocopy", FLAG), ("subpath", Text)]),
    ),
    ("tmpfs", Table(&[("size", BYTES), ("mode", MODE)])),
    ("image", Any),
]);

const DEPLOY: Shape = Table(&[
    ("mode", Word("replicated global replicated-job global-job")),
    ("endpoint_mode", Word("vip dnsrr")),
    ("replicas", INTEGER),
    ("labels", Pairs),
    ("update_config rollback_config", UPDATE),
    (
        "resources",
        Table(&[("limits", LIMITS), ("reservations", RESERVATIONS)]),
    ),
    ("restart_policy", RESTART_POLICY),
    ("placement", PLACEMENT),
]);

const UPDATE: Shape = Table(&[
    ("parallelism", INTEGER),
    ("delay monitor", DURATION),
    ("failure_action", Word("continue rollback pause")),
    ("max_failure_ratio", NUMBER),
    ("order", Word("start-first stop-first")),
]);

const LIMITS: Shape = Table(&[("cpus", NUMBER), ("memory", BYTES), ("pids", INTEGER)]);

const RESERVATIONS: Shape = Table(&[
    ("cpus", NUMBER),
    ("memory", BYTES),
    ("generic_resources", Any),
    ("devices", List(&DEVICE_REQUEST)),
]);

const RESTART_POLICY: Shape = Table(&[
    ("condition", Scalar(short::restart)),
    ("delay window", DURATION),
    ("max_attempts", INTEGER),
]);

const PLACEMENT: Shape = Table(&[
    ("constraints", TEXTS),
    ("preferences", List(&Table(&[("spread", Text)]))),
    ("max_replicas_per_node", INTEGER),
]);
