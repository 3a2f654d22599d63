//! Tests of whole files, from their text to the definitions and messages.

use serde_json::json;

use super::*;

fn outcome(text: &str) -> (Vec<Value>, Report) {
    let mut report = Report::default();
    let definitions = read(
        "f",
        text,
        Format::of_text(text),
        &mut Variables::default(),
        &mut report,
    );
    let definitions = without_repeats(definitions, &mut report).into_iter();
    (definitions.map(|one| one.document).collect(), report)
}

/// The documents of a file that has neither errors nor warnings.
fn documents(text: &str) -> Vec<Value> {
    let (documents, report) = outcome(text);
    assert!(
        report.errors.is_empty() && report.warnings.is_empty(),
        "{report:?}"
    );
    documents
}

#[test]
fn values_of_services_are_read_as_meant() {
    let read = documents(
        "id: 7\ncmd: true\nmem: 1.5GB\ncpus: '0.5'\nrequirePorts: no\nenv: {V: 1.10, UMASK: 0022}\n\
         constraints: [[rack, MAX_PER, 2]]\nupdate: {watchSeconds: 2m}\n\
         container: {docker: {image: 1.0, forcePullImage: 'yes'}}",
    );
    let expected = json!({
        "id": "7", "cmd": "true", "mem": 1536, "cpus": 0.5, "requirePorts": false,
        "env": { "V": "1.10", "UMASK": "0022" }, "constraints": [["rack", "MAX_PER", "2"]],
        "update": { "watchSeconds": 120 },
        "container": { "docker": { "image": "1.0", "forcePullImage": true } },
    });
    assert_eq!(read, [expected]);
}

#[test]
fn keys_that_the_parser_reads_indirectly_are_known() {
    let read = documents(
        "id: a\nsecrets: {s: {source: hub}}\nenv: {A: {secret: s}}\nresourceLimits: {cpus: unlimited}\n\
         container: {type: MESOS, docker: {image: b, pullConfig: {secret: s}}}\n\
         ipAddress: {networkName: c, discovery: {ports: [{name: d, number: '80', protocol: tcp}]}}",
    );
    assert_eq!(read[0]["ipAddress"]["discovery"]["ports"][0]["number"], 80);
}

#[test]
fn resource_limits_take_units() {
    let read = documents("id: a\ncmd: x\nresourceLimits: {cpus: 1500m, mem: 2GB}");
    assert_eq!(
        read[0]["resourceLimits"],
        json!({ "cpus": 1.5, "mem": 2048 })
    );
}

#[test]
fn a_job_does_not_lose_its_image_to_an_unknown_key() {
    let errors = outcome("name: a\ncommand: x\ncontainer: {docker: {image: b}}")
        .1
        .errors;
    assert!(errors[0].ends_with("would run on the host)"), "{errors:?}");
}

#[test]
fn values_of_jobs_are_read_as_meant() {
    let read = documents(
        "name = 'a'\ncommand = 'x'\ndisk = '1GB'\nmaxCompletionTime = '1h'\nsoftError = 'TRUE'",
    );
    let expected = json!({ "name": "a", "command": "x", "disk": 1024, "maxCompletionTime": 3600, "softError": true });
    assert_eq!(read, [expected]);
}

#[test]
fn an_error_names_the_line_and_the_key() {
    let service = |rest: &str| format!("id: a\ncmd: x\n{rest}");
    let job = |rest: &str| format!("name: a\ncommand: x\n{rest}");
    for (text, start) in [
        (
            service("mem: plenty"),
            "f:3:1: `mem`: expected a number of MiB",
        ),
        (
            service("instances: 1.5"),
            "f:3:1: `instances`: expected a whole number",
        ),
        (
            service("healthChecks:\n- protocol: UDP"),
            "f:4:3: `healthChecks[0].protocol`: unknown value",
        ),
        (
            service("restart:\n  failures: 0"),
            "f:4:3: `restart.failures`: ",
        ),
        (
            service("---\nid: /a\ncmd: y"),
            "f:4:1: '/a' is already defined at f:1:1",
        ),
        ("cmd: x\nid: My_Web".to_owned(), "f:2:1: `id`: "),
        (
            "id: g\napps:\n- cmd: x\n  id: /h/a".to_owned(),
            "f:4:3: `apps[0].id`: ",
        ),
        ("cmd: x".to_owned(), "f:1:1: expected a service"),
        ("# nothing".to_owned(), "f: the file is empty"),
        (job("schedule: often"), "f:3:1: `schedule`: "),
        (job("schedule: ''"), "f:3:1: `schedule`: is empty"),
        (job("parents: b"), "f:3:1: `parents`: expected a list"),
        (job("overlap: maybe"), "f:3:1: `overlap`: "),
        (
            job("retries: -1"),
            "f:3:1: `retries`: expected a whole number",
        ),
        (
            job("scheduleTimeZone: Mars"),
            "f:3:1: `scheduleTimeZone`: unknown time zone",
        ),
        (
            job("cron: '@daily'"),
            "f:3:1: unknown key `cron`; did you mean `schedule`?",
        ),
        (job("frequency: daily"), "f:3:1: unknown key `frequency`"),
        (
            job("container:\n  image: b\n  schedule: '@daily'"),
            "f:5:3: unknown key `container.schedule`",
        ),
        (
            "name: a\ncmd: x\ncontainer: {image: b}".to_owned(),
            "f:2:1: unknown key `cmd`",
        ),
        ("name: a".to_owned(), "f:1:1: `command`: is required"),
    ] {
        let errors = outcome(&text).1.errors;
        assert!(
            errors.len() == 1 && errors[0].starts_with(start),
            "{text}: {errors:?}"
        );
    }
}

