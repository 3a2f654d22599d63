//! The key `sites`: which sites get a definition, and in which order.

use std::collections::BTreeMap;

use serde_json::Value;

use super::constraint::Constraint;
use super::forms::OneOrMany;

table! {
    /// Deploys a definition to many sites. Strings refer to the site as `${site.name}`, and to its variables as
    /// `${site.NAME}`.
    #[schemars(extend("required" = ["match"]))]
    pub struct Sites {
        /// The names of the sites: a pattern such as `"shop-*"`, or a list of patterns. `*` matches any text.
        #[serde(rename = "match")]
        pub patterns: OneOrMany<String>,
        /// Selects only the sites that have an agent with these attributes, such as `["region == eu"]`.
        pub constraints: Vec<Constraint>,
        /// The sites that are updated first. The rollout then pauses until `shoal promote`.
        pub canaries: Vec<String>,
        /// How many sites are updated at a time. Default: 10.
        pub wave: Option<u32>,
        /// How many sites may fail. One more pauses the rollout. Default: 0.
        pub max_failures: Option<u32>,
        /// The variables of each site, by its name. Those under `"*"` are the defaults.
        pub variables: BTreeMap<String, BTreeMap<String, Value>>,
    }
}

impl Sites {
    /// The key of the defaults in `variables`.
    pub const DEFAULTS: &str = "*";

    /// Whether a pattern matches the name of a site.
    pub fn matches(&self, site: &str) -> bool {
        is_site_name(site) && self.patterns.0.iter().any(|it| matches(it, site))
    }

    /// The number of sites in a wave.
    pub fn wave(&self) -> usize {
        self.wave.unwrap_or(10) as usize
    }

    /// The value of a variable at a site.
    pub fn variable(&self, site: &str, name: &str) -> Option<&Value> {
        let of = |site: &str| self.variables.get(site)?.get(name);
        of(site).or_else(|| of(Sites::DEFAULTS))
    }
}

/// An agent chooses its own `site` attribute, so a name that could be more than a word in a command never matches.
pub fn is_site_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = name
        .strip_prefix(first)
        .and_then(|it| it.strip_suffix(last));
    let found = between.and_then(|between| {
        let mut parts = middle.split('*');
        parts.try_fold(between, |rest, part| Some(rest.split_once(part)?.1))
    });
    found.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, name, expected) in [
            ("shop-*", "shop-17", true),
            ("shop-*", "workshop-1", false),
            ("shop-1", "shop-17", false),
            ("*-eu-*-b", "shop-eu-1-b", true),
            ("*-eu-*-b", "shop-eu-b", false),
            ("a*a", "a", false),
            ("*", "a", true),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
        assert!(!is_site_name("a; reboot") && !is_site_name("..") && is_site_name("Shop_1.eu"));
    }
}
