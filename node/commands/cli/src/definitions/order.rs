//! Orders jobs by their dependencies.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use shoal_host::failure::{Exit, Failure};

use crate::output::text_at;

/// Sorts definitions so that each job follows its parents.
///
/// The dependencies form a cycle.
pub fn parents_first<T: Borrow<Value>>(mut open: Vec<T>) -> Result<Vec<T>, Failure> {
    let mut sorted = Vec::with_capacity(open.len());
    while !open.is_empty() {
        let names: BTreeSet<String> = open
            .iter()
            .map(|job| text_at(job.borrow(), "/name"))
            .collect();
        let waits = |job: &T| {
            let parents = job.borrow()["parents"].as_array().into_iter().flatten();
            let mut parents = parents.filter_map(Value::as_str);
            parents.any(|parent| names.contains(parent))
        };
        let (later, ready): (Vec<T>, Vec<T>) = open.into_iter().partition(waits);
        if ready.is_empty() {
            let way = circle(later.iter().map(T::borrow));
            let (job, way) = (&way[0], way.join(" -> "));
            let why = format!("job '{job}' would depend on itself: {way}");
            return Err(Failure::new(Exit::Usage, why, ""));
        }
        sorted.extend(ready);
        open = later;
    }
    Ok(sorted)
}

/// Finds a dependency cycle, listed from parent to child. Each of `jobs` must have a parent among
/// them.
fn circle<'a>(jobs: impl Iterator<Item = &'a Value>) -> Vec<String> {
    let parents: BTreeMap<String, &Value> = jobs
        .map(|job| (text_at(job, "/name"), &job["parents"]))
        .collect();
    let mut way: Vec<String> = parents.keys().take(1).cloned().collect();
    while let Some(all) = way.last().and_then(|job| parents.get(job)) {
        let mut all = all.as_array().into_iter().flatten();
        let Some(next) = all.find_map(|parent| parents.get_key_value(parent.as_str()?)) else {
            break;
        };
        let next = next.0.clone();
        let first = way.iter().position(|job| *job == next);
        way.push(next);
        if let Some(first) = first {
            way.drain(..first);
            break;
        }
    }
    way.reverse();
    way
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn jobs_come_after_their_parents_and_circles_are_told() {
        let job = |name: &str, parents: &[&str]| json!({ "name": name, "parents": parents });
        let jobs = vec![job("c", &["b"]), job("b", &["a", "there"]), job("a", &[])];
        let sorted = parents_first(jobs).unwrap();
        let names: Vec<String> = sorted.iter().map(|job| text_at(job, "/name")).collect();
        assert_eq!(names, ["a", "b", "c"]);
        let jobs = vec![job("a", &["b"]), job("b", &["c"]), job("c", &["b"])];
        let failure = parents_first(jobs).unwrap_err();
        assert_eq!(failure.error, "job 'b' would depend on itself: b -> c -> b");
    }
}
