//! The one type for warnings, notes and refusals about a file or a change.
//!
//! It lives below the translators and the API, because both produce it. `shoal_v1::warning` is the same module.

mod code;

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::code::{Class, Code};

/// A warning, a note or a refusal. Programs decide by its code, class and objects, because the message may change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Finding")]
pub struct Warning {
    /// Its kind, such as `volume_shrinks`. Later releases add codes.
    #[schemars(with = "String")]
    pub code: Code,
    /// What it puts at risk.
    pub class: Class,
    /// How serious it is.
    pub severity: Severity,
    /// What it is about. The definition that causes it comes first.
    #[serde(default)]
    pub objects: Vec<Object>,
    /// The problem. It includes the fix if `remedy` is empty.
    pub message: String,
    /// The command or the edit that avoids the problem.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub remedy: String,
    /// For a refusal that the caller can override, the value for `accept`: `CODE:OBJECT`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub consent: String,
}

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "FindingSeverity")]
pub enum Severity {
    /// The change must not be made.
    Refusal,
    /// An effect that needs no action.
    Note,
    /// A risk.
    #[serde(other)]
    Warning,
}

/// What a finding is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FindingObject")]
pub struct Object {
    /// Its kind, such as `service`. Later releases add kinds.
    #[schemars(with = "String")]
    pub kind: Kind,
    /// The absolute id of a service, or else the name.
    pub name: String,
}

/// The kind of an [`Object`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A service.
    Service,
    /// A job.
    Job,
    /// A lane.
    Lane,
    /// A named volume.
    Volume,
    /// A secret.
    Secret,
    /// An image.
    Image,
    /// A host name or a published port, possibly with a path.
    Route,
    /// A master, an agent or a member.
    Node,
    /// A site.
    Site,
    /// A framework.
    Framework,
    /// A kind of a later release.
    #[serde(other)]
    Other,
}

impl Warning {
    /// A warning without objects.
    pub fn new(code: Code, message: impl Into<String>) -> Warning {
        Warning {
            code,
            class: code.class(),
            severity: Severity::Warning,
            objects: Vec::new(),
            message: message.into(),
            remedy: String::new(),
            consent: String::new(),
        }
    }

    /// A note without objects.
    pub fn note(code: Code, message: impl Into<String>) -> Warning {
        Warning::new(code, message).with_severity(Severity::Note)
    }

    /// A refusal without objects.
    pub fn refusal(code: Code, message: impl Into<String>) -> Warning {
        Warning::new(code, message).with_severity(Severity::Refusal)
    }

    /// Makes it a refusal that the caller overrides by accepting its code for `object`.
    #[must_use]
    pub fn unless_accepted(self, object: impl fmt::Display) -> Warning {
        Warning {
            severity: Severity::Refusal,
            consent: self.code.consent(object),
            ..self
        }
    }

    /// The same finding with another severity.
    #[must_use]
    pub fn with_severity(self, severity: Severity) -> Warning {
        Warning { severity, ..self }
    }

    /// The same finding with a remedy.
    #[must_use]
    pub fn with_remedy(self, remedy: impl Into<String>) -> Warning {
        let remedy = remedy.into();
        Warning { remedy, ..self }
    }

    /// Its message and its remedy as one sentence.
    pub fn line(&self) -> String {
        match self.remedy.is_empty() {
            true => self.message.clone(),
            false => format!("{}; {}", self.message, self.remedy),
        }
    }

    /// Sorts the worst finding first: by severity, then by class.
    pub fn rank(&self) -> (u8, Class) {
        let severity = match self.severity {
            Severity::Refusal => 0,
            Severity::Warning => 1,
            Severity::Note => 2,
        };
        (severity, self.class)
    }

    /// Adds an object.
    #[must_use]
    pub fn about(self, kind: Kind, name: impl fmt::Display) -> Warning {
        self.about_all(kind, [name])
    }

    /// Adds objects of one kind.
    #[must_use]
    pub fn about_all(
        mut self,
        kind: Kind,
        names: impl IntoIterator<Item: fmt::Display>,
    ) -> Warning {
        self.objects.extend(names.into_iter().map(|it| Object {
            kind,
            name: it.to_string(),
        }));
        self
    }

    /// Adds a service to its objects.
    #[must_use]
    pub fn about_service(self, id: impl fmt::Display) -> Warning {
        self.about(Kind::Service, id)
    }

    /// The names of its objects of one kind.
    pub fn names(&self, kind: Kind) -> impl Iterator<Item = &str> {
        self.objects
            .iter()
            .filter(move |it| it.kind == kind)
            .map(|it| it.name.as_str())
    }

    /// The id of the first service that it is about.
    pub fn service(&self) -> Option<&str> {
        self.names(Kind::Service).next()
    }
}

/// The line that the command line prints, such as `warning: MESSAGE`.
impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = match self.severity {
            Severity::Refusal => "shoal",
            Severity::Warning => "warning",
            Severity::Note => "note",
        };
        write!(f, "{label}: {}", self.line())
    }
}

/// The list of strings that a response has beside its findings, for clients before release 0.5.
pub fn messages(findings: &[Warning]) -> Vec<String> {
    findings.iter().map(Warning::line).collect()
}

/// The same without the notes, which those clients would print as warnings.
pub fn warnings(findings: &[Warning]) -> Vec<String> {
    let all = findings.iter().filter(|it| it.severity != Severity::Note);
    all.map(Warning::line).collect()
}

/// The findings that belong to a response's list of strings. A master before release 0.5 sends only the strings, which
/// then get [`Code::Other`] and this severity.
pub fn received(severity: Severity, messages: &[String], findings: &[Warning]) -> Vec<Warning> {
    let coded = BTreeMap::from_iter(findings.iter().map(|it| (it.line(), it)));
    let find = |message: &String| match coded.get(message) {
        Some(found) => (*found).clone(),
        None => Warning::new(Code::Other, message).with_severity(severity),
    };
    messages.iter().map(find).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_finding_of_a_later_release_keeps_its_class() {
        let later = json!({
            "code": "new", "class": "data", "severity": "new", "message": "m", "remedy": "r",
            "objects": [{ "kind": "new", "name": "a" }, { "kind": "service", "name": "/b" }],
        });
        let it: Warning = serde_json::from_value(later).unwrap();
        assert_eq!(
            (it.code, it.class, it.service()),
            (Code::Other, Class::Data, Some("/b"))
        );
        assert_eq!(it.to_string(), "warning: m; r");
    }

    #[test]
    fn the_strings_of_an_earlier_release_become_findings() {
        let coded = [Warning::note(Code::VolumeUnused, "a").about_service("/db")];
        let lines = messages(&coded);
        assert_eq!(received(Severity::Note, &lines, &coded), coded);
        assert_eq!(
            received(Severity::Note, &lines, &[]),
            [Warning::note(Code::Other, "a")]
        );
    }
}
