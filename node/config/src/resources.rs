//! The setting `resources`, and how detection completes it.

use std::fmt;

use shoal_api::{Resource, Resources, Value, host_ports};

/// The resources that an agent detects unless the setting names them. Source: Mesos.
const DETECTED: [&str; 4] = ["cpus", "mem", "disk", "ports"];

/// The resources that an operator has named.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfiguredResources {
    amounts: Resources,
    /// The detectable resources that are named with a zero amount, which `amounts` cannot hold.
    zeros: Vec<&'static str>,
}

impl ConfiguredResources {
    /// Reads Mesos' text form, or a JSON list of its `Resource` messages.
    ///
    /// # Errors
    /// The reason why the text is invalid.
    pub fn parse(text: &str) -> Result<ConfiguredResources, String> {
        if !text.trim_start().starts_with('[') {
            return ConfiguredResources::parse_pairs(text);
        }
        let amounts = shoal_mesos::resources::parse(text)?;
        let list: Vec<serde_json::Value> =
            serde_json::from_str(text).map_err(|error| error.to_string())?;
        let names = Vec::from_iter(list.iter().filter_map(|it| it["name"].as_str()));
        Ok(ConfiguredResources::new(amounts, &names))
    }

    /// Reads only the text form.
    ///
    /// # Errors
    /// The reason why the text is invalid.
    pub fn parse_pairs(text: &str) -> Result<ConfiguredResources, String> {
        let amounts = Resources::parse(text).map_err(|error| error.to_string())?;
        let names = text.split(';').filter_map(|it| it.split([':', '(']).next());
        let names = Vec::from_iter(names.map(str::trim));
        Ok(ConfiguredResources::new(amounts, &names))
    }

    fn new(amounts: Resources, names: &[&str]) -> ConfiguredResources {
        let is_zero = |name: &&str| names.contains(name) && amounts.named(name).next().is_none();
        let zeros = DETECTED.into_iter().filter(is_zero).collect();
        ConfiguredResources { amounts, zeros }
    }

    fn lacks(&self, name: &str) -> bool {
        DETECTED.contains(&name)
            && !self.zeros.contains(&name)
            && self.amounts.named(name).next().is_none()
    }

    /// Whether nothing is left to detect.
    pub fn is_complete(&self) -> bool {
        !DETECTED.iter().any(|name| self.lacks(name))
    }

    /// Adds the CPUs, memory, disk and ports of `detected` that are not named. Reserved `host_ports` keep their ports.
    pub fn complete(&mut self, detected: &Resources) {
        let mut missing = detected.filter(|it| self.lacks(&it.name));
        let reserved = self.amounts.filter(|it| it.terms.is_some());
        for taken in host_ports::ranges(&reserved, host_ports::NAME) {
            for mut range in Vec::from_iter(host_ports::ranges(&missing, "ports")) {
                (range.begin, range.end) = (range.begin.max(taken.begin), range.end.min(taken.end));
                if range.begin <= range.end {
                    let both = [Resource::plain("ports", Value::Ranges(vec![range]))];
                    let both = Resources::from_list(both).expect("the range is not empty");
                    missing.subtract(&both).expect("it has this range");
                }
            }
        }
        self.amounts.add(&missing).expect("the names are new");
    }

    /// The resources to offer.
    pub fn into_amounts(self) -> Resources {
        self.amounts
    }
}

impl From<Resources> for ConfiguredResources {
    fn from(amounts: Resources) -> ConfiguredResources {
        ConfiguredResources::new(amounts, &[])
    }
}

impl fmt::Display for ConfiguredResources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let amounts = self.amounts.iter().map(ToString::to_string);
        let zeros = self.zeros.iter().map(|name| format!("{name}:0"));
        f.write_str(&Vec::from_iter(amounts.chain(zeros)).join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unnamed_resources_are_detected() {
        let machine = "cpus:8;mem:900;disk:700;ports:[31000-32000];host_ports:[1-30999]";
        let machine = Resources::parse(machine).unwrap();
        for (text, expected) in [
            (
                "cpus:2;mem:64",
                "cpus:2;mem:64;disk:700;ports:[31000-32000]",
            ),
            (
                "gpus:1",
                "cpus:8;mem:900;disk:700;gpus:1;ports:[31000-32000]",
            ),
            ("cpus(db):2; disk(db) : 0;ports:0", "cpus(db):2;mem:900"),
            (
                r#"[{"name": "disk", "type": "SCALAR", "scalar": {"value": 0}}]"#,
                "cpus:8;mem:900;ports:[31000-32000]",
            ),
            (
                "host_ports(db):[80-80,31005-31005,31900-40000]",
                "cpus:8;mem:900;disk:700;ports:[31000-31004,31006-31899];host_ports(db):[80-80,31005-31005,31900-40000]",
            ),
        ] {
            let mut configured = ConfiguredResources::parse(text).unwrap();
            assert!(!configured.is_complete(), "{text}");
            configured.complete(&machine);
            assert!(configured.is_complete(), "{text}");
            let expected = Resources::parse(expected).unwrap();
            assert_eq!(configured.into_amounts(), expected, "{text}");
        }
    }

    #[test]
    fn a_zero_survives_printing() {
        let configured = ConfiguredResources::parse("disk:0;cpus:2").unwrap();
        assert_eq!(configured.to_string(), "cpus:2; disk:0");
    }
}
