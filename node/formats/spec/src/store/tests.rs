//! Crosses the keys with the kinds of workload, with each other, and with the stored forms.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use shoal_api::{Feature, ServiceId, ServiceSpec};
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
    "env_file = '.env'",
    "env = { A = '1', B.secret = 'key' }",
    "fetch = [{ url = 'https://a/b.tgz', cache = true }]",
    "volumes = [{ path = 'tmp' }, { path = '/a', host = '/b' }, { path = 'key', secret = 'key' }]",
    "volumes = [{ path = 'data', size = '1GiB' }]",
    "volumes = [{ path = '/db', source = 'db', read_only = true, no_copy = true }]",
    "volumes = [{ path = '/a', file.base64 = 'AP8=' }, { path = '/b', files.'c/d'.content = 'e' }]",
    "limits = { cpus = 'unlimited', memory = '2GiB' }",
    "kill_timeout = '5s'",
    "tty = true",
    "seccomp = 'strict'",
    "ipc = 'shared'",
    "shm_size = '64MiB'",
    "image = { name = 'a:1', privileged = true }",
    "entrypoint = ['init']\nimage = 'a'",
    "working_dir = '/srv'\nimage = 'a'",
    "hostname = 'db'\nimage = 'a'",
    "extra_hosts.db = '10.0.0.5'\nimage = 'a'",
    "read_only = true\nimage = 'a'",
    "devices = ['/dev/ttyUSB0']\nimage = 'a'",
    "sysctls.'kernel.shmmni' = 64\nimage = 'a'",
    "tmpfs = ['/tmp', { path = '/run', size = '1MiB', mode = '1770', owner = 7 }]",
    "stop_signal = 'SIGQUIT'",
    "ulimits = { core = 0, memlock = { soft = 1, hard = 'unlimited' } }",
    "capabilities.drop = ['ALL']",
    "templates.a = { content = '{{', verbatim = true }",
    "init_process = true\nimage = 'a'",
    "groups = ['audio', 7]\nimage = 'a'",
    "pids_limit = 9\nimage = 'a'",
    "pid = 'host'\nimage = 'a'",
    "no_new_privileges = true\nimage = 'a'",
    "dns.servers = ['192.0.2.1']\nimage = 'a'",
    "post_start = ['true']\nimage = 'a'",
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
    "private_network = { name = 'shop/back', aliases = ['shop_db'], internal = true }",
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
        "docker_options",
        &["pod", "sidecar"],
        "a Docker daemon, which cannot start the containers",
    ),
    (
        "'data'",
        &["job", "local job", "lane"],
        "each task can run on another agent",
    ),
    // The reader replaces it with `env`.
    (
        "env_file",
        &[
            "service",
            "system service",
            "site service",
            "pod",
            "sidecar",
            "job",
            "local job",
            "lane",
        ],
        "only the command line reads files",
    ),
    ("dns.", &["sidecar"], "share one resolver"),
    ("templates", &["lane"], "unknown field"),
    ("private_network", &["lane"], "unknown field"),
    (
        "source = 'db'",
        &["system service", "local job", "lane"],
        "a named volume is on one agent",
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
            let mut spec = service("a", own, FormatLevel::NEWEST).unwrap().spec;
            check(&std::mem::take(&mut spec.definition));
            spec.config = 0;
            format!("{spec:?}")
        }
        Workload::Job(own) => {
            let mut job = job("a", own, FormatLevel::NEWEST, VALIDATED_AT).unwrap();
            check(&std::mem::take(&mut job.spec.definition));
            format!("{job:?}")
        }
        Workload::Lane(own) => format!("{:?}", lane("a", own, FormatLevel::NEWEST).unwrap()),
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
        let plain = ["", "image = 'a'"].map(|key| compiled(kind, key).unwrap());
        let placement = PLACEMENT_KEYS
            .iter()
            .filter(|key| *name != "sidecar" && !kind.contains(**key));
        for key in TASK_KEYS.iter().chain(placement) {
            let refusal = REFUSED
                .iter()
                .find(|(part, kinds, _)| key.contains(part) && kinds.contains(name));
            match (compiled(kind, key), refusal) {
                (Ok(effect), None) => assert!(!plain.contains(&effect), "{name}: {key}"),
                (Err(error), Some((.., why))) if error.contains(why) => {}
                (other, _) => panic!("{name}: {key}: {other:?}"),
            }
        }
    }
}

