//! Suggests what to write in place of an unknown key.

use serde::de::DeserializeOwned;
use shoal_document::{Content, Node, Position, nearest};

use super::deserializer::{Problem, Reader};
use super::path::Step;
use crate::model::{Job, Lane, Service};

/// The keys of Marathon, Chronos, Nomad, Kubernetes and Compose, in lower case and without separators, each with the
/// native key. The first row whose native key exists in the table applies.
const FOREIGN: &[(&str, &str)] = &[
    ("services app apps deployment deployments", "service"),
    ("jobs cronjob cronjobs", "job"),
    ("variable var vars locals", "variables"),
    ("cmd exec run script entrypoint shell", "command"),
    ("arguments argv", "args"),
    ("cpu cores", "cpus"),
    ("mem ram memorymb", "memory"),
    ("count replicas scale", "instances"),
    ("cron crons crontab periodic every interval", "schedule"),
    ("tz zone scheduletimezone", "timezone"),
    (
        "maxcompletiontime activedeadlineseconds deadline",
        "timeout",
    ),
    ("backofflimit attempts retry", "retries"),
    ("concurrencypolicy prohibitoverlap concurrent", "overlap"),
    ("startingdeadlineseconds epsilon", "start_deadline"),
    ("suspend paused", "disabled"),
    ("softerror", "allow_failure"),
    ("parameterized params", "parameters"),
    ("parents dependencies after needs", "depends_on"),
    ("environment environmentvariables", "env"),
    ("runasuser", "user"),
    ("container docker", "image"),
    ("artifact artifacts uris", "fetch"),
    ("mounts volumemount volumemounts", "volumes"),
    ("port portdefinitions portmappings", "ports"),
    ("healthcheck healthchecks checks livenessprobe", "health"),
    ("readiness readinesschecks readinessprobe", "ready"),
    ("upgradestrategy strategy rollingupdate", "update"),
    ("scaling autoscaling", "autoscale"),
    ("restartpolicy", "restart"),
    ("nodeselector affinity spread placement", "constraints"),
    ("networkmode", "network"),
    ("resourcelimits memorymax", "limits"),
    ("meta annotations tags", "labels"),
    ("initcontainers prestart", "init"),
    ("containers task tasks", "sidecars"),
    (
        "taskkillgraceperiodseconds terminationgraceperiodseconds stopgraceperiod",
        "kill_timeout",
    ),
    ("static hostport hostpath", "host"),
    ("to containerport targetport target", "container"),
    ("port nodeport published", "publish"),
    ("path httpget url", "http"),
    ("tcpsocket", "tcp"),
    ("periodseconds", "interval"),
    ("graceperiod graceperiodseconds startperiod", "grace"),
    (
        "maxconsecutivefailures failurethreshold retries",
        "failures",
    ),
    ("initialdelayseconds", "delay"),
    ("autorevert", "auto_rollback"),
    ("canary stops", "canaries"),
    ("maxparallel", "batch"),
    ("minimumhealthcapacity maxunavailable", "min_healthy"),
    ("maximumovercapacity maxsurge", "surge"),
    ("minhealthytime minreadyseconds", "watch"),
    ("minreplicas", "min"),
    ("maxreplicas", "max"),
    ("containerpath mountpath destination", "path"),
    ("data", "content"),
    ("perms", "mode"),
    ("uri source", "url"),
    ("forcepull forcepullimage imagepullpolicy", "pull"),
];

/// Foreign keys of a service or a job that no single native key replaces.
const ADVICE: &[(&str, &str)] = &[
    ("id name", "the name is the key of the table"),
    ("resources requests", "set `cpus` and `memory` directly"),
    ("driver config", "set `command` or `image` directly"),
    ("secrets vault", "write `env.NAME = { secret = \"NAME\" }`"),
    ("kind type", "a system service has `instances = \"all\"`"),
    ("publish", "write `ports.NAME = { publish = PORT }`"),
];

/// Tables with more keys than this refer to the schema in place of listing them.
const LISTED_KEYS: usize = 12;

fn matching<'a>(
    table: &'a [(&str, &'a str)],
    unknown: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let plain = unknown.to_lowercase().replace(['-', '_'], "");
    let rows = table.iter();
    let rows = rows.filter(move |(keys, _)| keys.split(' ').any(|key| key == plain));
    rows.map(|(_, native)| *native)
}

/// Suggests the known key that another system's key or a typo stands for.
pub(super) fn key(unknown: &str, known: &[&str]) -> Option<String> {
    let foreign = matching(FOREIGN, unknown).find(|native| known.contains(native));
    let key = foreign.or_else(|| nearest(unknown, known))?;
    Some(format!("did you mean `{key}`?"))
}

/// What to do about an unknown key in the table at `parent` of the object at `root`.
pub(super) fn in_object(unknown: &str, known: &[&str], root: &[Step], parent: &[Step]) -> String {
    let is_in = |table: &str| root[0] == Step::Key(table.to_owned());
    let (own, other, others) = match is_in("job") {
        false if is_in("lane") => (keys_of::<Lane>(), keys_of::<Job>(), "jobs"),
        true => (keys_of::<Job>(), keys_of::<Service>(), "services"),
        false => (keys_of::<Service>(), keys_of::<Job>(), "jobs"),
    };
    let mut natives = matching(FOREIGN, unknown).chain([unknown]);
    let elsewhere = || match parent.is_empty() {
        true => matching(ADVICE, unknown)
            .next()
            .map(str::to_owned)
            .or_else(|| {
                let key = natives.find(|key| other.contains(key))?;
                Some(format!("only {others} have `{key}`"))
            }),
        // In TOML, a key after `[service.web.health]` belongs to that table.
        false => own.contains(&unknown).then(|| {
            let root = super::path::display(root, &[]);
            format!("it belongs directly under `{root}`")
        }),
    };
    let all = || match known.len() <= LISTED_KEYS {
        true => format!("expected one of `{}`", known.join("`, `")),
        false => "`shoal schema` lists the keys".to_owned(),
    };
    key(unknown, known).or_else(elsewhere).unwrap_or_else(all)
}

/// The keys of a table, which serde reveals only in the error for an unknown one.
fn keys_of<T: DeserializeOwned>() -> &'static [&'static str] {
    let position = Position { line: 1, column: 1 };
    let node = |content| Node { position, content };
    let member = (String::new(), node(Content::List(Vec::new())));
    let error = T::deserialize(Reader(&node(Content::Object([member].into())))).err();
    match error.map(|error| error.problem) {
        Some(Problem::UnknownKey(known)) => known,
        Some(Problem::UnknownValue(_) | Problem::Expected(_) | Problem::Other(_)) | None => &[],
    }
}
