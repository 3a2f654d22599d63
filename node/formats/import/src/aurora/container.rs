//! Converts the resources, the user, the image and the volumes of a job.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{refuse_zero, string};
use crate::field::Field;

pub(super) fn convert(job: &Field<'_>) -> Value {
    let executor = job.get("executor_config");
    executor.get("data").skip();
    if string(&executor.get("name")).is_some_and(|it| it != "AuroraExecutor") {
        executor.unsupported("the task runs its processes, without a custom executor");
    }
    let (task, container) = (job.get("task"), job.get("container"));
    task.get("user")
        .unsupported("the task runs as the job's role, as in Aurora");
    let resources = task.get("resources");
    for key in ["cpu", "ram", "disk"] {
        resources.get(key).required();
        refuse_zero(&resources.get(key));
    }
    let size = |key| {
        resources
            .get(key)
            .count()
            .map(|it| format!("{}MiB", it.div_ceil(1 << 20)))
    };
    let image = image(&container);
    // Without processes there is no Thermos, and the image's own user applies.
    let user = job
        .get("role")
        .text()
        .filter(|_| !task.get("processes").elements().is_empty());
    json!({
        "cpus": resources.get("cpu").number().map(|it| (it * 1000.0).round() / 1000.0),
        "memory": size("ram"),
        "disk": size("disk"),
        "gpus": resources.get("gpu").count().filter(|it| *it > 0),
        "user": user,
        "image": image,
        "volumes": Vec::from_iter(container.get("volumes").elements().iter().map(volume)),
    })
}

/// The JSON does not name the container's type. Docker's `image` is a string, and Mesos' an object.
fn image(container: &Field<'_>) -> Value {
    let nested = container.get("docker");
    let container = if nested.is_set() { &nested } else { container };
    let image = container.get("image");
    if !image.is_set() && !nested.is_set() {
        return Value::Null;
    }
    if image.is_object() {
        if image.get("image_id").is_set() {
            image.error("Shoal cannot run AppC images; use a Docker image");
            return Value::Null;
        }
        let name = format!(
            "{}:{}",
            literal(&image.get("name")),
            literal(&image.get("tag"))
        );
        return json!({ "name": name, "runtime": "mesos" });
    }
    let (parameters, mut options) = (
        container.get("parameters"),
        BTreeMap::<&str, Vec<&str>>::new(),
    );
    for parameter in parameters.elements() {
        options
            .entry(parameter.get("name").required())
            .or_default()
            .push(literal(&parameter.get("value")));
        parameters.warn("converted to `docker_options`, which need a Docker daemon on the agent");
    }
    json!({ "name": literal(&image), "docker_options": options })
}

fn volume(volume: &Field<'_>) -> Value {
    let mode = volume.get("mode");
    if !matches!(mode.text(), Some("RO" | "RW")) {
        mode.error("expected RO or RW");
    }
    let host = volume.get("host_path");
    host.warn("the agent's `host_paths` must allow this path");
    json!({ "path": literal(&volume.get("container_path")), "host": literal(&host), "read_only": mode.text() == Some("RO") })
}

/// A required string in which Shoal replaces no bindings.
pub(super) fn literal<'a>(field: &Field<'a>) -> &'a str {
    let text = field.required();
    if super::references::split(text).is_some() {
        field.warn("{{…}} is replaced only in commands, and stays here as text");
    }
    text
}