#[test]
fn a_key_of_level_4_is_refused_until_the_upgrade_is_finalized() {
    for keys in [
        "project = 'a'",
        "sidecars.b.image = { name = 'a', confined = true }",
    ] {
        let own: Service = toml::from_str(&format!("image = 'a'\n{keys}")).unwrap();
        let errors = KeyError::join(&service("a", &own, Feature::Workloads.level()).unwrap_err());
        assert!(errors.contains("needs format level 4"), "{errors}");
        assert!(service("a", &own, FormatLevel(4)).is_ok());
    }
}

/// Each line has a workload, and the definition that the translation of release 0.2.0 stores for it.
#[test]
fn level_2_and_the_foreign_apis_get_the_released_definitions() {
    for line in include_str!("level2.jsonl").lines() {
        let (workload, released): (Workload, Value) = serde_json::from_str(line).unwrap();
        let levels = [FormatLevel(2), Feature::Workloads.level()];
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
        "ports.http = {}\nready = { http = '/', continuous = true }",
        "image = 'a'\nhealth.image = true",
        "sidecars.b.command = 'b'\npod = { restart_sidecars = true, stop_sidecars_last = true }",
        "sidecars.b.command = 'b'\ndepends_on = ['db']",
        "sidecars.b.command = 'b'\nsite = 'shop'\ninit = ['migrate']",
        "sidecars.b.command = 'b'\nnetwork = 'none'",
        "instances = 'all'\nvolumes = [{ path = 'data', size = '1GiB' }]",
        "volumes = [{ path = 'tmp' }]",
        "volumes = [{ path = '/db', source = 'db' }]",
        "sidecars.b = { command = 'b', volumes = [{ path = 'db', source = 'db' }] }",
        "image = 'a'\nhostname = 'db'",
        "ulimits.nofile = 64",
        "ports.http = { hostnames = ['a.test'], tls = true, tls_secret = 'shop/tls' }",
        "ports.dns = { publish = 53, protocol = 'udp' }",
        "ports.dns = { publish = 53, protocol = 'both', publish_protocol = 'both' }",
        "ports.http = { publish = 80, publish_address = '127.0.0.1' }",
        "ports.http = { publish = 80, proxy_protocol = 'v2' }",
        "private_network = 'back'\nports.http.publish = 80",
        "volumes = [{ path = 'key', secret = 'key', mode = '0444' }]",
        "templates.a = { content = '{{ secret \"key\" }}', mode = '0444' }",
        "volumes = [{ path = 'data', size = '1GiB' }]\nsnapshots.every = '1h'",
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
        "volumes = [{ path = '/db', source = 'db' }]",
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
        chronos_update(
            &store("old", Feature::Workloads.level()).unwrap().spec,
            &mut sent,
            VALIDATED_AT,
        )
        .unwrap();
        assert_eq!(
            Ok(sent),
            store("new", Feature::Workloads.level()).map(Into::into),
            "{key}"
        );
    }
}

#[test]
fn a_key_of_level_4_survives_an_update_through_marathon_or_chronos() {
    let old = stored("pids_limit = 9\nimage = 'a'", 4).unwrap();
    let mut given = shoal_marathon::with_defaults(shoal_marathon::stored(&old));
    given["labels"]["team"] = json!("shop");
    let new = marathon_update(&id(), Some(&old), &given).unwrap().unwrap();
    assert_eq!(
        Ok(new.spec),
        stored("pids_limit = 9\nimage = 'a'\nlabels.team = 'shop'", 4)
    );

    let with = |it| {
        toml::from_str::<Job>(&format!("command = '{it}'\npids_limit = 9\nimage = 'a'")).unwrap()
    };
    let store = |command| job("a", &with(command), FormatLevel(4), VALIDATED_AT).unwrap();
    let given = shoal_chronos::render("a", &with("new"));
    let mut sent = shoal_chronos::read(&given, Dialect::Three, VALIDATED_AT).unwrap();
    chronos_update(&store("old").spec, &mut sent, VALIDATED_AT).unwrap();
    assert_eq!(sent, store("new").into());
}

#[test]
fn a_definition_with_sites_stores_no_key_above_the_level() {
    for (keys, level) in [
        ("image = 'a'", 3),
        ("image = 'a'\npids_limit = 9", 4),
        ("image = 'a'\ninit_process = false", 4),
        (
            "image = '${site.image}'\nsites.variables.'*'.image = { name = 'a', confined = true }",
            4,
        ),
    ] {
        let wanted = MultiSite {
            kind: crate::read::Kind::Service,
            name: "/a".to_owned(),
            definition: toml::from_str(&format!("sites.match = '*'\n{keys}")).unwrap(),
        };
        wanted.samples().unwrap();
        let lowest = (3..=4).find(|it| check_multi_site(&wanted, FormatLevel(*it)).is_ok());
        assert_eq!(lowest, Some(level), "{keys}");
    }
}

