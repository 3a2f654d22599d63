//! Evaluates placement constraints against the attributes of agents. Source: Marathon.

use std::borrow::Cow;
use std::collections::BTreeMap;

use shoal_api::matcher::Pattern;
use shoal_api::service::{Constraint, Field, Rule};
use shoal_api::{AgentInfo, Amount, AttributeValue};

use crate::extension::site;
use crate::fleet::Fleet;
use crate::placement::Obstacle;

/// A workload's constraints, each with the number of its tasks per value.
#[derive(Debug)]
pub struct Spread<'a> {
    rules: Vec<(&'a Constraint, Option<Pattern>, BTreeMap<String, u32>)>,
    /// Agents that are known to be in another region are not allowed.
    only_region: Option<String>,
    /// The values of `hostname ==` constraints that stand for the name of an agent.
    names: Vec<&'a str>,
}

impl<'a> Spread<'a> {
    /// For a workload without tasks.
    pub fn new(constraints: &'a [Constraint]) -> Spread<'a> {
        let rules = constraints.iter().map(|constraint| {
            let pattern = match &constraint.rule {
                // An invalid pattern was refused when the definition was written.
                Rule::Like(text) | Rule::Unlike(text) => Pattern::new(text).ok(),
                Rule::Unique
                | Rule::Cluster(_)
                | Rule::GroupBy(_)
                | Rule::MaxPer(_)
                | Rule::Is(_) => None,
            };
            (constraint, pattern, BTreeMap::new())
        });
        Spread {
            rules: rules.collect(),
            only_region: None,
            names: Vec::new(),
        }
    }

    /// Restricts tasks to the masters' region, unless a constraint selects agents by location, and resolves agent names.
    #[must_use]
    pub fn in_fleet(mut self, fleet: &dyn Fleet) -> Spread<'a> {
        let all = || self.rules.iter().map(|(constraint, ..)| *constraint);
        let region = fleet.home_region().filter(|_| !all().any(selects_location));
        let hosts = all().filter_map(named_host);
        self.names = hosts.filter(|it| fleet.matches_by_name(it)).collect();
        self.only_region = region.map(str::to_owned);
        self
    }

    /// Whether a constraint is GROUP_BY.
    pub(crate) fn has_groups(&self) -> bool {
        self.rules.iter().any(|(own, ..)| is_group_by(&own.rule))
    }

    /// Counts a task on the agent.
    pub fn add(&mut self, agent: &AgentInfo) {
        self.count(agent, |_| Some(1));
    }

    /// Counts a task for every rule but GROUP_BY.
    pub(crate) fn add_to_limits(&mut self, agent: &AgentInfo) {
        self.count(agent, |rule| (!is_group_by(rule)).then_some(1));
    }

    /// Makes the agent's GROUP_BY groups known, so that they are filled before others grow.
    pub(crate) fn add_empty_group(&mut self, agent: &AgentInfo) {
        self.count(agent, |rule| is_group_by(rule).then_some(0));
    }

    fn count(&mut self, agent: &AgentInfo, amount: impl Fn(&Rule) -> Option<u32>) {
        for (constraint, _, counts) in &mut self.rules {
            if let Some(amount) = amount(&constraint.rule)
                && let Some(value) = value_of(&constraint.field, agent)
            {
                *counts.entry(value.into_owned()).or_default() += amount;
            }
        }
    }

    /// Whether the agent belongs to a GROUP_BY group that has no task.
    pub(crate) fn is_in_empty_group(&self, agent: &AgentInfo) -> bool {
        self.rules.iter().any(|(constraint, _, counts)| {
            let is_empty =
                |value: Cow<'_, str>| counts.get(&*value).is_none_or(|count| *count == 0);
            is_group_by(&constraint.rule)
                && value_of(&constraint.field, agent).is_some_and(is_empty)
        })
    }

    /// Whether the constraints allow one more task on the agent.
    pub fn allows(&self, agent: &AgentInfo) -> bool {
        self.obstacles(agent, false).next().is_none()
    }

