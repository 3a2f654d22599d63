//! What workloads compile to, and how their errors read.

use shoal_api::container::Settings;
use shoal_api::job::{JobSpec, Trigger};
use shoal_api::service::Verdict;
use shoal_api::{Command, ServiceSpec};

use super::*;
use crate::model::Service;

fn of_service(text: &str) -> Result<ServiceSpec, Vec<KeyError>> {
    service("web", &toml::from_str(text).unwrap()).map(|(_, spec)| spec)
}

fn of_job(text: &str) -> Result<JobSpec, Vec<KeyError>> {
    job("backup", &toml::from_str(text).unwrap(), VALIDATED_AT).map(|it| it.spec)
}

fn words(words: &[&str]) -> Vec<std::sync::Arc<str>> {
    words.iter().map(|word| (*word).into()).collect()
}

#[test]
fn a_service_has_small_defaults_no_port_and_automatic_rollback() {
    let spec = of_service("command = 'serve'").unwrap();
    assert_eq!(spec.task.resources.scalar("cpus").as_f64(), 0.1);
    assert_eq!((spec.instances, spec.ports.len()), (1, 0));
    assert!(matches!(spec.trial.verdict, Verdict::Guarded { .. }));
}

#[test]
fn the_port_variable_is_where_the_task_must_listen() {
    let text = "image = 'a'\nnetwork = 'bridge'\nports = { my-ui = { container = 80 }, any = {} }";
    let task = of_service(text).unwrap().task;
    assert_eq!(task.environment, [("PORT_MY_UI".into(), "80".into())]);
}

#[test]
fn a_sidecar_makes_a_pod_that_reserves_only_what_its_containers_ask_for() {
    let text = "command = 'serve'\nvolumes = [{ path = 'logs' }]
        sidecars.log = { command = ['tail'], memory = '32MiB', volumes = [{ path = 'logs' }] }";
    let spec = of_service(text).unwrap();
    assert_eq!(spec.task.resources.scalar("mem").as_f64(), 160.0);
    let names = spec.containers().iter().map(|one| &*one.name);
    assert_eq!(names.collect::<Vec<_>>(), ["main", "log"]);
}

#[test]
fn a_list_command_of_a_job_has_no_shell() {
    let command = |text| of_job(text).unwrap().task.command;
    let (program, arguments) = ("sh".into(), words(&["sh", "-c", "echo $A", ""]));
    let exec = command("command = ['sh', '-c', 'echo $A', '']");
    assert_eq!(exec, Command::Exec { program, arguments });
    let arguments = words(&["dump", "--all"]);
    let in_image = command("image = 'a'\ncommand = ['dump']\nargs = ['--all']");
    assert_eq!(in_image, Command::Image { arguments });
}

#[test]
fn a_job_without_a_trigger_has_no_runs() {
    let spec = of_job("command = 'a'").unwrap();
    assert!(matches!(spec.trigger, Trigger::Schedule(own) if own.times == Some(0)));
}

#[test]
fn errors_of_a_service_name_native_keys() {
    for (text, expected) in [
        ("cpus = 0", "`cpus`: must be at least 0.001"),
        (
            "limits.memory = '1MiB'",
            "`limits.memory`: must not be less",
        ),
        ("health.http = '/'", "`health.port`: there is no port"),
        ("ports.a.container = 80", "`ports.a.container`: needs `net"),
        ("ports = { a.host = 1, b.host = 1 }", "`ports`: two ports"),
        ("update.canaries = [0]", "`update.canaries`: must have"),
        ("priority.level = 2000", "`priority.level`: must be between"),
        (
            "volumes = [{ path = '..', host = '/' }]",
            "`volumes.0.path`",
        ),
        ("depends_on = ['a', 'B']", "`depends_on.1`: invalid name"),
        ("sidecars.A_.command = 'a'", "`sidecars.A_`: invalid name"),
        (
            "sidecars.a = { command = 'a', env.'x=' = '' }",
            "`sidecars.a.env.x=`",
        ),
        (
            "volumes = [{ path = 'a', size = '1GB' }]\nupdate.surge = '1%'",
            "`update.surge`",
        ),
    ] {
        let errors = of_service(&format!("command = 'a'\n{text}")).unwrap_err();
        assert!(errors[0].to_string().starts_with(expected), "{errors:?}");
    }
}

