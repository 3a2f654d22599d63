//! Crosses the keys with the kinds of workload, with each other, and with the stored forms.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use shoal_api::{ServiceId, ServiceSpec};
use shoal_chronos::Dialect;
use shoal_workload::Workload;
use shoal_workload::compile::VALIDATED_AT;

use super::*;
use crate::export;
use crate::model::Container;

/// A value for every key of a container.
const TASK_KEYS: &[&str] = &[
    "command = 'other'",
    "args = ['--all', '']",
    "image = { name = 'a:1', pull = 'always', auth_secret = 'registry', override_entrypoint = true }",
    "image = { name = 'a:1', privileged = true, docker_options.cap-add = 'A' }",
    "cpus = 2",
    "memory = '1GiB'",
    "disk = '1GiB'",
    "gpus = 1",
    "user = 'www'",
    "env = { A = '1', B.secret = 'key' }",
    "fetch = [{ url = 'https://a/b.tgz', cache = true }]",
    "volumes = [{ path = 'tmp' }, { path = '/a', host = '/b' }, { path = 'key', secret = 'key' }]",
    "volumes = [{ path = 'data', size = '1GiB' }]",
    "limits = { cpus = 'unlimited', memory = '2GiB' }",
    "kill_timeout = '5s'",
    "tty = true",
    "seccomp = 'strict'",
    "ipc = 'shared'",
    "shm_size = '64MiB'",
    "labels.team = 'shop'",
    "ports.http = {}",
    "health.command = 'true'",
    "check.command = 'true'",
];

/// The keys that apply to a workload as a whole.
const PLACEMENT_KEYS: &[&str] = &[
    "constraints = ['rack == r1']",
    "network = 'none'",
    "network = 'bridge'",
    "site = 'b'",
    "role = 'shop'",
];

/// Each kind of workload. A key is appended to its last table.
const KINDS: &[(&str, &str)] = &[
    ("service", "[service]"),
    ("system service", "[service]\ninstances = 'all'"),
    ("site service", "[service]\nsite = 'b'"),
    ("pod", "[service]\nsidecars.log.command = 'tail'"),
    (
        "sidecar",
        "[service]\ncommand = 'serve'\n[service.sidecars.log]",
    ),
    ("job", "[job]\nschedule = '0 3 * * *'"),
    (
        "local job",
        "[job]\nschedule = '0 3 * * *'\ndelivery = 'local'",
    ),
    ("lane", "[lane]"),
];

/// The combinations that are refused: a part of the key, the kinds, and a part of the reason that users read.
const REFUSED: &[(&str, &[&str], &str)] = &[
    (
        "privileged",
        &["pod", "sidecar"],
        "a Docker daemon, which cannot start the containers",
    ),
    (
        "'data'",
        &["job", "local job", "lane"],
        "each task can run on another agent",
    ),
    ("gpus", &["lane"], "idle slots would hold the GPUs"),
    (
        "site =",
        &["local job"],
        "one agent of the site runs each due time",
    ),
    // Nothing is routed to a task that runs to completion, and its exit code is its health.
    ("ports", &["job", "local job", "lane"], "unknown field"),
    ("health", &["job", "local job", "lane"], "unknown field"),
    ("check", &["job", "local job", "lane"], "unknown field"),
];

/// What a workload means to the schedulers, without its stored definition.
fn compiled(kind: &str, key: &str) -> Result<String, String> {
    let command = if key.starts_with("command") {
        ""
    } else {
        "command = ['run']"
    };
    let workload = toml::from_str(&format!("{kind}\n{command}\n{key}"));
    let workload: Workload = workload.map_err(|error| error.to_string())?;
    let check =
        |definition: &[u8]| assert_eq!(Workload::stored(definition).as_ref(), Some(&workload));
    workload
        .validate("a")
        .map_err(|errors| KeyError::join(&errors))?;
    Ok(match &workload {
        Workload::Service(own) => {
            let mut spec = service("a", own, LEVEL).unwrap().spec;
            check(&std::mem::take(&mut spec.definition));
            spec.config = 0;
            format!("{spec:?}")
        }
        Workload::Job(own) => {
            let mut job = job("a", own, LEVEL, VALIDATED_AT).unwrap();
            check(&std::mem::take(&mut job.spec.definition));
            format!("{job:?}")
        }
        Workload::Lane(own) => format!("{:?}", lane("a", own, LEVEL).unwrap()),
    })
}

#[test]
fn every_task_key_takes_effect_in_every_kind_or_is_refused_with_a_reason() {
    let schema = json!(schemars::schema_for!(Container));
    let declared = schema["properties"]
        .as_object()
        .unwrap()
        .keys()
        .map(String::as_str);
    let sampled = TASK_KEYS
        .iter()
        .filter_map(|key| key.split([' ', '.']).next());
    assert_eq!(BTreeSet::from_iter(declared), sampled.collect());
    for (name, kind) in KINDS {
        let plain = compiled(kind, "").unwrap();
        let placement = PLACEMENT_KEYS
            .iter()
            .filter(|key| *name != "sidecar" && !kind.contains(**key));
        for key in TASK_KEYS.iter().chain(placement) {
            let refusal = REFUSED
                .iter()
                .find(|(part, kinds, _)| key.contains(part) && kinds.contains(name));
            match (compiled(kind, key), refusal) {
                (Ok(effect), None) => assert_ne!(effect, plain, "{name}: {key}"),
                (Err(error), Some((.., why))) if error.contains(why) => {}
                (other, _) => panic!("{name}: {key}: {other:?}"),
            }
        }
    }
}