    /// Whether the agent is excluded because it is outside the masters' region.
    fn is_remote(&self, agent: &AgentInfo) -> bool {
        let regions = self.only_region.as_deref().zip(agent.domain());
        regions.is_some_and(|(home, domain)| *home != *domain.region)
    }

    /// Whether the agent is excluded because it is confined to a site that no constraint names.
    fn is_foreign(&self, agent: &AgentInfo) -> bool {
        let mut named = (self.rules.iter()).filter_map(|(constraint, ..)| named_site(constraint));
        agent.is_confined()
            && !agent
                .site()
                .is_some_and(|own| named.any(|site| *site == *own))
    }

    /// What keeps one more task off the agent.
    pub(crate) fn obstacles(
        &self,
        agent: &AgentInfo,
        ignores_groups: bool,
    ) -> impl Iterator<Item = Obstacle> {
        let all = self.rules.iter().map(|(own, ..)| own).enumerate();
        let all = all.filter(move |(_, own)| !(ignores_groups && is_group_by(&own.rule)));
        let broken = all.filter(|(at, _)| !self.holds(*at, agent));
        let broken = broken.map(|(at, Constraint { field, rule })| {
            let counts = matches!(
                rule,
                Rule::Unique | Rule::Cluster(None) | Rule::GroupBy(_) | Rule::MaxPer(1..)
            );
            match counts && value_of(field, agent).is_some() {
                true => Obstacle::Crowded(at),
                false => Obstacle::Mismatch(at),
            }
        });
        let remote = self.is_remote(agent).then_some(Obstacle::Remote);
        let confined = self.is_foreign(agent).then_some(Obstacle::Confined);
        remote.into_iter().chain(confined).chain(broken)
    }

    fn holds(&self, at: usize, agent: &AgentInfo) -> bool {
        let (constraint, pattern, counts) = &self.rules[at];
        if let Some(name) = named_host(constraint).filter(|it| self.names.contains(it)) {
            return agent.name.as_str() == name;
        }
        let Some(value) = value_of(&constraint.field, agent) else {
            return matches!(constraint.rule, Rule::Unlike(_));
        };
        let count = counts.get(&*value).copied().unwrap_or_default();
        let matches = || {
            pattern
                .as_ref()
                .is_some_and(|pattern| pattern.matches(&value))
        };
        match &constraint.rule {
            Rule::Unique => count == 0,
            Rule::Cluster(Some(wanted)) => is_same(&value, wanted),
            Rule::Cluster(None) => counts.is_empty() || count > 0,
            Rule::GroupBy(groups) => {
                let least = counts.values().min().copied().unwrap_or_default();
                count == 0 || (counts.len() >= *groups as usize && count == least)
            }
            Rule::Like(_) => matches(),
            Rule::Unlike(_) => !matches(),
            Rule::MaxPer(most) => count < *most,
            // Sites `7` and `07` are different sites.
            Rule::Is(wanted) if is_site_field(&constraint.field) => *value == **wanted,
            Rule::Is(wanted) => is_same(&value, wanted),
        }
    }
}

/// Tests agents against constraints, as if no task were placed yet.
///
/// An agent that is confined to its site can pass even if no constraint names that site.
pub fn agent_filter(constraints: &[Constraint]) -> impl Fn(&AgentInfo) -> bool {
    let spread = Spread::new(constraints);
    move |agent| (0..spread.rules.len()).all(|at| spread.holds(at, agent))
}

fn is_site_field(field: &Field) -> bool {
    matches!(field, Field::Attribute(name) if **name == *site::FIELD)
}

/// The site that a constraint selects by its exact name.
fn named_site(constraint: &Constraint) -> Option<&str> {
    let (Field::Attribute(field), Rule::Is(site) | Rule::Cluster(Some(site))) =
        (&constraint.field, &constraint.rule)
    else {
        return None;
    };
    matches!(&**field, site::FIELD | shoal_api::site::ATTRIBUTE).then_some(site)
}

