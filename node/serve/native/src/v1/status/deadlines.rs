//! What the cluster discards when a timeout expires.

use std::time::Duration;

use shoal_host::telemetry::metrics::catalogue::conditions;
use shoal_master::is_built_in;
use shoal_v1::status::{Problem, Severity};

use super::{Inspector, problem};

impl Inspector<'_> {
    pub(super) fn disconnected_frameworks(&self) -> Vec<Problem> {
        let offers = &self.view.state.offers;
        let visible = offers
            .failover_deadlines()
            .filter(|(_, id)| !is_built_in(id) && self.seen.framework(id));
        let problems = visible.filter_map(|(deadline, id)| {
            let tasks = offers.tasks_of_framework(id).filter(|it| it.row.holds());
            let name = &offers.framework(id)?.info.name;
            disconnected(name, tasks.count(), deadline.since(self.view.time))
        });
        problems.collect()
    }
}

fn disconnected(name: &str, tasks: usize, left: Duration) -> Option<Problem> {
    let message = format!(
        "framework {name:.200} is disconnected; unless it subscribes within {} s, its tasks are \
         killed",
        left.as_secs()
    );
    let (condition, next) = (conditions::FRAMEWORK_DISCONNECTED, "shoal frameworks");
    (tasks > 0).then(|| problem(Severity::Warning, condition, message, next.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disconnected_framework_is_a_problem_only_with_tasks() {
        let left = Duration::from_secs(90);
        assert!(
            disconnected("a", 1, left)
                .unwrap()
                .message
                .contains("within 90 s")
        );
        assert_eq!(disconnected("a", 0, left), None);
    }
}
