//! Compiles offer constraints and evaluates them against agents.
//!
//! Source: Mesos, which uses RE2's full match. Here, `\d`, `\s` and `\w` are Unicode-aware.

use std::sync::Arc;

use regex::{Regex, RegexBuilder};

use crate::cluster::agent::{AgentInfo, AttributeValue};
use crate::limits::{PATTERN_BYTES, PATTERN_COMPILED_BYTES};
use crate::protocol::constraint::{AttributeConstraint, Predicate, RoleConstraints, Selector};

/// A regular expression that is anchored at both ends.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// The pattern is invalid or too complex. The message is that of Mesos.
    pub fn new(text: &str) -> Result<Pattern, String> {
        if text.len() > PATTERN_BYTES {
            return Err(format!(
                "Regex of {} bytes is too complex: at most {PATTERN_BYTES} are supported",
                text.len()
            ));
        }
        let build = |text: &str| {
            RegexBuilder::new(text)
                .size_limit(PATTERN_COMPILED_BYTES)
                .dfa_size_limit(PATTERN_COMPILED_BYTES)
                .build()
        };
        let why = |error: regex::Error| match error {
            regex::Error::CompiledTooBig(_) => format!("Regex '{text}' is too complex."),
            other => {
                let other = other.to_string();
                let line = other.lines().last().unwrap_or_default();
                format!("Failed to construct regex from pattern '{text}': {line}")
            }
        };
        // The bare pattern is checked first, because the anchoring group would make `a)(b` valid.
        build(text).map_err(why)?;
        build(&format!(r"\A(?:{text})\z")).map(Pattern).map_err(why)
    }

    /// Whether it matches the whole string.
    pub fn matches(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}

/// The compiled constraints of one role.
#[derive(Clone, Debug)]
pub struct Matcher {
    groups: Vec<Vec<(Selector, Test)>>,
}

/// A compiled predicate.
#[derive(Clone, Debug)]
enum Test {
    Exists,
    NotExists,
    Text { like: TextMatch, wanted: bool },
}

#[derive(Clone, Debug)]
enum TextMatch {
    Equal(Arc<str>),
    /// An invalid pattern is `None`, and matches nothing.
    Pattern(Option<Pattern>),
}

/// The value of a selector on one agent.
enum Selected<'a> {
    Missing,
    Text(&'a str),
    NonText,
}

impl Matcher {
    /// Compiles constraints whose patterns have been validated.
    pub fn new(constraints: &RoleConstraints) -> Matcher {
        let one = |of: &AttributeConstraint| (of.selector.clone(), Test::new(&of.predicate));
        let groups = constraints.groups.iter();
        Matcher {
            groups: groups
                .map(|group| group.all.iter().map(one).collect())
                .collect(),
        }
    }

    /// Whether the agent matches every constraint of some group.
    pub fn takes(&self, agent: &AgentInfo) -> bool {
        let meets = |(selector, test): &(Selector, Test)| test.passes(&find(selector, agent));
        self.groups.iter().any(|group| group.iter().all(meets))
    }
}

fn find<'a>(selector: &Selector, agent: &'a AgentInfo) -> Selected<'a> {
    match selector {
        Selector::Hostname => Selected::Text(&agent.http.host),
        Selector::Region => found(agent.domain().map(|domain| &domain.region)),
        Selector::Zone => found(agent.domain().map(|domain| &domain.zone)),
        Selector::Attribute(name) => {
            let mut all = agent.attributes.iter();
            match all.find(|own| own.name == *name).map(|own| &own.value) {
                None | Some(AttributeValue::Domain(_)) => Selected::Missing,
                Some(AttributeValue::Text(text)) => Selected::Text(text),
                Some(AttributeValue::Scalar(_) | AttributeValue::Ranges(_)) => Selected::NonText,
            }
        }
    }
}

fn found(text: Option<&Arc<str>>) -> Selected<'_> {
    text.map_or(Selected::Missing, |text| Selected::Text(text))
}

impl Test {
    fn new(predicate: &Predicate) -> Test {
        let equal = |text: &Arc<str>| TextMatch::Equal(Arc::clone(text));
        let pattern = |text: &Arc<str>| TextMatch::Pattern(Pattern::new(text).ok());
        let (like, wanted) = match predicate {
            Predicate::Exists => return Test::Exists,
            Predicate::NotExists => return Test::NotExists,
            Predicate::TextEquals(text) => (equal(text), true),
            Predicate::TextNotEquals(text) => (equal(text), false),
            Predicate::TextMatches(text) => (pattern(text), true),
            Predicate::TextNotMatches(text) => (pattern(text), false),
        };
        Test::Text { like, wanted }
    }