#[test]
fn under_dockers_rules_on_apply_replaces_no_instance() {
    let with = |value: bool| {
        let keys = "image = { name = 'a', docker_rules = true }\nrestart.on_success = false";
        stored(&format!("{keys}\nrestart.on_apply = {value}"), 4).unwrap()
    };
    let mut old = with(true);
    for value in [false, false, true] {
        let mut new = with(value);
        export::keep_equivalent(&id(), &old, &mut new);
        assert_eq!(
            (new.config, new.supervision().starts_on_apply),
            (old.config, value)
        );
        old = new;
    }
}

#[test]
fn snapshots_are_validated_and_replace_no_instance() {
    let with = |key: &str, level| {
        stored(
            &format!("volumes = [{{ path = 'data', size = '1GiB' }}]\n{key}"),
            level,
        )
    };
    for level in [2, 3] {
        let mut old = with("", level).unwrap();
        for key in ["snapshots.every = '1h'", "snapshots.keep = 9", ""] {
            let mut new = with(key, 3).unwrap();
            export::keep_equivalent(&id(), &old, &mut new);
            assert_eq!(new.config, old.config, "{level}: {key}");
            assert_eq!(
                export::service(&new).native.snapshots.is_none(),
                key.is_empty()
            );
            old = new;
        }
    }
    for (refused, why) in [
        (with("snapshots.every = '1s'", 3), "at least 10s"),
        (with("snapshots.keep = 0", 3), "between 1 and 100"),
        (stored("snapshots.keep = 1", 3), "needs a persistent"),
    ] {
        assert!(KeyError::join(&refused.unwrap_err()).contains(why), "{why}");
    }
}

#[test]
fn the_template_modes_of_release_0_2_need_no_newer_level() {
    for keys in [
        "content = 'a', mode = '0755'",
        "content = '{{ secret \"a\" }}', mode = '0600'",
    ] {
        assert!(
            stored(&format!("templates.a = {{ {keys} }}"), 2).is_ok(),
            "{keys}"
        );
    }
}