/// Each line has a workload, and the definition that the translation of release 0.2.0 stores for it.
#[test]
fn level_2_and_the_foreign_apis_get_the_released_definitions() {
    for line in include_str!("level2.jsonl").lines() {
        let (workload, released): (Workload, Value) = serde_json::from_str(line).unwrap();
        let levels = [FormatLevel(2), LEVEL];
        if let Workload::Service(own) = &workload {
            let [old, mut new] = levels.map(|level| service("a", own, level).unwrap().spec);
            assert_eq!(old.definition, released.to_string());
            assert_eq!(json!(shoal_marathon::stored(&new)), released);
            export::keep_equivalent(&id(), &old, &mut new);
            assert_eq!(new, old, "applying it again changes nothing");
        } else if let Workload::Job(own) = &workload {
            let [old, new] = levels.map(|level| job("a", own, level, VALIDATED_AT).unwrap().spec);
            assert_eq!(old.definition, released.to_string());
            let mut shown = shoal_chronos::stored(&old);
            shown.remove("shoal");
            assert_eq!(shoal_chronos::stored(&new), shown);
            assert!(export::is_same_job(&old, &new));
        }
    }
}

fn id() -> ServiceId {
    ServiceId::new("/a").unwrap()
}

fn stored(text: &str, level: u16) -> Result<ServiceSpec, Vec<KeyError>> {
    let own = toml::from_str(&format!("command = 'serve'\n{text}")).unwrap();
    service("a", &own, FormatLevel(level)).map(|app| app.spec)
}

#[test]
fn only_a_change_of_the_tasks_replaces_instances_in_either_stored_form() {
    for level in [2, 3] {
        let old = stored("ports.http = {}", level).unwrap();
        for (text, replaces) in [
            ("ports.http = {}\ninstances = 5\ncpus = 0.1", false),
            (
                "ports.http.publish = 80\nupdate.batch = 2\nnotify = ['down']",
                false,
            ),
            ("ports.http = {}\ncpus = 0.2", true),
            ("ports.http = {}\ninit = ['migrate']", true),
        ] {
            let mut new = stored(text, 3).unwrap();
            let wanted = export::service(&new);
            export::keep_equivalent(&id(), &old, &mut new);
            assert_eq!(new.config != old.config, replaces, "{level}: {text}");
            assert_eq!(export::service(&new), wanted);
        }
    }
}

#[test]
fn newer_combinations_need_level_3_and_survive_an_update_through_marathon() {
    for text in [
        "sidecars.b.command = 'b'\nports.http = {}\nready.http = '/'",
        "sidecars.b.command = 'b'\ndepends_on = ['db']",
        "sidecars.b.command = 'b'\nsite = 'shop'\ninit = ['migrate']",
        "sidecars.b.command = 'b'\nnetwork = 'none'",
        "instances = 'all'\nvolumes = [{ path = 'data', size = '1GiB' }]",
        "volumes = [{ path = 'tmp' }]",
    ] {
        assert_eq!(stored(text, 2), Err(needs_level()), "{text}");
        let old = stored(text, 3).unwrap();
        let update = |given: &_| marathon_update(&id(), Some(&old), given).unwrap();
        let mut given = shoal_marathon::with_defaults(shoal_marathon::stored(&old));
        assert_eq!(update(&given).unwrap().spec, old, "{text}");
        given["labels"]["team"] = json!("shop");
        assert_eq!(
            Ok(update(&given).unwrap().spec),
            stored(&format!("{text}\nlabels.team = 'shop'"), 3)
        );
        given["role"] = json!(7);
        assert!(update(&given).is_err());
    }
}

#[test]
fn newer_keys_of_a_job_need_level_3_and_survive_an_update_through_chronos() {
    for key in [
        "gpus = 1",
        "kill_timeout = '9s'",
        "labels.a = 'b'",
        "limits.cpus = 2",
        "seccomp = 'strict'",
        "network = 'none'",
        "role = 'shop'",
    ] {
        let with =
            |command| toml::from_str::<Job>(&format!("command = '{command}'\n{key}")).unwrap();
        let store = |command, level| job("a", &with(command), level, VALIDATED_AT);
        assert_eq!(store("old", FormatLevel(2)), Err(needs_level()), "{key}");
        let given = shoal_chronos::render("a", &with("new"));
        let mut sent = shoal_chronos::read(&given, Dialect::Three, VALIDATED_AT).unwrap();
        chronos_update(&store("old", LEVEL).unwrap().spec, &mut sent, VALIDATED_AT).unwrap();
        assert_eq!(Ok(sent), store("new", LEVEL), "{key}");
    }
}
