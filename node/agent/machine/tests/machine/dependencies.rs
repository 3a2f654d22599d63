//! The order of a shutdown and of a boot. `app` depends on `db`.

use crate::script::Script;

/// Runs commands, and compares the starts and the TERM signals. Returns all outputs.
#[track_caller]
fn expect(script: &mut Script, commands: &str, expected: &[&str]) -> String {
    let mut transcript = String::new();
    for command in commands.split("; ") {
        script.run(&command.replace('@', ".instance-0@"), &mut transcript);
        script.run("written", &mut transcript);
    }
    let transcript = transcript.replace(".instance-0", "");
    let acts = transcript
        .lines()
        .filter(|it| it.starts_with("spawn") || it.ends_with(" TERM"));
    assert_eq!(Vec::from_iter(acts), expected, "{transcript}");
    transcript
}

/// Both services run before the agent learns of the dependency, as after an upgrade.
fn running(options: &str) -> Script {
    let mut script = Script::new();
    let commands = format!(
        "start; masters a; listed; connected 1; welcome 1 fence=1.1; \
         launch 1 db@1 fence=1.2 health=3 {options}; launch 1 app@2 fence=1.2 {options}; \
         process db@1=running; process app@2=running; depends 1 /app /db fence=1.3; image"
    );
    expect(&mut script, &commands, &["spawn db@1", "spawn app@2"]);
    script
}

#[test]
fn a_dependency_stops_last_without_a_master() {
    let script = &mut running("");
    expect(
        script,
        "start; listed db@1=running app@2=running; poweroff",
        &["signal app@2 TERM"],
    );
    expect(script, "process app@2=code:0", &["signal db@1 TERM"]);
}

#[test]
fn a_slow_or_unkillable_dependent_leaves_its_dependency_time_to_stop() {
    for (grace, wait) in [
        ("grace=10s", "wait 24s"),
        ("grace=1200s", "wait 284s"),
        ("grace=3600s", "wait 59s"),
    ] {
        let script = &mut running(grace);
        expect(script, "poweroff", &["signal app@2 TERM"]);
        expect(script, wait, &[]);
        expect(script, "wait 1s", &["signal db@1 TERM"]);
    }
}

#[test]
fn a_boot_without_a_master_waits_for_health_until_the_deadline() {
    for (last, message) in [
        ("found db@1 good", "starting after"),
        ("wait 295s", "starting without /db"),
    ] {
        let script = &mut running("offline=restart");
        let transcript = expect(
            script,
            "start boot=2; listed; wait 5s",
            &["spawn db@1 again"],
        );
        assert!(
            transcript.contains("for /db to become healthy"),
            "{transcript}"
        );
        expect(script, "process db@1=running; wait 5s", &[]);
        assert!(expect(script, last, &["spawn app@2 again"]).contains(message));
    }
}

#[test]
fn a_replacement_waits_briefly_for_an_absent_dependency() {
    let cases: [(&str, &[&str], &str); 4] = [
        ("wait 10s", &["spawn app@3"], "starting without /db"),
        (
            "launch 1 db@4 fence=2.6; process db@4=running",
            &["spawn db@4", "spawn app@3"],
            "starting after",
        ),
        (
            "kill 1 app@3 fence=2.6; wait 10s",
            &[],
            "app@3 #3 TASK_KILLED",
        ),
        ("poweroff; wait 10s", &[], "app@3 #3 TASK_FAILED"),
    ];
    for (commands, expected, message) in cases {
        let script = &mut running("");
        let boot = "start boot=2; masters a; listed; connected 1; welcome 1 fence=2.4; launch 1 app@3 fence=2.5";
        expect(script, boot, &[]);
        assert!(expect(script, commands, expected).contains(message));
    }
}