/// The host that a constraint selects by its exact name.
fn named_host(constraint: &Constraint) -> Option<&str> {
    let (Rule::Is(host) | Rule::Cluster(Some(host))) = &constraint.rule else {
        return None;
    };
    (constraint.field == Field::Hostname).then_some(host)
}

fn is_group_by(rule: &Rule) -> bool {
    matches!(rule, Rule::GroupBy(_))
}

/// Whether a constraint asks for agents outside the masters' region: it is about the region, or it names a
/// zone, a host or a site.
fn selects_location(constraint: &Constraint) -> bool {
    let names_one = matches!(constraint.rule, Rule::Is(_) | Rule::Cluster(Some(_)));
    match constraint.field {
        Field::Region => true,
        Field::Zone => names_one || matches!(constraint.rule, Rule::Like(_)),
        Field::Hostname => names_one,
        Field::Attribute(_) => is_site_field(&constraint.field),
    }
}

/// The GROUP_BY groups of an agent: for each such constraint, its position and the agent's value.
pub(crate) fn groups_of(
    constraints: &[Constraint],
    agent: &AgentInfo,
) -> impl Iterator<Item = (usize, String)> {
    let all = constraints.iter().enumerate();
    let grouping = all.filter(|(_, constraint)| is_group_by(&constraint.rule));
    grouping
        .filter_map(|(at, constraint)| Some((at, value_of(&constraint.field, agent)?.into_owned())))
}

fn is_same(value: &str, wanted: &str) -> bool {
    let number = |text: &str| text.parse().ok().and_then(Amount::from_f64);
    value == wanted || number(value).is_some_and(|value| number(wanted) == Some(value))
}

/// The agent's value of a field. `None` for a ranges attribute.
fn value_of<'a>(field: &Field, agent: &'a AgentInfo) -> Option<Cow<'a, str>> {
    match field {
        Field::Hostname => Some(Cow::from(&*agent.http.host)),
        Field::Region => agent.domain().map(|domain| Cow::from(&*domain.region)),
        Field::Zone => agent.domain().map(|domain| Cow::from(&*domain.zone)),
        Field::Attribute(_) if is_site_field(field) => {
            agent.site().map(|own| own.to_string().into())
        }
        Field::Attribute(name) => {
            let own = agent.attributes.iter().find(|own| own.name == *name)?;
            match &own.value {
                AttributeValue::Scalar(amount) => Some(amount.to_string().into()),
                AttributeValue::Text(text) => Some(Cow::from(&**text)),
                AttributeValue::Ranges(_) | AttributeValue::Domain(_) => None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::site::{ATTRIBUTE, CONFINED};
    use shoal_api::{Attribute, HostPort, Name, NodeId, Resources};

    use super::*;

    #[test]
    fn a_confined_agent_allows_only_work_that_names_its_site() {
        let attribute = |name: &str| Attribute {
            name: name.into(),
            value: AttributeValue::Text("7".into()),
        };
        let agent = AgentInfo {
            node: NodeId(1),
            name: Name::new("a").unwrap(),
            http: HostPort::new("a", 5051),
            resources: Resources::new(),
            attributes: vec![attribute(ATTRIBUTE), attribute(CONFINED)],
            version: "0.2.0".into(),
        };
        let on = |field: &str, rule| Constraint {
            field: Field::Attribute(field.into()),
            rule,
        };
        for (constraint, is_allowed) in [
            (site::constraint("7"), true),
            (on("site", Rule::Is("7".into())), true),
            (site::constraint("07"), false),
            (on("site", Rule::Is("07".into())), false),
            (on("site", Rule::Like(".*".into())), false),
            (on(CONFINED, Rule::Is("7".into())), false),
        ] {
            let all = [constraint];
            assert_eq!(Spread::new(&all).allows(&agent), is_allowed, "{all:?}");
        }
        assert!(!Spread::new(&[]).allows(&agent));
        assert!(agent_filter(&[])(&agent));
    }
}