#[test]
fn errors_of_a_job_name_native_keys() {
    for (text, expected) in [
        ("schedule = '61 * * * *'", "`schedule`: invalid schedule"),
        ("schedule = ''", "`schedule`: is empty"),
        ("timezone = 'Berlin'", "`timezone`: unknown time zone"),
        ("memory = 0", "`memory`: must be more than 0"),
        ("constraints = ['unique hostname']", "`constraints.0`"),
        ("delivery = 'local'\noverlap = 'allow'", "`delivery`"),
    ] {
        let errors = of_job(&format!("command = 'a'\n{text}")).unwrap_err();
        assert!(errors[0].to_string().starts_with(expected), "{errors:?}");
    }
}

#[test]
fn values_without_a_unit_or_a_known_form_are_refused() {
    for (text, expected) in [
        ("memory = 64", "a size with a unit"),
        ("kill_timeout = 30", "a duration with a unit"),
        ("update.surge = 0.5", "a percentage"),
        ("env.A = 1.10", "a string in quotes"),
        ("constraints = ['rack = r1']", "FIELD == VALUE"),
        (
            "constraints = ['os =~ (']",
            "not a valid regular expression",
        ),
        ("health.intervall = '1s'", "unknown field `intervall`"),
    ] {
        let error = toml::from_str::<Service>(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn an_error_about_a_site_names_its_key() {
    let first = |errors: Vec<KeyError>| errors[0].to_string();
    for (text, expected) in [
        ("standby = 1", "`standby`: needs `site`"),
        ("exclusive = true", "`exclusive`: needs `site`"),
        (
            "site = 'a'\nexclusive = true\ninstances = 2",
            "`instances`: must be 0 or 1",
        ),
        (
            "site = 'a'\nexclusive = true\nupdate.surge = '100%'",
            "`update.surge`: must be 0%",
        ),
        (
            "site = 'a'\nexclusive = true\nimage = { name = 'a', runtime = 'docker' }",
            "`exclusive`: cannot be enforced",
        ),
        ("site = 'a b'", "`site`: invalid site name"),
        (
            "site = 'a'\ntakeover_after = '14s'",
            "`takeover_after`: must be between 15s",
        ),
        (
            "site = 'a'\nstandby = 1\ninstances = 'all'",
            "`standby`: cannot be",
        ),
        (
            "site = 'a'\nstandby = 1\nunreachable.replace = false",
            "`standby`: cannot be",
        ),
        (
            "site = 'a'\nstandby = 1\nvolumes = [{ path = 'a', size = '1MiB' }]",
            "`standby`: cannot be",
        ),
        (
            "site = 'a'\nrestart.offline = 'wait'",
            "`site`: a site service always",
        ),
        (
            "site = 'a'\nunreachable.replace_after = '5s'",
            "`unreachable.replace_after`: must be at least 1m",
        ),
    ] {
        let error = first(of_service(&format!("command = 'a'\n{text}")).unwrap_err());
        assert!(error.starts_with(expected), "{error}");
    }
    for (text, expected) in [
        ("", "`site`: a site job needs a `schedule`"),
        (
            "depends_on = ['b']",
            "`site`: a site job needs a `schedule`",
        ),
        (
            "schedule = '* * * * *'\noverlap = 'allow'",
            "`site`: a site job has",
        ),
        (
            "schedule = '* * * * *'\ndelivery = 'local'",
            "`delivery`: cannot be",
        ),
    ] {
        let error = first(of_job(&format!("command = 'a'\nsite = 'a'\n{text}")).unwrap_err());
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn supervision_keys_need_new_agents_and_refuse_contradictions() {
    let with = |keys| of_service(&format!("command = 'a'\nports.http = {{}}\n{keys}"));
    for keys in [
        "ready = { http = '/', continuous = true }",
        "sidecars.b = { image = 'b', health.image = true }",
        "sidecars.b.command = 'b'\npod.restart_sidecars = true",
        "sidecars.b.command = 'b'\npod.stop_sidecars_last = true",
    ] {
        assert_eq!(with(keys).unwrap().task_level().0, 3, "{keys}");
    }
    for (keys, why) in [
        (
            "ready = { http = '/', failures = 2 }",
            "without `continuous",
        ),
        (
            "ready = { http = '/', continuous = true, failures = 0 }",
            "at least 1",
        ),
        ("health.image = true", "has no image"),
        (
            "image = 'a'\nhealth = { image = true, tcp = true }",
            "cannot be combined",
        ),
    ] {
        let error = KeyError::join(&with(keys).unwrap_err());
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn an_entrypoint_precedes_the_command_and_discards_that_of_the_image() {
    for keys in [
        "entrypoint = ['a', 'b']",
        "entrypoint = ['a']\nargs = ['b']",
        "entrypoint = ['a']\ncommand = ['b']",
        "entrypoint = []\ncommand = ['a', 'b']",
    ] {
        let (program, arguments) = ("a".into(), words(&["a", "b"]));
        let task = of_service(&format!("image = 'i'\n{keys}")).unwrap().task;
        assert_eq!(task.command, Command::Exec { program, arguments }, "{keys}");
    }
}

#[test]
fn invalid_container_keys_are_refused_with_a_fix() {
    for (keys, expected) in [
        ("entrypoint = []", "name the program"),
        ("entrypoint = ['a']\ncommand = 'b'", "must be a list"),
        ("working_dir = 'srv'", "absolute"),
        ("hostname = 'a b'", "letters"),
        ("extra_hosts.db = 'other'", "IP address"),
        ("tmpfs = ['/a', '/a/']", "another mount"),
        ("tmpfs = ['a']\ntemplates.'a/b'.content = ''", "would hide"),
        ("stop_signal = 'SIGNAL'", "unknown signal"),
        ("ulimits.files = 1", "nofile"),
        ("ulimits.core = { soft = 2, hard = 1 }", "exceed"),
        ("sysctls.'vm.swappiness' = 1", "on the host"),
        ("sysctls.'net.core.somaxconn' = 1", "bridge"),
        ("sysctls.'kernel.sem' = 1\nipc = 'shared'", "private"),
        ("capabilities.add = ['NET']", "unknown capability"),
        ("devices = ['/dev/../etc']", "below /dev"),
        ("devices = ['/dev/a:/dev/b']", "to rename"),
        (
            "volumes = [{ path = 'a', file = { content = '', owner = 'app' } }]",
            "must be two numbers",
        ),
        (
            "volumes = [{ path = '/a', bundle = '/a/../b@sha256:0' }]",
            "must have the form",
        ),
        ("volumes = [{ path = 'a', owner = 1 }]", "needs `secret`"),
        (
            "sidecars.a = { command = 'a', read_only = true }",
            "needs `image`",
        ),
    ] {
        let error = KeyError::join(&of_service(&format!("image = 'i'\n{keys}")).unwrap_err());
        assert!(error.contains(expected), "{keys}: {error}");
    }
}

#[test]
fn a_user_that_the_image_resolves_is_authorized_as_root() {
    for (written, authorized, of_image) in [
        ("", "root", Some("")),
        ("user = 'db'", "root", Some("db")),
        ("user = 'root'", "root", None),
        ("user = '7:8'", "7:8", None),
    ] {
        let spec = of_service(&format!(
            "image = {{ name = 'a', docker_defaults = true }}\n{written}"
        ))
        .unwrap();
        assert_eq!(spec.task.user.as_deref(), Some(authorized));
        assert_eq!(Settings::among(&spec.demands).image_user, of_image);
    }
}

#[test]
fn only_a_confined_service_has_a_demand_for_no_network() {
    for confined in [false, true] {
        let keys = format!("image = {{ name = 'a', confined = {confined} }}\nnetwork = 'none'");
        let demands = of_service(&keys).unwrap().demands;
        assert_eq!(
            demands.contains(&shoal_api::task::Demand::NoNetwork),
            confined
        );
    }
}

#[test]
fn a_non_root_image_is_confined_and_names_no_user_of_the_host() {
    for (written, of_image) in [("", ""), ("user = 'db'", "db"), ("user = '7:8'", "7:8")] {
        let spec = of_service(&format!(
            "image = {{ name = 'a', non_root = true }}\n{written}"
        ))
        .unwrap();
        let settings = Settings::among(&spec.demands);
        assert!(settings.confined && settings.non_root && spec.task.user.is_none());
        assert_eq!(settings.image_user, Some(of_image));
    }
}

#[test]
fn the_files_of_a_volume_are_decoded_bounded_and_stay_inside_it() {
    let with = |keys: &str| {
        of_service(&format!(
            "image = 'a'\nvolumes = [{{ path = '/a', {keys} }}]"
        ))
    };
    let spec = with("files.'b/c' = { base64 = 'AP8=', mode = '0755' }").unwrap();
    let file = Settings::among(&spec.demands).files[0];
    assert_eq!(
        (&*file.path, &*file.bytes, file.mode),
        ("files-0/b/c", &[0, 255][..], 0o755)
    );
    let large = format!(
        "file.content = '{}'",
        "a".repeat(crate::limits::FILE_BYTES + 1)
    );
    for (keys, why) in [
        ("files.'../b'.content = ''", "relative path"),
        (
            "files = { b.content = '', 'b/c'.content = '' }",
            "below another",
        ),
        ("file.base64 = '!'", "Base64"),
        ("file.content = '', host = '/a'", "only one of"),
        (&large, "at most"),
    ] {
        assert!(
            KeyError::join(&with(keys).unwrap_err()).contains(why),
            "{why}"
        );
    }
}

#[test]
fn a_volume_that_waits_for_a_write_pins_nothing_until_it_exists() {
    let text = |more: &str| {
        format!(
            "image = 'a'\nvolumes = [{{ path = '/a.conf', source = 'conf', file.content = 'x', {more} }}]"
        )
    };
    let mut spec = of_service(&text("subpath = './a', on_write = true")).unwrap();
    assert_eq!(Settings::among(&spec.demands).subpath("/a.conf"), Some("a"));
    assert!(!spec.has_volumes() && spec.may_mount("/conf") && spec.upgrade.surplus > 0);
    let before = spec.clone();
    spec.mount_seeds(|_| false);
    assert_eq!(spec, before);
    for _ in 0..2 {
        spec.mount_seeds(|it| it == "/conf");
        assert_eq!(
            (spec.named_volumes().count(), spec.config),
            (1, before.config)
        );
    }
    let eager = of_service(&text("subpath = 'a'")).unwrap();
    assert!(spec.named_volumes().eq(eager.named_volumes()));
    assert_eq!(spec.unreachable, eager.unreachable);
    for bad in ["on_write = true", "subpath = '../a'", "subpath = '/a'"] {
        assert!(of_service(&text(bad)).is_err(), "{bad}");
    }
    let lazy = text("subpath = 'a', on_write = true");
    assert!(of_service(&format!("instances = 'all'\n{lazy}")).is_err());
    assert!(of_job(&lazy).is_err());
}

#[test]
fn snapshots_wait_for_the_first_write_unless_they_fail_over() {
    let compiled = |on_write: bool, failover: bool| {
        of_service(&format!(
            "image = 'a'\nsnapshots = {{ every = '1h', failover = {failover} }}
            volumes = [{{ path = '/conf', source = 'conf', files.a.content = 'x', on_write = {on_write} }}]"
        ))
    };
    let mut spec = compiled(true, false).unwrap();
    assert!(!spec.has_volumes());
    spec.mount_seeds(|it| it == "/conf");
    assert!(spec.has_volumes());
    assert!(compiled(false, true).unwrap().has_volumes());
    assert!(compiled(true, true).is_err());
}
