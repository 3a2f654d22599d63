//! Says on which addresses ports listen, and how to open them on others.

use std::net::IpAddr;

use shoal_api::host_ports;
use shoal_api::service::Field;
use shoal_client::client::Client;
use shoal_spec::apply::Apply;
use shoal_v1::agents::{self, AgentList, AgentSummary};
use shoal_v1::placement::{PLAN_PATH, PlanRequest};
use shoal_v1::services::Plan;
use shoal_v1::warning::{self, Code, Severity, Warning};
use shoal_workload::Workload;
use shoal_workload::model::{Constraint, Port, Service};

use crate::definitions::Definition;
use crate::limits::REMOVAL_WARNINGS;
use crate::output::{note, report, say, warn};
use crate::response::{parse, to_json};

const HINT: &str = "hint: to listen on another address of a host, set `publish_extra_address` in its agent's \
                    configuration (\"0.0.0.0\" for all), and restart that agent";
const OWN_ADDRESS: &str = "each selected agent's own address (`agent_http`)";

/// The notes of one command.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// The ports that listen on the agents' own addresses.
    own: Vec<String>,
    others: Vec<String>,
}

impl Notes {
    /// The notes of `shoal ingress enable`.
    pub(crate) fn of_ingress() -> Notes {
        Notes {
            own: vec![format!("the ingress listens on {OWN_ADDRESS}")],
            others: Vec::new(),
        }
    }

    /// The notes of `shoal apply`.
    pub(crate) fn of(definitions: &[Definition]) -> Notes {
        let mut notes = Notes::default();
        for one in definitions {
            let name = one.sites.as_ref().map_or(&one.name, |it| &it.name);
            match &one.native {
                Some(Workload::Service(service)) => {
                    notes.add_bypasses(name, service);
                    let of_sidecars = service.sidecars.values().flat_map(|it| it.ports.values());
                    for port in service.ports.values().chain(of_sidecars) {
                        notes.add(name, service.project.as_deref(), port);
                    }
                }
                Some(Workload::Job(job)) => {
                    for mapping in &job.port_mappings {
                        notes.add_host_port(name, mapping.host);
                    }
                }
                Some(Workload::Lane(_)) | None => {}
            }
        }
        notes
    }

    fn add(&mut self, name: &str, project: Option<&str>, port: &Port) {
        self.add_host_port(name, port.host_port().unwrap_or(0));
        let Some(number) = port.publish else { return };
        let start = format!("{name} publishes port {number} on");
        let loopback = project.map_or("", |_| ", and on 127.0.0.1 if it is free there");
        match &port.publish_address {
            Some(address) => self.others.push(format!("{start} {address}")),
            None => self.own.push(format!("{start} {OWN_ADDRESS}{loopback}")),
        }
    }

    /// Notes the protected ports that a client can reach without the ingress.
    fn add_bypasses(&mut self, name: &str, service: &Service) {
        let fix = match service.private_network.0.is_empty() {
            true => "set `private_network`",
            false => "remove its `host`",
        };
        let service = service.with_implied_network();
        let of_sidecars = service.sidecars.values().flat_map(|it| it.ports.iter());
        for (key, port) in service.ports.iter().chain(of_sidecars) {
            if port.http.is_protected()
                && port.http.redirect.is_none()
                && port.host_port().is_some()
            {
                self.others.push(format!(
                    "{name}: only the ingress protects port `{key}`, and each instance also has a host port; \
                     {fix}, or block the host port in your firewall"
                ));
            }
        }
    }

    fn add_host_port(&mut self, name: &str, port: u16) {
        if port != 0 && !host_ports::is_dynamic(port) {
            self.others.push(format!(
                "{name} opens host port {port} on every address of its agent"
            ));
        }
    }

    /// Prints the notes to standard error. The own addresses of a cluster on loopback need none.
    pub(crate) fn print(mut self, client: &Client) {
        if !self.own.is_empty() && is_on_loopback(client) {
            self.own.clear();
        }
        for message in self.others.iter().chain(&self.own) {
            note(Code::HostPortOpens, message);
        }
        if !self.own.is_empty() {
            say(HINT);
        }
    }
}

