//! Tests of whole files, from their text to the objects and messages.

use serde_json::{Value, json};
use shoal_document::Format;

use super::*;

fn outcome(text: &str, given: &[(&str, &str)]) -> (Vec<Value>, Vec<String>) {
    let (mut variables, mut errors) = (Variables::default(), Vec::new());
    for (name, value) in given {
        variables.set(name, Content::String((*value).to_owned()));
    }
    let documents = Format::of_text(text).parse(text).unwrap();
    assert!(documents.iter().all(is_native), "{text}");
    let source = |path: &str| match path {
        "a.tpl" => Ok("n={{ index }} v=${var.v}".to_owned()),
        "a.env" => Ok("A=a\nB=a\nC=a".to_owned()),
        "b.env" => Ok("B=022".to_owned()),
        _ => Err(format!("cannot read {path}")),
    };
    let objects = read(documents, &mut variables, &source, &mut errors);
    let objects = objects.iter().map(|object| match &object.spec {
        Workload::Service(service) => json!({ &object.name: service }),
        Workload::Job(job) => json!({ &object.name: job }),
        Workload::Lane(lane) => json!({ &object.name: lane }),
    });
    errors.sort();
    let errors = errors.iter().map(Diagnostic::to_string);
    (objects.collect(), errors.collect())
}

fn objects(text: &str, given: &[(&str, &str)]) -> Vec<Value> {
    let (objects, errors) = outcome(text, given);
    assert_eq!(errors, [""; 0], "{text}");
    objects
}

#[test]
fn all_syntaxes_give_the_same_objects_in_the_order_of_the_file() {
    let expected = [
        json!({ "z": { "command": "x", "env": { "V": "1.10" }, "ports": { "http": {} } } }),
        json!({ "a": { "command": ["sleep", "1"] } }),
    ];
    for text in [
        "[service.z]\ncommand = 'x'\nenv.V = 1.10\nports.http = {}\n[job.a]\ncommand = ['sleep', 1]",
        "x-a: &a {command: x}\nservice:\n z:\n  <<: *a\n  env: {V: 1.10}\n  ports:\n   http:\n---\njob: {a: {command: [sleep, 1]}}",
        r#"{"$schema": "s", "service": {"z": {"command": "x", "user": null, "env": {"V": "1.10"}, "ports": {"http": {}}}},
            "job": {"a": {"command": ["sleep", "1"]}}}"#,
    ] {
        assert_eq!(objects(text, &[]), expected);
    }
}

#[test]
fn marathon_and_chronos_documents_are_not_native() {
    for text in [
        "id: a\nservice: {}",
        "name: a\njob: {}",
        "jobs: [{name: a}]",
        "app: {id: a}",
        "cmd: x",
    ] {
        assert!(!is_native(&Format::Yaml.parse(text).unwrap()[0]), "{text}");
    }
}

#[test]
fn an_unknown_key_has_a_suggestion() {
    for (table, key, hint) in [
        ("service", "cmd = 'x'", "did you mean `command`?"),
        ("service", "mem = 1", "did you mean `memory`?"),
        ("service", "count = 1", "did you mean `instances`?"),
        ("service", "replicas = 1", "did you mean `instances`?"),
        ("service", "instnaces = 1", "did you mean `instances`?"),
        ("service", "healthChecks = []", "did you mean `health`?"),
        ("service", "ports.a.static = 1", "did you mean `host`?"),
        ("service", "resources = {}", "`cpus` and `memory` directly"),
        ("service", "cron = 'x'", "only jobs have `schedule`"),
        ("service", "health.cpus = 1", "directly under `service.a`"),
        ("service", "limits.x = 1", "one of `cpus`, `memory`"),
        ("job", "cron = 'x'", "did you mean `schedule`?"),
        ("job", "instances = 1", "only services have `instances`"),
    ] {
        let errors = outcome(&format!("[{table}.a]\n{key}"), &[]).1;
        assert!(errors.len() == 1 && errors[0].ends_with(hint), "{errors:?}");
    }
}

#[test]
fn every_invalid_key_is_reported_with_its_position() {
    let text = "[service.'shop/web']\nmemory = 64\n  cmd = 'x'\nports.http = { publish = 70000 }\n\
                volumes = [{ path = 'a' }, { path = [] }]\nkill_first = 'odlest'";
    let expected = [
        r#"2:1: `service."shop/web".memory`: expected a size with a unit, such as "64MiB" or "2GB", found `64`"#,
        r#"3:3: unknown key `cmd` in `service."shop/web"`; did you mean `command`?"#,
        r#"4:16: `service."shop/web".ports.http.publish`: expected a whole number from 0 to 65535, found 70000"#,
        r#"5:30: `service."shop/web".volumes[1].path`: expected a string, found a list"#,
        r#"6:1: `service."shop/web".kill_first`: unknown value "odlest"; did you mean "oldest"?"#,
    ];
    assert_eq!(outcome(text, &[]).1, expected);
}