    fn passes(&self, found: &Selected<'_>) -> bool {
        match (self, found) {
            (Test::Exists, found) => !matches!(found, Selected::Missing),
            (Test::NotExists, found) => matches!(found, Selected::Missing),
            (Test::Text { wanted, .. }, Selected::Missing) => !wanted,
            (Test::Text { .. }, Selected::NonText) => true,
            (Test::Text { like, wanted }, Selected::Text(text)) => {
                let alike = match like {
                    TextMatch::Equal(own) => **own == **text,
                    TextMatch::Pattern(pattern) => {
                        pattern.as_ref().is_some_and(|p| p.matches(text))
                    }
                };
                alike == *wanted
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Name, NodeId, Role};
    use crate::cluster::agent::{Attribute, FaultDomain, HostPort};
    use crate::protocol::constraint::ConstraintGroup;
    use crate::resource::{Amount, Resources};

    fn agent() -> AgentInfo {
        let attribute = |name: &str, value| Attribute {
            name: Arc::from(name),
            value,
        };
        AgentInfo {
            node: NodeId(1),
            name: Name::new("a").unwrap(),
            http: HostPort::new("host-1.example", 5051),
            resources: Resources::new(),
            attributes: vec![
                attribute("rack", AttributeValue::Text(Arc::from("r1"))),
                attribute("rack", AttributeValue::Text(Arc::from("r2"))),
                attribute("level", AttributeValue::Scalar(Amount(10_000))),
            ],
            version: Arc::from("1"),
        }
    }

    fn takes(groups: &[&[(Selector, Predicate)]]) -> bool {
        let one = |(selector, predicate): &(Selector, Predicate)| AttributeConstraint {
            selector: selector.clone(),
            predicate: predicate.clone(),
        };
        let groups = groups.iter().map(|group| ConstraintGroup {
            all: group.iter().map(one).collect(),
        });
        let constraints = RoleConstraints {
            role: Role::any(),
            groups: groups.collect(),
            least: None,
        };
        Matcher::new(&constraints).takes(&agent())
    }

    fn named(name: &str) -> Selector {
        Selector::Attribute(Arc::from(name))
    }

    #[test]
    fn predicates_handle_text_scalar_and_missing_attributes() {
        use Predicate as P;
        let text = |text: &str| Arc::from(text);
        // Columns: a matching string, another string, a scalar, a missing attribute.
        let cases = [
            (P::Exists, [true, true, true, false]),
            (P::NotExists, [false, false, false, true]),
            (P::TextEquals(text("r1")), [true, false, true, false]),
            (P::TextNotEquals(text("r1")), [false, true, true, true]),
            (P::TextMatches(text("r[0-9]")), [true, false, true, false]),
            (P::TextNotMatches(text("r[0-9]")), [false, true, true, true]),
        ];
        let found = [
            named("rack"),
            Selector::Hostname,
            named("level"),
            named("absent"),
        ];
        for (predicate, expected) in cases {
            for (selector, expected) in found.iter().zip(expected) {
                let got = takes(&[&[(selector.clone(), predicate.clone())]]);
                assert_eq!(got, expected, "{selector:?} {predicate:?}");
            }
        }
        for selector in [Selector::Region, Selector::Zone] {
            assert!(takes(&[&[(selector, P::NotExists)]]));
        }
    }

    #[test]
    fn the_fault_domain_is_not_a_named_attribute() {
        let mut agent = agent();
        let domain = FaultDomain {
            region: Arc::from("west"),
            zone: Arc::from("w1"),
        };
        agent.attributes.insert(0, domain.into());
        let takes = |selector, predicate| {
            let constraints = RoleConstraints {
                role: Role::any(),
                groups: vec![ConstraintGroup {
                    all: vec![AttributeConstraint {
                        selector,
                        predicate,
                    }],
                }],
                least: None,
            };
            Matcher::new(&constraints).takes(&agent)
        };
        let equals = |text: &str| Predicate::TextEquals(Arc::from(text));
        assert!(takes(Selector::Region, equals("west")));
        assert!(!takes(Selector::Region, equals("w1")));
        assert!(takes(Selector::Zone, equals("w1")));
        assert!(takes(named(""), Predicate::NotExists));
        assert!(takes(named("rack"), equals("r1")));
    }

    #[test]
    fn an_agent_must_match_all_constraints_of_one_group() {
        let yes = (named("rack"), Predicate::Exists);
        let no = (named("rack"), Predicate::NotExists);
        assert!(!takes(&[&[yes.clone(), no.clone()]]));
        assert!(takes(&[
            &[yes.clone(), no.clone()],
            &[yes.clone(), yes.clone()]
        ]));
        assert!(takes(&[&[no], &[yes]]));
        assert!(!takes(&[]), "no group excludes every agent");
    }

    #[test]
    fn patterns_are_anchored_and_limited_in_size() {
        let matches = |pattern: &str, text: &str| Pattern::new(pattern).unwrap().matches(text);
        assert!(matches("a|ab", "ab"));
        assert!(!matches("b", "abc"));
        assert!(!matches("(?m)b$", "a\nb"));
        assert!(!matches("a", "a\n"));
        assert!(matches(r"host-\d+\.\w+", "host-1.example"));
        for (pattern, text) in [
            ("a)(b", "Failed to construct regex from pattern 'a)(b': "),
            ("[", "Failed to construct regex from pattern '[': "),
            (r"(\w{99}){99}", r"Regex '(\w{99}){99}' is too complex."),
        ] {
            let why = Pattern::new(pattern).unwrap_err();
            assert!(why.starts_with(text), "{why}");
        }
        let long = "a".repeat(PATTERN_BYTES + 1);
        assert!(Pattern::new(&long).unwrap_err().contains("too complex"));
    }
}
