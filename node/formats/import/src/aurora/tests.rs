//! Tests of the conversion. Aurora's client library printed the samples.

use std::process::Command;

use super::*;

const SERVICE: &str = include_str!("../../samples/aurora-service.json");
const CRON: &str = include_str!("../../samples/aurora-cron.json");

/// The first definition of a file.
fn converted(text: &str) -> (Value, Report) {
    let (mut specs, mut report) = (Specs::default(), Report::default());
    convert("job", text, &mut specs, &mut report);
    let service = specs.document.service.values().next();
    (
        service.map_or(json!(specs.document.job.values().next()), |it| json!(it)),
        report,
    )
}

fn with_task(task: Value) -> (Value, Report) {
    let task = merged(
        json!({ "resources": { "cpu": 1, "ram": 1 << 26, "disk": 1 << 26 } }),
        task,
    );
    converted(&json!({ "jobs": [{ "role": "r", "environment": "e", "task": task }] }).to_string())
}

/// The exit code and the output of a definition's command.
fn run(test: &str, native: &Value) -> (i32, String) {
    let sandbox = std::env::temp_dir().join(format!("shoal-aurora-{}-{test}", std::process::id()));
    std::fs::create_dir(&sandbox).unwrap();
    for (path, template) in native["templates"].as_object().into_iter().flatten() {
        std::fs::write(sandbox.join(path), template["content"].as_str().unwrap()).unwrap();
    }
    let mut shell = Command::new("sh");
    shell.args(["-c", native["command"].as_str().unwrap()]);
    for (name, value) in native["env"].as_object().unwrap() {
        shell.env(name, value.as_str().unwrap());
    }
    let output = shell
        .env("MESOS_SANDBOX", &sandbox)
        .env("PORT_A_B", "81")
        .output()
        .unwrap();
    std::fs::remove_dir_all(sandbox).unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

/// Converts a job after setting the value at a dotted path.
fn with_field(job: &Value, path: &str, value: Value) -> (Value, Report) {
    let mut job = job.clone();
    let mut field = &mut job;
    for step in path.split('.') {
        field = match step.parse::<usize>() {
            Ok(index) => &mut field[index],
            Err(_) => &mut field[step],
        };
    }
    *field = value;
    converted(&job.to_string())
}

#[test]
fn every_field_keeps_its_meaning_or_is_reported() {
    let base = json!({ "cluster": "c", "role": "r", "environment": "e", "service": true, "task": {
        "resources": { "cpu": 1, "ram": 1 << 26, "disk": 1 << 26 },
        "processes": [{ "name": "p", "cmdline": "x" }],
    } });
    let parse = |text: &str| serde_json::from_str::<Value>(text).expect(text);
    let (mut job, mut wrong) = (base.clone(), Vec::new());
    let rows = include_str!("fields.txt").lines();
    for row in rows.filter(|it| !it.is_empty() && !it.starts_with('#')) {
        if let Some(keys) = row.strip_prefix("with ") {
            job = merged(base.clone(), parse(keys));
            continue;
        }
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        assert!(cells.len() > 2, "{row}");
        let (native, report) = with_field(&job, cells[0], parse(cells[1]));
        let (absent, _) = with_field(&job, cells[0], Value::Null);
        let (errors, warnings) = (report.errors.concat(), report.warnings.concat());
        let holds = |cell: &&str| match cell.split_once(' ') {
            Some(("error", text)) => errors.contains(text),
            _ if !errors.is_empty() || warnings.contains("unknown key") => false,
            Some(("warning", text)) => warnings.contains(text),
            Some((pointer, expected)) => {
                let found = native.pointer(pointer).unwrap_or(&Value::Null);
                match expected.strip_prefix('~') {
                    Some(part) => found.as_str().is_some_and(|it| it.contains(part)),
                    None => *found == parse(expected),
                }
            }
            None => *cell == "same" && native == absent,
        };
        if !cells[2..].iter().all(holds) {
            wrong.push(format!("{row}\n  {native}\n  {report:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_service_keeps_its_policies_and_names_the_rest() {
    let (service, report) = converted(&SERVICE.replace("\"gpu\"", "\"tpu\""));
    assert_eq!(service["ports"], json!({ "http": { "serverset": true } }));
    assert_eq!(
        service["constraints"],
        json!(["max 2 per hostname", r"rack !~ r1|r2\.b"])
    );
    assert_eq!(service["init"].as_array().unwrap().len(), 1);
    assert_eq!(service["env"]["USER"], service["user"].as_str().unwrap());
    assert_eq!(service["health"]["failures"], 2);
    assert_eq!(service["update"]["min_healthy"], "50%");
    let keys = Vec::from_iter(report.warnings.iter().filter_map(|it| it.split('`').nth(1)));
    let body = "health_check_config.health_checker.http.expected_response";
    assert_eq!(
        keys,
        [
            "announce.portmap",
            body,
            "health_check_config.initial_interval_secs",
            "name",
            "task.resources.tpu",
            "tier",
            "update_config.max_total_failures"
        ]
    );
}

#[test]
fn processes_run_in_parallel_in_order_and_again() {
    let job = converted(CRON).0;
    assert_eq!(job["retries"], 2);
    assert_eq!(
        job,
        converted(include_str!("../../samples/aurora-cron.txt")).0
    );
    assert_eq!(run("order", &job), (0, "a\nb\nclean\n".to_owned()));
}

#[test]
fn a_failure_stops_the_others_and_runs_the_final_process() {
    let (job, _) = with_task(json!({ "processes": [
        { "name": "a", "cmdline": "mkdir once || exit 7", "daemon": true, "min_duration": 0 },
        { "name": "b", "cmdline": "sleep 100; echo survived" },
        { "name": "c", "cmdline": "echo final; exit 3", "final": true },
    ] }));
    assert_eq!(run("failure", &job), (7, "final\n".to_owned()));
}

#[test]
fn a_process_gets_the_environment_of_thermos() {
    let line = "[[ ~ -ef . && ~ == $MESOS_SANDBOX ]] || exit; echo $USER $LOGNAME $AGAIN; echo AGAIN=2 >.thermos_profile; false";
    for (runs, output) in [(1, "r r\n"), (2, "r r\nr r 2\n")] {
        let process =
            json!({ "name": "p", "cmdline": line, "max_failures": runs, "min_duration": 0 });
        let (job, _) = with_task(json!({ "processes": [process] }));
        assert_eq!(run("environment", &job), (1, output.to_owned()));
    }
}

#[test]
fn a_killed_task_is_finalized_without_a_finalization_wait() {
    let (mut job, _) = with_task(json!({ "finalization_wait": 0, "processes": [
        { "name": "a", "cmdline": "kill $SUPERVISOR; exec sleep 100" },
        { "name": "b", "cmdline": "echo final", "final": true },
    ] }));
    job["command"] = format!("export SUPERVISOR=$$; {}", job["command"].as_str().unwrap()).into();
    assert_eq!(run("killed", &job), (143, "final\n".to_owned()));
}

#[test]
fn only_bindings_are_replaced() {
    let line = r#"echo '{{thermos.ports[a-b]}} {{role}} {{name}} {{&role}} {{.X}} $0 `a` \ "'"#;
    let (job, report) = with_task(json!({ "processes": [{ "name": "p", "cmdline": line }] }));
    assert_eq!(run("text", &job).1, "81 r p {{role}} {{.X}} $0 `a` \\ \"\n");
    assert!(report.warnings[0].contains("{{.X}} is not bound"));
}

#[test]
fn invalid_input_names_its_cause() {
    let task = |line, after| {
        with_task(
            json!({ "processes": [{ "name": "p", "cmdline": line }], "constraints": [{ "order": ["p", after] }] }),
        )
    };
    for ((_, report), expected) in [
        (task("x", "p"), "has a cycle"),
        (task("x", "q"), "no process is named `q`"),
        (task("{{cmdline}}", "p"), "references form a cycle"),
        (converted(&CRON.repeat(2)), "the same name"),
        (
            converted("jobs = [Job(name='a')]"),
            "aurora job inspect --write-json",
        ),
    ] {
        assert!(report.errors.concat().contains(expected), "{report:?}");
    }
}