#[test]
fn a_translation_shows_container_names_and_relative_directories() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("compose.yaml");
    let sidecar = " b: {image: i, network_mode: 'service:a'";
    for (keys, rest, has_name) in [
        ("", String::new(), false),
        ("container_name: a", String::new(), true),
        ("network_mode: bridge", String::new(), false),
        ("", format!("{sidecar}}}"), false),
        ("", format!("{sidecar}, container_name: c}}"), true),
    ] {
        let own = format!("image: i, volumes: ['./d:/d', 'dir-v:/v'], {keys}");
        let text = format!("name: p\nvolumes: {{dir-v: {{}}}}\nservices:\n a: {{{own}}}\n{rest}");
        std::fs::write(&file, &text).unwrap();
        let (files, flags) = ([file.clone()], VariableFlags::default());
        let all = load(&files, &flags, Warnings::Print).unwrap();
        let service = all[0].service().unwrap();
        assert_eq!(service.has_container_name(), has_name, "{text}");
        let directories = service.volumes.iter().map(|it| it.is_from_directory());
        assert_eq!(Vec::from_iter(directories), [true, false]);
    }
}

#[test]
fn strict_refuses_lost_data_and_exposed_keys_but_no_advice() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("compose.yaml");
    std::fs::create_dir(directory.path().join("d")).unwrap();
    std::fs::write(directory.path().join("d/a.db"), "x").unwrap();
    let bound = "volumes: {v: {driver_opts: {type: none, o: 'bind,ro', device: ./empty}}}";
    std::fs::create_dir(directory.path().join("empty")).unwrap();
    for (keys, rest, refusal) in [
        (
            "ports: ['80:80'], networks: [n]",
            "networks: {n: {internal: true}}",
            None,
        ),
        ("volumes: ['v:/t']", bound, None),
        (
            "environment: {K: '-----BEGIN PRIVATE KEY-----'}",
            "",
            Some("contains a private key"),
        ),
        (
            "volumes: ['./d:/w']",
            " b: {image: i, volumes: ['./d/a.db:/t:ro']}",
            None,
        ),
        ("oom_kill_disable: true", "", Some("ignored")),
    ] {
        let text = format!("name: p\nservices:\n a: {{image: i, {keys}}}\n{rest}");
        std::fs::write(&file, text).unwrap();
        let load = |warnings| {
            load(
                std::slice::from_ref(&file),
                &VariableFlags::default(),
                warnings,
            )
        };
        load(Warnings::Print).unwrap();
        let error = load(Warnings::Refuse).err().map(|it| it.error);
        assert_eq!(error.is_some(), refusal.is_some(), "{keys}: {error:?}");
        assert!(
            error
                .unwrap_or_default()
                .contains(refusal.unwrap_or_default()),
            "{keys}"
        );
    }
}

#[test]
fn other_unknown_keys_are_warnings_unless_strict() {
    for (text, warning) in [
        (
            "id: g\napps:\n- id: a\n  container:\n    docker: {image: b, forcePull: true}",
            "f:5:24: unknown key `container.docker.forcePull`; did you mean `forcePullImage`?",
        ),
        (
            "id: p\ncontainers:\n- name: c\n  image: {kind: DOCKER, id: b}\n  resources: {memory: 1}",
            "f:5:15: unknown key `containers[0].resources.memory`; did you mean `mem`?",
        ),
        (
            "id: a\ncmd: x\nhealthChecks:\n- command: {value: y}",
            "f:4:3: `healthChecks[0].command` has no effect: the protocol is not COMMAND",
        ),
        (
            "name: a\ncommand: x\nretires: 1",
            "f:3:1: unknown key `retires`; did you mean `retries`?",
        ),
    ] {
        let report = outcome(text).1;
        assert!(report.errors.is_empty(), "{report:?}");
        assert_eq!(report.finish(Warnings::Refuse).unwrap_err().error, warning);
    }
}

