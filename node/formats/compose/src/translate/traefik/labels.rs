//! Groups Traefik's labels by the router, service or middleware that they describe. Their keys ignore case.

use std::collections::BTreeMap;

use shoal_document::Node;
use shoal_document::warning::Code;

use crate::limits::{TRAEFIK_LABEL_BYTES, TRAEFIK_LABELS};
use crate::load::Project;
use crate::report::Report;
use crate::tree::Tree;

/// One label.
#[derive(Clone, Copy, Debug)]
pub(super) struct Label<'a> {
    /// The Compose service that has it.
    pub owner: &'a str,
    /// `labels` or `deploy.labels`.
    table: &'static str,
    pub name: &'a str,
    pub value: &'a Node,
}

impl<'a> Label<'a> {
    pub fn text(self) -> &'a str {
        self.value.str("").trim()
    }

    pub fn list(self) -> impl Iterator<Item = &'a str> {
        let items = self.text().split(',').map(str::trim);
        items.filter(|it| !it.is_empty())
    }

    /// The spellings are those of Go's `ParseBool`.
    pub fn flag(self) -> Result<bool, String> {
        match &*self.text().to_ascii_lowercase() {
            "1" | "t" | "true" => Ok(true),
            "0" | "f" | "false" => Ok(false),
            _ => Err(self.fault("must be true or false")),
        }
    }

    /// Why a host name is closed. It does not quote the value, which may be a password's hash.
    pub fn fault(self, why: &str) -> String {
        format!("the label `{:.200}` {why}", self.name).replace(char::is_control, " ")
    }

    pub fn unsupported(self) -> String {
        self.fault("has no equivalent in the ingress")
    }

    fn key(self) -> String {
        format!("services.{}.{}.{}", self.owner, self.table, self.name)
    }

    pub fn warn(self, report: &mut Report, why: &str) {
        report.warn(self.value.position, &self.key(), why);
    }

    pub fn warn_as(self, code: Code, report: &mut Report, why: &str) {
        report.warn_as(code, self.value.position, &self.key(), why);
    }

    pub fn refuse(self, report: &mut Report, why: &str) {
        report.error(self.value.position, &self.key(), why);
    }
}

/// The labels of one router, service or middleware in one Compose service.
#[derive(Debug)]
pub(super) struct Section<'a> {
    pub first: Label<'a>,
    /// By the rest of their names, in lower case.
    pub keys: BTreeMap<String, Label<'a>>,
}

/// By name in lower case, and by Compose service.
pub(super) type Sections<'a> = BTreeMap<(String, &'a str), Section<'a>>;

/// The labels of the services that Traefik would expose.
#[derive(Debug, Default)]
pub(super) struct Labels<'a> {
    pub routers: Sections<'a>,
    pub services: Sections<'a>,
    pub middlewares: Sections<'a>,
    /// By Compose service, a label for which Traefik would discard all of its labels.
    pub unknown: BTreeMap<&'a str, Label<'a>>,
}

/// The labels of one service that start with `traefik.`.
fn of_service<'a>(owner: &'a str, service: &'a Node) -> impl Iterator<Item = Label<'a>> {
    let all = ["labels", "deploy.labels"]
        .into_iter()
        .flat_map(move |table| {
            let entries = service.entries(table);
            entries.map(move |(name, value)| Label {
                owner,
                table,
                name,
                value,
            })
        });
    all.filter(|it| {
        it.name
            .get(..8)
            .is_some_and(|it| it.eq_ignore_ascii_case("traefik."))
    })
}

/// The labels of all services. A project that has too many is refused.
pub(super) fn all<'a>(project: &'a Project, report: &mut Report) -> Vec<Label<'a>> {
    let services = project.root.entries("services");
    let all = Vec::from_iter(services.flat_map(|(name, it)| of_service(name, it)));
    if let Some(label) = all
        .get(TRAEFIK_LABELS)
        .or(all.iter().find(|it| it.text().len() > TRAEFIK_LABEL_BYTES))
    {
        let why = format!(
            "a project has at most {TRAEFIK_LABELS} labels of Traefik, of {TRAEFIK_LABEL_BYTES} bytes each"
        );
        label.refuse(report, &why);
        return Vec::new();
    }
    all
}

impl<'a> Labels<'a> {
    pub fn of(project: &'a Project, report: &mut Report) -> Labels<'a> {
        let all = all(project, report);
        let switches = all
            .iter()
            .filter(|it| it.name.eq_ignore_ascii_case("traefik.enable"));
        let switches = BTreeMap::from_iter(switches.map(|it| (it.owner, it.flag() == Ok(true))));
        // A project that enables some services was written for `exposedByDefault = false`.
        let is_default = !switches.values().any(|it| *it);
        let mut labels = Labels::default();
        for own in all.chunk_by(|a, b| a.owner == b.owner) {
            match switches.get(own[0].owner) {
                Some(false) => {}
                None if !is_default => own[0].warn(
                    report,
                    "ignored; other services have `traefik.enable=true`, and this one does not",
                ),
                Some(true) | None => own.iter().for_each(|it| labels.add(*it, report)),
            }
        }
        labels
    }

    fn add(&mut self, label: Label<'a>, report: &mut Report) {
        let name = label.name.to_ascii_lowercase();
        let (sections, name, key) = match Vec::from_iter(name.splitn(5, '.'))[1..] {
            ["http", "routers", name, key] => (&mut self.routers, name, key),
            ["http", "services", name, key] => (&mut self.services, name, key),
            ["http", "middlewares", name, key] => (&mut self.middlewares, name, key),
            ["http", ..] => {
                self.unknown.insert(label.owner, label);
                return;
            }
            ["enable"] | ["docker" | "swarm", ..] => return,
            ["tcp" | "udp", ..] => {
                return label.warn(
                    report,
                    "ignored; the ingress routes only HTTP, so publish the port in `ports`",
                );
            }
            _ => {
                return label.warn(
                    report,
                    "ignored; only the labels of Traefik 2 and 3 are translated",
                );
            }
        };
        let section = sections.entry((name.to_owned(), label.owner));
        let section = section.or_insert_with(|| Section {
            first: label,
            keys: BTreeMap::new(),
        });
        let replaced = section.keys.insert(key.to_owned(), label);
        if replaced.is_some_and(|it| it.text() != label.text()) {
            label.refuse(
                report,
                "is also set to another value, in `deploy.labels` or in another case; remove one",
            );
        }
    }
}

/// The sections with this name, of any Compose service.
pub(super) fn named<'a, T>(all: &'a BTreeMap<(String, &str), T>, name: &str) -> Vec<&'a T> {
    all.iter()
        .filter(|it| it.0.0 == name)
        .map(|it| it.1)
        .collect()
}

/// The name in a reference such as `auth@docker`. `None` for that of another provider.
pub(super) fn local_name(reference: &str) -> Option<String> {
    let reference = reference.to_ascii_lowercase();
    match reference.split_once('@') {
        None => Some(reference),
        Some((name, "docker" | "swarm")) => Some(name.to_owned()),
        Some(_) => None,
    }
}
