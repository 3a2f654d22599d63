//! The `persistent` object of a volume: its size, and the disk that it is created on. Source:
//! Marathon.

use std::sync::Arc;

use shoal_api::reservation::{DiskSelector, KeptVolume, PathRule};
use shoal_api::service::{Constraint, Field, Rule};
use shoal_api::{Amount, DiskKind};

use crate::app::{Reader, constraint};
use crate::fields::Fields;
use crate::limits::{DISK_CONSTRAINTS, SIZE};

/// A persistent volume of an app or a pod.
pub(crate) struct Persistent {
    pub(crate) volume: KeptVolume,
    /// `None` is the agent's root disk.
    pub(crate) disk: Option<DiskSelector>,
}

fn megabytes(size: u64) -> Amount {
    Amount(size as i64 * 1000)
}

impl Reader<'_> {
    /// Reads the `persistent` field of a volume that tasks find at the path `at`.
    pub(crate) fn persistent(&mut self, outer: Fields<'_, '_>, at: &str) -> Option<Persistent> {
        let given = outer.object("persistent", self.mistakes)?;
        let path = outer.at("persistent");
        let fields = Fields::new(given, &path);
        let size = fields.whole("size", SIZE, self.mistakes).unwrap_or(0);
        let disk = self.disk(fields, size);
        if size == 0 {
            let why = "must be a number of MB, greater than 0";
            self.mistakes.of_rule(&fields.at("size"), why);
            return None;
        }
        let volume = KeptVolume {
            path: Arc::from(at),
            size: megabytes(size),
        };
        Some(Persistent { volume, disk })
    }

    fn disk(&mut self, fields: Fields<'_, '_>, size: u64) -> Option<DiskSelector> {
        let profile = fields.text("profileName", self.mistakes);
        let profile = profile.filter(|name| !name.is_empty());
        let default = if profile.is_some() { "mount" } else { "root" };
        let kind = match fields.text("type", self.mistakes).unwrap_or(default) {
            "root" => None,
            "path" => Some(DiskKind::Path),
            "mount" => Some(DiskKind::Mount),
            _ => {
                self.mistakes
                    .of_type(&fields.at("type"), "error.unknown.enum.literal");
                return None;
            }
        };
        let max_size = fields.whole("maxSize", SIZE, self.mistakes);
        let paths = self.path_rules(fields);
        let rules = [
            (
                max_size.is_some() && kind != Some(DiskKind::Mount),
                "maxSize",
                "Only mount volumes can have maxSize",
            ),
            (
                max_size.is_some_and(|most| most < size),
                "maxSize",
                "Max size must be larger than size",
            ),
            (
                kind.is_none() && !paths.is_empty(),
                "constraints",
                "Constraints on root volumes are not supported",
            ),
            (
                kind.is_none() && profile.is_some(),
                "profileName",
                "the root disk has no profile; set type to mount or path",
            ),
        ];
        for (_, name, why) in rules.into_iter().filter(|(is_broken, ..)| *is_broken) {
            self.mistakes.of_rule(&fields.at(name), why);
        }
        Some(DiskSelector {
            kind: kind?,
            max_size: max_size.map(megabytes),
            profile: profile.map(Arc::from),
            paths,
        })
    }

    fn path_rules(&mut self, fields: Fields<'_, '_>) -> Vec<PathRule> {
        let (all, at) = (
            fields.list("constraints", self.mistakes),
            fields.at("constraints"),
        );
        if all.len() > DISK_CONSTRAINTS {
            let why = format!("must have at most {DISK_CONSTRAINTS} elements");
            self.mistakes.of_rule(&at, why);
            return Vec::new();
        }
        let mut rules = Vec::new();
        for (index, given) in all.iter().enumerate() {
            match constraint(given).and_then(path_rule) {
                Ok(rule) => rules.push(rule),
                Err(why) => self.mistakes.of_rule(&format!("{at}({index})"), why),
            }
        }
        rules
    }
}

fn path_rule(Constraint { field, rule }: Constraint) -> Result<PathRule, String> {
    let must_match = matches!(rule, Rule::Like(_));
    if field == Field::Attribute(Arc::from("path"))
        && let Rule::Like(pattern) | Rule::Unlike(pattern) = rule
    {
        return Ok(PathRule {
            pattern,
            must_match,
        });
    }
    Err(r#"must be ["path", "LIKE", PATTERN] or ["path", "UNLIKE", PATTERN]"#.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::App;

    fn selectors(all: &[Value]) -> Result<Vec<Option<DiskSelector>>, String> {
        let volumes = all.iter().enumerate();
        let volumes = volumes
            .map(|(at, one)| json!({ "containerPath": format!("v{at}"), "persistent": one }));
        let app = json!({ "id": "/db", "cmd": "x", "container": { "volumes": Value::from_iter(volumes) } });
        let app = App::read_named(app.as_object().unwrap());
        let app = app.map_err(|problem| problem.to_json().to_string())?;
        Ok(app.spec.holding.disk_selectors().to_vec())
    }

    #[test]
    fn each_volume_selects_its_disk() {
        let root = json!({ "size": 5, "type": "root", "constraints": [] });
        assert_eq!(selectors(std::slice::from_ref(&root)).unwrap(), []);
        let mount = json!({ "size": 5, "maxSize": 9, "profileName": "fast" });
        let path =
            json!({ "size": 5, "type": "path", "constraints": [["path", "UNLIKE", "/tmp.*"]] });
        let expected_mount = DiskSelector {
            kind: DiskKind::Mount,
            max_size: Some(Amount(9_000)),
            profile: Some(Arc::from("fast")),
            paths: Vec::new(),
        };
        let expected_path = DiskSelector {
            kind: DiskKind::Path,
            max_size: None,
            profile: None,
            paths: vec![PathRule {
                pattern: Arc::from("/tmp.*"),
                must_match: false,
            }],
        };
        assert_eq!(
            selectors(&[mount, root, path]).unwrap(),
            [Some(expected_mount), None, Some(expected_path)]
        );
    }

    #[test]
    fn a_disk_that_cannot_exist_is_refused() {
        for (given, why) in [
            (json!({ "size": 5, "type": "block" }), "enum.literal"),
            (
                json!({ "size": 5, "type": "path", "maxSize": 9 }),
                "Only mount",
            ),
            (
                json!({ "size": 5, "type": "mount", "maxSize": 4 }),
                "larger than size",
            ),
            (
                json!({ "size": 5, "type": "root", "profileName": "a" }),
                "no profile",
            ),
            (
                json!({ "size": 5, "constraints": [["path", "LIKE", "a"]] }),
                "on root volumes",
            ),
            (
                json!({ "size": 5, "type": "path", "constraints": [["rack", "LIKE", "a"]] }),
                "PATTERN",
            ),
        ] {
            let refusal = selectors(&[given]).unwrap_err();
            assert!(refusal.contains(why), "{refusal}");
        }
    }

    #[test]
    fn a_volume_with_a_profile_is_shown_as_a_mount_volume() {
        let volume = json!({ "persistent": { "size": 5, "profileName": "fast" } });
        let app = json!({ "container": { "volumes": [volume] } });
        let shown = crate::with_defaults(app.as_object().unwrap().clone());
        assert_eq!(
            shown["container"]["volumes"][0]["persistent"]["type"],
            "mount"
        );
    }
}