#[test]
fn lists_and_exports_are_unwrapped() {
    let app = json!({ "id": "/a", "cmd": "x", "tasksRunning": 1 });
    let mut versioned = app.clone();
    versioned["version"] = json!("2026-01-01T00:00:00.000Z");
    let container = json!({ "name": "c", "exec": { "command": { "shell": "x" } } });
    let pod = json!({ "id": "/p", "containers": [container] });
    let status = json!({ "id": "/p", "spec": pod, "instances": [] });
    let job = json!({ "name": "j", "command": "x", "schedule": "@daily" });
    for (export, expected) in [
        (json!([app, job]), json!([app, job])),
        (json!({ "app": versioned }), json!([app])),
        (
            json!({ "apps": [app], "pods": [status] }),
            json!([app, pod]),
        ),
        (json!({ "jobs": [job], "paused": false }), json!([job])),
        (
            json!({ "name": "j", "runs": [], "definition": job }),
            json!([job]),
        ),
        (
            json!({ "id": "/", "pods": [status] }),
            json!([{ "id": "/", "pods": [pod] }]),
        ),
    ] {
        assert_eq!(Value::from(documents(&export.to_string())), expected);
    }
}

#[test]
fn a_directory_is_read_whole_with_parents_first() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    write(
        "a.YAML",
        "\u{feff}name: child\r\ncommand: |\r\n  x\r\nparents: [parent]\r\n",
    );
    write("b.toml", "name = 'parent'\ncommand = 'x'");
    write("README.md", "text");
    write(".backup.json", "{");
    let paths = [directory.path().to_owned()];
    let read = load(&paths, &VariableFlags::default(), Warnings::Refuse).unwrap();
    assert_eq!([&read[0].name, &read[1].name], ["parent", "child"]);
    assert_eq!(read[1].document["command"], "x\n");
    write("c.json", "{");
    assert!(
        load(&paths, &VariableFlags::default(), Warnings::Print)
            .unwrap_err()
            .error
            .contains("c.json:1:1: ")
    );
}

#[test]
fn a_native_file_takes_its_variables_and_its_templates_from_other_files() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        std::fs::write(directory.path().join(name), text).unwrap();
        directory.path().join(name)
    };
    write("a.tpl", "${var.a} ${var.b} ${var.tag}");
    write(
        "web.toml",
        "variables = { a = 1, b = 1, tag = 1 }\n[service.web]\ncommand = 'x'\ntemplates.a.source = 'a.tpl'",
    );
    let mut flags = VariableFlags {
        values: vec![("tag".to_owned(), "3".to_owned())],
        variable_files: vec![write("prod.yaml", "b: 2\ntag: 2\nother: 2")],
        ..VariableFlags::default()
    };
    let paths = [directory.path().to_owned()];
    let read = load(&paths, &flags, Warnings::Refuse).unwrap();
    assert_eq!((read[0].kind, &*read[0].name), (Kind::App, "/web"));
    let template = &read[0].document["shoal"]["templates"]["a"];
    assert_eq!(template["content"], "1 2 3");
    flags.values[0].0 = "tga".to_owned();
    let error = load(&paths, &flags, Warnings::Print).unwrap_err().error;
    assert!(error.ends_with("`tga`; did you mean `tag`?"), "{error}");
}

#[test]
fn a_directory_with_a_compose_file_is_one_project() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("data")).unwrap();
    for (name, text) in [
        (
            "compose.yaml",
            "services:\n  db: {image: a, volumes: ['./data:/data']}\n  debug: {image: b, profiles: [debug]}",
        ),
        (
            "compose.override.yaml",
            "services:\n  db: {image: 'a:${SHOP_TAG}'}",
        ),
        (".env", "SHOP_TAG=2"),
        ("package.json", "{}"),
        ("data/rows", "1"),
    ] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let (paths, mut flags) = ([directory.path().to_owned()], VariableFlags::default());
    flags.compose.project_name = Some("shop".to_owned());
    let read = load(&paths, &flags, Warnings::Print).unwrap();
    assert_eq!((read.len(), &*read[0].name), (1, "/shop/db"));
    assert_eq!(
        read[0].service().unwrap().image.as_ref().unwrap().0.name,
        "a:2"
    );
    let project = compose::Project::of(&read).unwrap();
    assert_eq!(
        Vec::from_iter(project.seeds.values()),
        [&directory.path().join("data")]
    );
    flags.compose.profiles.push("debug".to_owned());
    assert_eq!(load(&paths, &flags, Warnings::Print).unwrap().len(), 2);
}