#[test]
fn a_named_volume_belongs_to_its_group_and_site() {
    let text = |source, rest| {
        format!("command = 'a'\nvolumes = [{{ path = 'a', source = '{source}' }}]\n{rest}")
    };
    for (name, source, rest, expected) in [
        ("db", "pg_data", "", Some("/pg_data")),
        ("shop/db", "data", "", Some("/shop/data")),
        ("shop/db", "blog/data", "", Some("/blog/data")),
        ("shop/db", "/data", "", Some("/data")),
        ("shop/db/s1", "data", "site = 's1'", Some("/shop/data/s1")),
        ("shop/db", "../blog/data", "", None),
        ("shop/db", "", "", None),
        ("db", "data", "site = 's1'\nstandby = 1", None),
        ("db", "data", "unreachable.replace_after = '1m'", None),
    ] {
        let app = service(
            name,
            &toml::from_str(&text(source, rest)).unwrap(),
            Feature::Workloads.level(),
        );
        let found = app
            .as_ref()
            .ok()
            .and_then(|it| it.spec.named_volumes().next());
        assert_eq!(found.map(|it| &*it.name), expected, "{name} {source}");
    }
    let own = toml::from_str(&text("data", "")).unwrap();
    let error = KeyError::join(
        &job(
            "shop_backup",
            &own,
            Feature::Workloads.level(),
            VALIDATED_AT,
        )
        .unwrap_err(),
    );
    assert!(error.contains(r#"write "shop/data" or "/data""#), "{error}");
}

#[test]
fn route_options_need_level_4_restart_nothing_and_survive_marathon() {
    let plain = "ports.a.hostnames = ['a.test']\nports.a.tls = true";
    for key in [
        "ports.a.http = { sticky = true, basic_auth = 'users' }",
        "ports.a.issuer = 'lab'",
        "update.max_error_rate = '5%'",
    ] {
        let text = format!("{plain}\n{key}");
        assert!(stored(&text, 3).is_err(), "{key}");
        let wanted = stored(&text, 4).unwrap();
        for level in [2, 4] {
            let (old, mut new) = (stored(plain, level).unwrap(), wanted.clone());
            export::keep_equivalent(&id(), &old, &mut new);
            assert_eq!(
                (new.config, &new.definition),
                (old.config, &wanted.definition)
            );
        }
        let mut given = shoal_marathon::with_defaults(shoal_marathon::stored(&wanted));
        given["labels"]["team"] = json!("shop");
        let new = marathon_update(&id(), Some(&wanted), &given)
            .unwrap()
            .unwrap();
        assert_eq!(
            Ok(new.spec),
            stored(&format!("{text}\nlabels.team = 'shop'"), 4)
        );
    }
}

#[test]
fn an_edit_of_the_volumes_or_the_image_keeps_their_native_keys() {
    let text = |image: &str, volume: &str| {
        format!(
            "image = {{ name = 'a', docker_rules = true{image} }}\n\
             volumes = [{{ path = '/db', source = 'db' }}{volume}]"
        )
    };
    let plain = text("", "");
    let pulled = text(", pull = 'always'", "");
    let mounted = text("", ", { path = '/a', host = '/b' }");
    let replaced = plain.replace("source = 'db'", "host = '/db'");
    for (before, after) in [
        (&plain, &pulled),
        (&pulled, &plain),
        (&plain, &mounted),
        (&mounted, &plain),
        (&plain, &replaced),
    ] {
        let [old, new] = [before, after].map(|it| stored(it, 4).unwrap());
        let mut given = shoal_marathon::stored(&old);
        given["container"] = shoal_marathon::stored(&new)["container"].clone();
        let merged = marathon_update(&id(), Some(&old), &given).unwrap().unwrap();
        let [merged, new] = [merged.spec, new].map(|it| export::service(&it).native);
        assert_eq!((merged.image, merged.volumes), (new.image, new.volumes));

        let [old, new] = [before, after]
            .map(|it| toml::from_str::<Job>(&format!("command = 'a'\n{it}")).unwrap());
        let old = job("a", &old, FormatLevel(4), VALIDATED_AT).unwrap();
        let given = shoal_chronos::render("a", &new);
        let mut sent = shoal_chronos::read(&given, Dialect::Three, VALIDATED_AT).unwrap();
        chronos_update(&old.spec, &mut sent, VALIDATED_AT).unwrap();
        let merged = export::job(&sent.spec).native;
        assert_eq!((merged.image, merged.volumes), (new.image, new.volumes));
    }
}

#[test]
fn a_named_volume_survives_another_position_in_a_chronos_job() {
    let [old, new] = ["", "{ path = '/a', host = '/b' },"].map(|first| {
        let text = format!(
            "command = 'a'\nimage = 'a'\nvolumes = [{first} {{ path = '/db', source = 'db' }}]"
        );
        toml::from_str::<Job>(&text).unwrap()
    });
    let old = job("a", &old, Feature::Workloads.level(), VALIDATED_AT).unwrap();
    let given = shoal_chronos::render("a", &new);
    let mut sent = shoal_chronos::read(&given, Dialect::Three, VALIDATED_AT).unwrap();
    chronos_update(&old.spec, &mut sent, VALIDATED_AT).unwrap();
    assert_eq!(export::job(&sent.spec).native.volumes, new.volumes);
}

#[test]
fn an_edit_of_the_upgrade_strategy_keeps_the_native_keys_of_update() {
    let plain = "ports.a.hostnames = ['a.test']\nupdate.max_error_rate = '5%'";
    let tuned = &*format!("{plain}\nupdate.min_healthy = '30%'");
    for texts in [[plain, tuned], [tuned, plain]] {
        let [old, new] = texts.map(|it| stored(it, 4).unwrap());
        let given = shoal_marathon::stored(&new);
        let merged = marathon_update(&id(), Some(&old), &given).unwrap().unwrap();
        let [merged, new] = [merged.spec, new].map(|it| export::service(&it).native);
        assert_eq!(merged.update, new.update);
    }
}

#[test]
fn an_edit_of_the_health_checks_keeps_the_native_keys_of_each() {
    let (image, tcp) = ("{ image = true }", "{ tcp = true }");
    let lenient = "{ http = '/', failures = 0, update_failures = 7 }";
    let slower = &*lenient.replace("http", "interval = '9s', http");
    let moved = &*lenient.replace("'/'", "'/up'");
    let cases: [(&[&str], &[&str]); 9] = [
        (&[lenient], &[slower]),
        (&[lenient], &[tcp, lenient]),
        (&[tcp, lenient], &[lenient]),
        (&[tcp, lenient], &[slower, tcp]),
        (&[tcp, lenient], &[tcp, moved]),
        (&[lenient], &[]),
        (&[lenient, image], &[image]),
        (&[image, lenient], &[image, slower]),
        (&[image], &[tcp]),
    ];
    for (before, after) in cases {
        let [old, new] = [before, after].map(|checks| {
            let checks = checks.join(", ");
            let text = format!(
                "image = {{ name = 'a', docker_rules = true }}\nports.a = {{}}\nhealth = [{checks}]"
            );
            stored(&text, 4).unwrap()
        });
        let given = shoal_marathon::stored(&new);
        let merged = marathon_update(&id(), Some(&old), &given).unwrap().unwrap();
        let [merged, new] = [merged.spec, new].map(|it| export::service(&it).native);
        assert_eq!(merged.health, new.health, "{before:?} to {after:?}");
    }
}

#[test]
fn the_keys_that_only_masters_read_restart_nothing_and_survive_an_update_through_marathon() {
    for key in ["stay_on_agent = false", "colocate = false", "expose = [80]"] {
        for level in [2, 3] {
            let (old, mut new) = (stored("", level).unwrap(), stored(key, 5).unwrap());
            let wanted = export::service(&new).native;
            export::keep_equivalent(&id(), &old, &mut new);
            assert_eq!(
                (new.config, export::service(&new).native),
                (old.config, wanted)
            );
        }
        let old = stored(key, 5).unwrap();
        let mut given = shoal_marathon::with_defaults(shoal_marathon::stored(&old));
        given["labels"]["team"] = json!("shop");
        let new = marathon_update(&id(), Some(&old), &given).unwrap().unwrap();
        assert_eq!(
            Ok(new.spec),
            stored(&format!("{key}\nlabels.team = 'shop'"), 5)
        );
    }
}

fn stored_job(keys: &str) -> JobSpec {
    let native = toml::from_str(&format!("command = 'x'\nschedule = '0 3 * * *'\n{keys}")).unwrap();
    job("a", &native, FormatLevel::NEWEST, VALIDATED_AT)
        .unwrap()
        .spec
}

#[test]
fn a_native_job_starts_twice_only_if_it_asks_for_that() {
    let (default, once) = (stored_job(""), stored_job("delivery = 'once'"));
    assert_eq!(
        [default.delivery, once.delivery],
        [Delivery::AtMostOnce, Delivery::Once]
    );
    assert!(!export::is_same_job(&default, &once));
    assert_eq!(export::job(&default).native.delivery, None);
    assert_eq!(shoal_chronos::stored(&default)["delivery"], "at-most-once");
}

#[test]
fn a_native_file_keeps_the_delivery_of_a_chronos_job_only_if_it_names_it() {
    let plain: Job = toml::from_str("command = 'x'\nschedule = '0 3 * * *'").unwrap();
    let given = shoal_chronos::render("a", &plain);
    let old = shoal_chronos::read(&given, Dialect::Three, VALIDATED_AT)
        .unwrap()
        .spec;
    let is_unchanged = |native: &Job, level| {
        export::is_same_job(&old, &job("a", native, level, VALIDATED_AT).unwrap().spec)
    };
    assert!(!is_unchanged(&plain, FormatLevel::NEWEST));
    assert!(is_unchanged(&plain, FormatLevel(5)));
    let exported = export::job(&old).native;
    assert_eq!(exported.delivery, Some(crate::model::Delivery::Once));
    assert!(is_unchanged(&exported, FormatLevel::NEWEST));
}

#[test]
fn a_file_enables_only_a_job_that_a_file_has_disabled() {
    use shoal_builtin::jobs::{JobWrite, Jobs, JobsCommand, Past, WriteMode};

    for (keys, wanted) in [("", Switch::Off), ("disabled = true", Switch::On)] {
        let (mut jobs, name) = (Jobs::default(), shoal_api::job::JobName::new("a").unwrap());
        let old = JobSpec {
            switch: Switch::Off,
            ..stored_job(keys)
        };
        let write = JobWrite::new(
            name.clone(),
            old,
            Past::default(),
            WriteMode::Apply,
            VALIDATED_AT,
        );
        let now = shoal_builtin::services::Moment::new(shoal_api::Instant::ZERO, VALIDATED_AT);
        jobs.apply(now, JobsCommand::Write(Box::new(write)), &mut Vec::new())
            .unwrap();
        let mut new = stored_job("retries = 2");
        keep_disabled(jobs.job(&name).unwrap(), &mut new);
        assert_eq!(new.switch, wanted);
    }
}
