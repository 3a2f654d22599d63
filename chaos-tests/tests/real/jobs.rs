//! Chronos' API at a follower: an asynchronous run that a client completes, its progress and
//! output, and the leader's address.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::http::{self, Answer};
use crate::wait::{check, seconds, until};

fn ask(address: &str, request: &str, body: &Value) -> Answer {
    let body = body.to_string();
    let head = format!(
        "{request} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n",
        body.len()
    );
    let answer = http::request(address, (head + &body).as_bytes());
    answer.unwrap_or_else(|why| panic!("{request}: {why}"))
}

#[test]
fn a_run_is_over_when_its_client_says_so_and_its_output_is_kept() {
    let cluster = Cluster::start(3, 1);
    let follower = cluster.followers().swap_remove(0);
    let api = follower.http.as_str();
    let done = |request: &str, body: Value| {
        let answer = ask(api, request, &body);
        assert_eq!(answer.status, 204, "{request}: {}", answer.text());
    };
    let batch = json!({
        "name": "batch", "command": "echo working; echo $mesos_task_id > id", "schedule": "R1//PT24H",
        "async": true, "dataProcessingJobType": true, "retries": 0, "cpus": 0.1, "mem": 16, "disk": 1,
    });
    done("POST /scheduler/iso8601", batch);
    let task = until("its task ends", seconds(60), || {
        let run = last_run(api)?;
        let waits = run["state"] == "waits for the word that it is over";
        check(waits, || run.to_string())?;
        Ok(run["task"].as_str().unwrap_or_default().to_owned())
    });
    // A time whose run is still active is not backfilled.
    let run = last_run(api).expect("it is there");
    let due = run["due"].as_f64().expect("it was due");
    let around = json!({ "from": due - 1.0, "to": due + 1.0 });
    let doubled = ask(api, "POST /shoal/v1/jobs/batch/backfill", &around);
    assert_eq!(doubled.status, 400, "{}", doubled.text());
    let more = json!({ "numAdditionalElementsProcessed": 5 });
    done(
        &format!("POST /scheduler/job/batch/task/{task}/progress"),
        more,
    );
    let failed = ask(
        api,
        "PUT /scheduler/task/ct:1:0:batch:9.9",
        &json!({ "statusCode": 0 }),
    );
    assert_eq!(failed.status, 400, "{}", failed.text());
    done(
        &format!("PUT /scheduler/task/{task}"),
        json!({ "statusCode": 0 }),
    );
    let run = until("its output is kept", seconds(60), || {
        let run = last_run(api)?;
        check(run["output"]["stdout"].is_object(), || run.to_string())?;
        Ok(run)
    });
    let told = (
        &run["state"],
        &run["elements"],
        &run["output"]["stdout"]["end"],
    );
    assert_eq!(told, (&json!("succeeded"), &json!(5), &json!("working\n")));
    let statistics = http::json(api, "/scheduler/job/stat/batch").expect("there are statistics");
    assert_eq!(statistics["histogram"]["count"], 1);
    assert_eq!(statistics["taskStatHistory"][0]["numElementsProcessed"], 5);

    // The job is disabled after its only time. Like Chronos, Shoal then ignores a manual run.
    done("PUT /scheduler/job/batch", json!({}));
    let left_out = last_run(api).expect("it is in the history");
    assert_eq!(left_out["state"], "skipped");
    done("DELETE /scheduler/task/all", json!({}));
    let leader = cluster.leader().http;
    for path in ["/scheduler/leader", "/v1/scheduler/leader", "/leader"] {
        let told = http::json(api, path).expect("somebody leads");
        assert_eq!(told["leader"], leader, "{path}");
    }
    cluster.end();
}

/// The last entry in the job's history.
fn last_run(api: &str) -> Result<Value, String> {
    let document = http::json(api, "/shoal/v1/jobs/batch/runs")?;
    let last = document["runs"].as_array().and_then(|runs| runs.last());
    last.cloned().ok_or_else(|| "there is no run".to_owned())
}
