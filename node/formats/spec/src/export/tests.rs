//! Round trips between the native format and stored definitions.

use serde_json::Value;
use shoal_api::Timestamp;
use shoal_chronos::Dialect;

use super::*;

const APP: &str = r#"
command = "serve $PORT_HTTP"
image = { name = "a:1", pull = "always", auth_secret = "registry", docker_options.cap-add = ["A", "B"] }
cpus = 2
memory = "1GiB"
env = { MODE = "prod", KEY = { secret = "shop/key" } }
fetch = ["https://a/b.tgz", { url = "https://a/c", path = "d", executable = true, cache = true }]
volumes = [
    { path = "data", size = "10MiB", disk_type = "mount", disk_constraints = ["path =~ /ssd.*"] },
    { path = "/etc/ssl", host = "/etc/ssl", read_only = true },
    { path = "key", secret = "shop/key" },
]
constraints = ["rack == 'r 1'", "os != a.b", "os !~ a.*", "unique hostname", "same @zone", "spread a over 2", "max 2 per a"]
network = "bridge"
ports.http = { index = 0, container = 80, publish = 8080, publish_on = ["edge == true"] }
ports.dns = { index = 1, host = 53, protocol = "both", service_port = 10001, labels.a = "b" }
health = [{ http = "/", port = "http", interval = "1m30s" }, { command = "true", failures = 0 }]
ready = { http = "/ready", tls = true, port = "http", statuses = [204] }
limits = { cpus = "unlimited", memory = "2GiB" }
seccomp = "unconfined"
shm_size = "64MiB"
init = ["migrate", ["warm", "--all"]]
templates."a.conf" = { content = "{{ port.http }}", mode = "0600" }
update = { canaries = [1, "25%"], batch = 2, min_healthy = "33.3%", max_failures = 2, on_failure = "pause" }
autoscale = { min = 2, max = 5, cpu = "50%", query = "up", per_instance = 0.5, window = "2m" }
restart = { max_failures = 3, within = "10m", offline = "wait" }
backoff = { delay = "500ms", factor = 2.0 }
priority = { level = -5, keep = "50%" }
kill_first = "oldest"
depends_on = ["shop/db"]
role = "shop"
"#;

const POD: &str = r#"
command = ["serve"]
instances = "all"
network = [{ name = "bridge", cni = true }, "back"]
ports.http = { container = 80, network = "back" }
health = { tcp = true }
volumes = [{ path = "a", name = "shared" }]
unreachable = { replace_after = "1m", give_up_after = "1h" }
pod = { memory = "32MiB", ipc = "private" }
labels.team = "shop"
[sidecars.log]
command = ["tail"]
image = { name = "a", override_entrypoint = true }
ports.admin = { container = 81, host = false }
check = { command = ["true"] }
volumes = [{ path = "/b", name = "shared" }, { path = "/key", secret = "key" }]
kill_timeout = "5s"
"#;

const JOB: &str = r#"
args = ["dump"]
image = { name = "a", runtime = "mesos" }
env.KEY = { secret = "key" }
volumes = [{ path = "/a", host = "/b" }, { path = "key", secret = "key" }]
network = ["front", "back"]
port_mappings = [{ host = 80, container = 8080, protocol = "udp", network = "back" }]
constraints = ["rack == r1"]
schedule = "0 3 * * *"
timezone = "Europe/Berlin"
timeout = "30m"
retries = 3
backoff = { delay = "1s500ms", factor = 2.0, max_delay = "2h" }
parameters.database = "main"
start_deadline = "1m"
catch_up = "none"
overlap = "queue"
skipped_hour = "skip"
notify = []
allow_failure = true
owner = "ops@example.org"
"#;

fn id() -> ServiceId {
    ServiceId::new("/web").unwrap()
}

fn parse(definition: &Value) -> ServiceSpec {
    let given = definition.as_object().unwrap();
    let read = match given.contains_key("containers") {
        true => App::read_pod(id(), given, ""),
        false => App::read(id(), given, ""),
    };
    read.unwrap().spec
}

fn store(native: &Service) -> ServiceSpec {
    compile::service("web", native).unwrap().1
}

fn store_job(definition: &serde_json::Map<String, Value>, seconds: i64) -> JobSpec {
    let now = Timestamp::from_nanos(seconds * 1_000_000_000);
    let read = shoal_chronos::read(definition, Dialect::Three, now);
    read.unwrap().spec
}