/// Warns of each selector of the ingress that compares `hostname` with an agent's name.
pub(crate) fn warn_of_agent_names(client: &Client, selectors: &[String]) {
    if selectors.iter().any(|it| it.contains("hostname"))
        && let Ok(list) = client.get(agents::PATH).and_then(parse::<AgentList>)
    {
        for warning in selectors
            .iter()
            .filter_map(|it| name_warning(it, &list.agents))
        {
            warn(Code::NothingSelected, warning);
        }
    }
}

fn name_warning(selector: &str, agents: &[AgentSummary]) -> Option<String> {
    let constraint: Constraint = serde_json::from_value(selector.into()).ok()?;
    // `!=` holds its value as an escaped pattern.
    let name = constraint.value.as_ref()?.replace('\\', "");
    let agent = agents.iter().find(|it| it.name == name)?;
    let (host, _) = agent.http.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    let verb = match constraint.operator {
        "UNLIKE" => "exclude",
        _ => "select",
    };
    (Field::named(&constraint.field) == Field::Hostname && host != name).then(|| {
        format!("`{selector}` does not {verb} agent {name}; use its hostname, {host}, in --on")
    })
}

/// Prints the master's warnings about the removal of these services. The removal reports its own errors.
pub(crate) fn announce_removal(client: &Client, services: Vec<String>) {
    let request = PlanRequest {
        removed: services,
        apply: Some(Apply {
            force: true,
            ..Apply::default()
        }),
        ..PlanRequest::default()
    };
    if let Ok(plan) = client
        .post(PLAN_PATH, &to_json(&request))
        .and_then(parse::<Plan>)
    {
        report(abridged(warning::received(
            Severity::Warning,
            &plan.warnings,
            &plan.findings,
        )));
    }
}

/// A definition with `sites` can have a warning for each of hundreds of sites.
pub(crate) fn abridged(mut all: Vec<Warning>) -> Vec<Warning> {
    let more = all.len().saturating_sub(REMOVAL_WARNINGS);
    all.truncate(REMOVAL_WARNINGS);
    all.extend(
        (more > 0)
            .then(|| Warning::new(Code::Incomplete, format!("the same holds for {more} more"))),
    );
    all
}

fn is_on_loopback(client: &Client) -> bool {
    let list = client
        .get(&format!("{}?limit=1", agents::PATH))
        .and_then(parse::<AgentList>);
    let ip = list.ok().and_then(|list| {
        let (host, _) = list.agents.first()?.http.rsplit_once(':')?;
        host.parse::<IpAddr>().ok()
    });
    ip.is_some_and(|it| it.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_with_an_agents_name_has_a_warning() {
        let agents =
            [("a.lan", "10.0.0.1:5051"), ("b", "b:5051")].map(|(name, http)| AgentSummary {
                name: name.to_owned(),
                http: http.to_owned(),
                ..AgentSummary::default()
            });
        let warning = name_warning("hostname != a.lan", &agents).unwrap();
        assert!(warning.contains("exclude agent a.lan; use its hostname, 10.0.0.1"));
        for selector in ["hostname != 10.0.0.1", "hostname != b", "rack == a.lan"] {
            assert_eq!(name_warning(selector, &agents), None);
        }
    }

    #[test]
    fn a_protected_port_has_a_note_only_with_a_host_port() {
        let private = r#""private_network": "a","#;
        for (network, host, count) in [
            ("", "", 1),
            (private, "", 0),
            (private, r#""host": 81,"#, 1),
        ] {
            let port = format!(r#"{{ {host} "http": {{ "basic_auth": "users" }} }}"#);
            let text = format!(r#"{{ {network} "ports": {{ "open": {{}}, "web": {port} }} }}"#);
            let service: Service = serde_json::from_str(&text).unwrap();
            let mut notes = Notes::default();
            notes.add_bypasses("web", &service);
            assert_eq!(notes.others.len(), count, "{text}");
        }
    }

    #[test]
    fn many_warnings_are_counted() {
        let shown = |count| {
            warning::messages(&abridged(vec![Warning::new(Code::Other, "a"); count])).join(",")
        };
        assert_eq!(shown(5), "a,a,a,a,a");
        assert_eq!(shown(200), "a,a,a,a,a,the same holds for 195 more");
    }
}
