//! The built-in experiments. None of them overrides the blast-radius limit by itself.

use shoal_spec::model::Duration;
use shoal_v1::chaos::{FaultAction, FaultSpec, FaultTarget};

use crate::file::{Experiment, Probe, Step};

#[derive(Debug, serde::Serialize)]
pub(crate) struct Builtin {
    pub name: &'static str,
    pub description: &'static str,
    #[serde(skip)]
    fault: (FaultAction, FaultTarget),
    #[serde(skip)]
    adjust: fn(&mut FaultSpec),
}

const fn plain(
    name: &'static str,
    action: FaultAction,
    target: FaultTarget,
    description: &'static str,
) -> Builtin {
    Builtin {
        name,
        description,
        fault: (action, target),
        adjust: |_| (),
    }
}

pub(crate) const BUILTINS: &[Builtin] = {
    use FaultAction::{Cpu, Kill, Loss, Outage, Partition, Pause};
    use FaultTarget::{Agents, Leader, Masters, Sites, Tasks};
    &[
        plain("lose-instance", Kill, Tasks, "Kill one instance."),
        plain("pause-instance", Pause, Tasks, "Freeze one instance."),
        Builtin {
            adjust: |fault| fault.workers = Some(4),
            ..plain(
                "stress-cpu",
                Cpu,
                Tasks,
                "Run four busy threads in the cgroup of one instance.",
            )
        },
        plain(
            "lose-agent",
            Outage,
            Agents,
            "Lose an agent that runs the service, with all its tasks.",
        ),
        plain(
            "restart-agent",
            Kill,
            Agents,
            "Kill the process of such an agent. Its tasks keep running.",
        ),
        plain(
            "isolate-agent",
            Partition,
            Agents,
            "Cut such an agent off from all other nodes.",
        ),
        Builtin {
            adjust: |fault| fault.loss = Some(20),
            ..plain(
                "lossy-network",
                Loss,
                Agents,
                "Drop 20% of the packets of such an agent.",
            )
        },
        Builtin {
            adjust: |fault| fault.group_by = Some("rack".to_owned()),
            ..plain(
                "lose-rack",
                Outage,
                Agents,
                "Lose all agents with one value of the attribute `rack`.",
            )
        },
        plain("lose-leader", Pause, Leader, "Freeze the leading master."),
        plain(
            "isolate-leader",
            Partition,
            Leader,
            "Cut the leading master off from all other nodes.",
        ),
        Builtin {
            adjust: |fault| fault.percent = Some(51),
            ..plain(
                "lose-quorum",
                Pause,
                Masters,
                "Freeze a majority of the masters. Needs --override-limit.",
            )
        },
        Builtin {
            adjust: |fault| fault.peers = vec!["masters".to_owned()],
            ..plain(
                "cut-site",
                Partition,
                Sites,
                "Cut the service's site off from the masters. Needs --override-limit.",
            )
        },
    ]
};

impl Builtin {
    /// The service always has a healthy instance and returns to its full count, and Shoal's invariants hold.
    pub fn experiment(
        &self,
        service: &str,
        url: Option<&str>,
        duration: Option<Duration>,
    ) -> Experiment {
        let (action, target) = self.fault;
        let service_name = Some(service.to_owned());
        let mut fault = FaultSpec {
            service: service_name.clone().filter(|_| !target.is_master()),
            duration,
            ..FaultSpec::new(action, target)
        };
        (self.adjust)(&mut fault);
        let mut steady_state = vec![Probe {
            service: service_name,
            ..Probe::default()
        }];
        steady_state.extend(url.map(|url| Probe {
            http: Some(url.to_owned()),
            ..Probe::default()
        }));
        steady_state.push(Probe {
            invariants: true,
            ..Probe::default()
        });
        Experiment {
            title: format!("{} on {service}", self.name),
            steady_state,
            step: vec![Step {
                fault: Some(fault),
                ..Step::default()
            }],
            ..Experiment::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_is_valid_and_respects_the_limit() {
        for builtin in BUILTINS {
            let fault = builtin
                .experiment("web", None, None)
                .step
                .remove(0)
                .fault
                .unwrap();
            assert_eq!(
                (fault.validate(), fault.override_limit),
                (Ok(()), false),
                "{}",
                builtin.name
            );
        }
    }
}