#[test]
fn native_definitions_are_exported_as_they_were_written() {
    let mut specs = Specs::default();
    for text in [APP, POD, "command = 'a'\nnetwork = 'none'"] {
        specs.add_service(&id(), &store(&toml::from_str(text).unwrap()));
        assert_eq!(specs.document.service["web"], toml::from_str(text).unwrap());
        assert_eq!(toml::from_str(&specs.to_toml()), Ok(specs.document.clone()));
    }
    for text in [JOB, "command = ['a', 'b']"] {
        let compiled = compile::job("a", &toml::from_str(text).unwrap(), VALIDATED_AT).unwrap();
        specs.add_job("a", &compiled.spec);
        assert_eq!(specs.document.job["a"], toml::from_str(text).unwrap());
        let read: Document = serde_json::from_str(&specs.to_json()).unwrap();
        assert_eq!(read, specs.document);
    }
    assert_eq!(specs.warnings, [""; 0]);
}

#[test]
fn the_export_of_a_marathon_definition_replaces_no_instance() {
    let app = json!({
        "cmd": "serve $PORT1", "ports": [0, 0], "uris": ["https://a/b"],
        "healthChecks": [{ "protocol": "MESOS_HTTP", "portIndex": 1 }],
        "secrets": { "s": { "source": "/a" } }, "env": { "A": { "secret": "s" } },
    });
    let container = |name| json!({ "name": name, "exec": { "command": { "shell": "a" } } });
    let pod =
        json!({ "containers": [container("b"), container("a")], "environment": { "A": "1" } });
    for old in [parse(&app), parse(&pod)] {
        let applied = |edit: fn(&mut Service)| {
            let mut native = service(&old).native;
            edit(&mut native);
            let mut new = store(&native);
            assert_ne!(new.config, old.config);
            keep_equivalent(&id(), &old, &mut new);
            new
        };
        assert_eq!(applied(|_| {}), old);
        let scaled = applied(|native| {
            native.instances = Some(crate::model::Instances::Count(4));
            native.update.max_failures = Some(2);
            native.update.auto_rollback = None;
        });
        let found = (scaled.config, scaled.instances, scaled.trial.failures);
        assert_eq!(found, (old.config, 4, Some(2)));
        assert_ne!(applied(|native| native.tty = true).config, old.config);
    }
}

#[test]
fn a_chronos_job_equals_its_export_at_any_later_time() {
    for schedule in ["R5//PT1H", "R/2020-01-31T10:00:00+02:00/P1M", ""] {
        let given = json!({ "name": "a", "command": "b", "schedule": schedule, "uris": ["c"] });
        let old = store_job(given.as_object().unwrap(), 1_800_000_000);
        let mut native = job(&old).native;
        let stored = |native: &Job| store_job(&shoal_chronos::render("a", native), 1_900_000_000);
        assert!(is_same_job(&old, &stored(&native)));
        native.retries = None;
        assert!(!is_same_job(&old, &stored(&native)));
    }
}

#[test]
fn a_field_without_a_native_key_is_reported() {
    let app = json!({ "cmd": "a", "healthChecks": [{ "ignoreHttp1xx": true }] });
    let expected = "`healthChecks[0].ignoreHttp1xx` = true has no native key and is omitted";
    assert_eq!(service(&parse(&app)).warnings, [expected]);
}

#[test]
fn text_that_looks_like_a_variable_is_escaped() {
    let mut specs = Specs::default();
    specs.add_service(&id(), &parse(&json!({ "cmd": "echo ${var.a} ${b}" })));
    assert!(specs.to_toml().contains("echo $${var.a} ${b}"));
    assert!(specs.to_json().contains("echo $${var.a} ${b}"));
}

#[test]
fn what_a_site_implies_is_not_exported() {
    for text in [
        "command = 'a'\nsite = 'shop-17'\ninstances = 2\nstandby = 1",
        "command = 'a'\nsite = 'a'\nconstraints = ['site == a']\ntakeover_after = '15s'\nunreachable.replace_after = '5m'",
        "command = 'a'\nsite = 'a'\nunreachable.give_up_after = '2h'",
    ] {
        let native: Service = toml::from_str(text).unwrap();
        let warnings = Vec::new();
        assert_eq!(service(&store(&native)), Exported { native, warnings });
    }
    let native: Job = toml::from_str("command = 'a'\nsite = 'a'\nschedule = '0 3 * * *'").unwrap();
    let stored = store_job(&shoal_chronos::render("a", &native), 1);
    let warnings = Vec::new();
    assert_eq!(job(&stored), Exported { native, warnings });
}
