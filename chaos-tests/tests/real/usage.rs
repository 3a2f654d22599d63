//! An agent with `task_usage` reports the resource usage of a task when it ends.

use serde_json::Value;

use crate::cluster::said;
use crate::http;
use crate::nodes::{AGENT, Nodes};
use crate::wait::{seconds, until};

/// Keeps a CPU busy, and then holds 16 MiB in memory.
const WORK: &str = "n=0; while [ $n -lt 100000 ]; do n=$((n + 1)); done; \
                    a=x; for n in 1 2 3 4 5 6 7 8; do a=$a$a$a$a$a$a$a$a; done";

#[test]
fn the_last_update_of_a_task_says_what_it_used() {
    let mut nodes = Nodes::new();
    nodes.start("m1", &["--roles=master", "--bootstrap-expect=1"]);
    nodes.start("a1", &[AGENT, &["--task-usage=true"]].concat());
    nodes.until_usable("m1", 1);
    let used = |name: &str, line: &str| {
        let run = ["run", "--name", name, "--mem", "128"];
        let output = nodes.output("m1", &[&run[..], &["--", "sh", "-c", line]].concat());
        assert!(output.status.success(), "{}", said(&output));
        let statuses = until("the task is listed as ended", seconds(30), || {
            let tasks = http::json(&nodes.http("m1"), "/tasks")?;
            let mut tasks = tasks["tasks"].as_array().into_iter().flatten();
            let task = tasks.find(|task| task["name"] == name && task["state"] == "TASK_FINISHED");
            let statuses = task.and_then(|task| task["statuses"].as_array().cloned());
            statuses.ok_or_else(|| format!("{name} has not ended"))
        });
        let usage = |status: &Value| status["container_status"]["usage"].clone();
        let (last, before) = statuses.split_last().expect("it has a status");
        assert!(before.iter().all(|status| usage(status).is_null()));
        let number = |field: &str| usage(last)[field].as_f64().expect(field);
        let time = number("cpus_user_time_secs") + number("cpus_system_time_secs");
        (time, number("mem_peak_bytes"))
    };
    let (busy, idle) = (used("busy", WORK), used("idle", "true"));
    assert!(busy.0 > 0.02 && busy.0 > idle.0, "{busy:?} {idle:?}");
    let large = f64::from(16 << 20);
    assert!(busy.1 > large, "{busy:?}");
    // Without a cgroup the peak is `ru_maxrss`, which includes the memory of the process before `exec`.
    match rustix::process::getuid().is_root() {
        true => assert!(idle.1 < large, "{idle:?}"),
        false => shoal_testkit::skip("the peak memory of a small task needs root for cgroups"),
    }
    nodes.end();
}
