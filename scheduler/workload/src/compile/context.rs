//! The environment variables that describe a workload to its tasks. They have the names that Marathon and Chronos use.

use std::sync::Arc;

use shoal_api::{Resources, ServiceId};

/// The variables of a job.
pub fn of_job(owner: &str, resources: &Resources) -> Vec<(Arc<str>, Arc<str>)> {
    let mut all = vec![("CHRONOS_JOB_OWNER".into(), owner.into())];
    for (suffix, name) in [("MEM", "mem"), ("CPU", "cpus"), ("DISK", "disk")] {
        let amount = resources.scalar(name).to_string();
        all.push((format!("CHRONOS_RESOURCE_{suffix}").into(), amount.into()));
    }
    all
}

/// The variables of one container of a pod.
pub fn of_container(
    id: &ServiceId,
    name: &str,
    resources: &Resources,
    labels: &[(Arc<str>, Arc<str>)],
) -> Vec<(Arc<str>, Arc<str>)> {
    let mut all: Vec<(Arc<str>, Arc<str>)> = vec![
        (Arc::from("MARATHON_APP_ID"), Arc::from(id.as_str())),
        (Arc::from("MARATHON_CONTAINER_ID"), Arc::from(name)),
        (
            Arc::from("MARATHON_APP_ENFORCE_GROUP_ROLE"),
            Arc::from("FALSE"),
        ),
    ];
    for name in ["cpus", "mem", "disk", "gpus"] {
        let amount = resources.scalar(name).as_f64();
        let key = format!("MARATHON_CONTAINER_RESOURCE_{}", name.to_ascii_uppercase());
        all.push((Arc::from(key), Arc::from(format!("{amount:?}"))));
    }
    all.extend(of_labels(labels));
    all
}

/// The variables of a service without sidecars.
pub fn of_service(
    id: &ServiceId,
    resources: &Resources,
    labels: &[(Arc<str>, Arc<str>)],
) -> Vec<(Arc<str>, Arc<str>)> {
    let mut all: Vec<(Arc<str>, Arc<str>)> = Vec::new();
    let mut push = |name: &str, value: String| all.push((Arc::from(name), Arc::from(value)));
    push("MARATHON_APP_ID", id.to_string());
    for name in ["cpus", "mem", "disk", "gpus"] {
        let amount = resources.scalar(name).as_f64();
        let key = format!("MARATHON_APP_RESOURCE_{}", name.to_ascii_uppercase());
        push(&key, format!("{amount:?}"));
    }
    push("MARATHON_APP_ENFORCE_GROUP_ROLE", "false".to_owned());
    all.extend(of_labels(labels));
    all
}

fn of_labels(labels: &[(Arc<str>, Arc<str>)]) -> Vec<(Arc<str>, Arc<str>)> {
    /// Longer ones are left out.
    const KEY: usize = 493;
    const VALUE: usize = 512;
    let mut all: Vec<(Arc<str>, Arc<str>)> = Vec::new();
    let mut push = |name: &str, value: String| all.push((Arc::from(name), Arc::from(value)));
    let fits = labels
        .iter()
        .filter(|(key, value)| key.len() < KEY && value.len() < VALUE);
    let fits: Vec<(String, &Arc<str>)> = fits.map(|(key, value)| (plain(key), value)).collect();
    let names: Vec<&str> = fits.iter().map(|(key, _)| key.as_str()).collect();
    push("MARATHON_APP_LABELS", names.join(" "));
    for (key, value) in &fits {
        push(&format!("MARATHON_APP_LABEL_{key}"), value.to_string());
    }
    all
}

/// In capitals, with one `_` for each run of other characters.
pub(super) fn plain(key: &str) -> String {
    let mut name = String::new();
    for c in key.chars() {
        match c.is_ascii_alphanumeric() {
            true => name.push(c.to_ascii_uppercase()),
            false if name.ends_with('_') => {}
            false => name.push('_'),
        }
    }
    name
}
