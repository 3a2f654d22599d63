//! Checks the selectors of the ingress against agents.

use shoal_api::matcher::Pattern;
use shoal_api::service::Field;
use shoal_client::client::Client;
use shoal_v1::agents::{self, AgentList, AgentSummary};
use shoal_v1::warning::Code;
use shoal_workload::model::Constraint;

use crate::output::warn;
use crate::response::parse;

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

/// Whether a selector of the ingress selects an agent.
pub fn selects(selector: &str, agent: &AgentSummary) -> bool {
    let Ok(constraint) = serde_json::from_value::<Constraint>(selector.into()) else {
        return false;
    };
    let domain = agent.domain.as_deref().and_then(|it| it.split_once('/'));
    let own = match Field::named(&constraint.field) {
        Field::Hostname => agent
            .http
            .rsplit_once(':')
            .map(|(host, _)| host.trim_matches(['[', ']'])),
        Field::Region => domain.map(|(region, _)| region),
        Field::Zone => domain.map(|(_, zone)| zone),
        Field::Attribute(name) => agent
            .attributes
            .iter()
            .find(|it| it.name == *name)
            .map(|it| it.value.as_str()),
    };
    let value = constraint.value.unwrap_or_default();
    let is_like = || own.is_some_and(|own| Pattern::new(&value).is_ok_and(|it| it.matches(own)));
    match constraint.operator {
        "LIKE" => is_like(),
        "UNLIKE" => !is_like(),
        _ => own == Some(&value),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_compares_the_host_the_domain_or_an_attribute() {
        let agent = AgentSummary {
            http: "10.0.0.1:5051".to_owned(),
            domain: Some("eu/a".to_owned()),
            ..AgentSummary::default()
        };
        for selector in ["hostname == 10.0.0.1", "@zone =~ a|b", "edge != true"] {
            assert!(selects(selector, &agent), "{selector}");
        }
        for selector in ["hostname != 10.0.0.1", "@region == a", "edge == true", "?"] {
            assert!(!selects(selector, &agent), "{selector}");
        }
    }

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
}