#[test]
fn a_misshapen_file_and_a_failed_translation_have_a_position() {
    for (text, start) in [
        (
            "[services.a]",
            "1:2: unknown key `services`; did you mean `service`?",
        ),
        ("[[job]]", "1:3: `job`: expected a table by name"),
        (
            "[job]\ncommand = 'x'\ncpus = 1",
            "2:1: `job.command`: expected a table",
        ),
        (
            "[job.a]\ncommand = 'x'\nschedule = 'often'",
            "3:1: `job.a.schedule`: ",
        ),
        (
            "[service.a]\ncommand = 'x'\nports.a = {}\nhealth = { tcp = true, port = 'b' }",
            "4:24: `service.a.health.port`: ",
        ),
        (
            "[job.a]\ncommand = 'x'\ntemplates.a.source = 'b'",
            "3:13: `job.a.templates.a.source`: cannot read b",
        ),
        (
            "[job.a]\ncommand = '${var.a}'",
            "2:1: variable `a` has no value; pass `--var a=VALUE`",
        ),
        ("[job.a]\ncommand = '${var.a'", "2:1: invalid reference"),
        (
            "variables.a = []\n[job.a]\ncommand = 'x ${var.a}'",
            "3:1: variable `a` is a list",
        ),
    ] {
        let errors = outcome(text, &[]).1;
        assert!(
            errors.len() == 1 && errors[0].starts_with(start),
            "{errors:?}"
        );
    }
}

#[test]
fn a_variable_takes_the_type_of_its_key_and_leaves_the_shell_alone() {
    let text = r#"
        variables = { n = 1, v = "0", name = "web", on = [] }
        [service."${var.name}-${var.n}"]
        command = "echo $A ${B} $$ $${var.n} ${var.v}"
        instances = "${var.n}"
        constraints = "${var.on}"
        env = { N = "${var.n}", V = "${var.v}", Q = "${var.q}" }
        ports.http.publish = "${var.port}"
        templates.a = { source = "a.tpl", mode = "${var.mode}" }
    "#;
    let given = [
        ("n", "3"),
        ("v", "1.10"),
        ("q", "${var.n}\"\n"),
        ("on", r#"["unique hostname"]"#),
        ("port", "80"),
        ("mode", "600"),
    ];
    let expected = json!({
        "command": "echo $A ${B} $$ ${var.n} 1.10", "instances": 3, "constraints": ["unique hostname"],
        "env": { "N": "3", "V": "1.10", "Q": "${var.n}\"\n" }, "ports": { "http": { "publish": 80 } },
        "templates": { "a": { "content": "n={{ index }} v=1.10", "mode": "0600" } },
    });
    assert_eq!(objects(text, &given), [json!({ "web-3": expected })]);
}

#[test]
fn the_expansion_of_variables_is_bounded() {
    let text = format!("[job.a]\ncommand = '{}'", "${var.a}".repeat(100));
    let errors = outcome(&text, &[("a", &"x".repeat(1 << 20))]).1;
    assert!(errors[0].contains("expand to more than"), "{errors:?}");
}

#[test]
fn the_example_is_valid_with_and_without_its_comments() {
    assert_eq!(objects(crate::EXAMPLE, &[]).len(), 2);
    let uncommented = crate::EXAMPLE.lines().map(|line| {
        let key = line.strip_prefix("# ").filter(|it| it.contains(" = "));
        key.unwrap_or(line)
    });
    let uncommented = uncommented.collect::<Vec<_>>().join("\n");
    assert_eq!(objects(&uncommented, &[]).len(), 2);
}

#[test]
fn env_overrides_environment_files_and_a_later_file_an_earlier_one() {
    let read = |keys: &str| {
        outcome(
            &format!("[service.a]\ncommand = 'x'\nsidecars.b.command = 'y'\n{keys}"),
            &[],
        )
    };
    let files = read("env_file = ['a.env', 'b.env']\nenv.C = 'c'\nsidecars.b.env_file = 'b.env'");
    assert_eq!(files.0.len(), 1, "{files:?}");
    assert_eq!(
        files,
        read("env = { A = 'a', B = '022', C = 'c' }\nsidecars.b.env.B = '022'")
    );
    assert_eq!(read("env_file = 'c'").1, ["4:1: `env_file`: cannot read c"]);
}

#[test]
fn a_verbatim_source_keeps_its_references() {
    let text = "[service.a]\nimage = 'a'\nsidecars.b = { image = 'b', templates.c = { source = 'a.tpl', verbatim = true } }";
    let sidecar = &objects(text, &[])[0]["a"]["sidecars"]["b"];
    assert_eq!(
        sidecar["templates"]["c"]["content"],
        "n={{ index }} v=${var.v}"
    );
}

#[test]
fn a_service_inherits_the_services_that_its_jobs_depend_on() {
    let text = "service.'shop/db' = { command = 'x' }\n\
                job.shop_migrate = { command = 'x', depends_on = ['shop/db'] }\n\
                job.seed = { command = 'x', depends_on = ['shop_migrate'] }\n\
                service.web = { command = 'x', depends_on = ['seed'] }";
    let all = objects(text, &[]);
    assert_eq!(all[1]["shop_migrate"], json!({ "command": "x" }));
    assert_eq!(all[2]["seed"]["depends_on"], json!(["shop_migrate"]));
    assert_eq!(all[3]["web"]["depends_on"], json!(["seed", "shop/db"]));
}

#[test]
fn errors_do_not_repeat_a_long_name() {
    for (length, count) in [(KEY_BYTES, 2), (KEY_BYTES + 1, 1)] {
        let name = "a".repeat(length);
        let (_, errors) = outcome(
            &format!("[service.a.sidecars.{name}]\ncpu = 1\nusr = 1"),
            &[],
        );
        assert_eq!(errors.len(), count);
        assert!(errors.iter().all(|it| it.len() < 1_000), "{errors:?}");
    }
}
