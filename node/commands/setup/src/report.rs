//! What `init` and `join` print.

use std::path::{Path, PathBuf};

use serde::Serialize;
use shoal_cli::list::confirm;
use shoal_cli::output::OutputForm;
use shoal_cli::setup::join_tokens::{MEMBER_NOTICE, describe};
use shoal_host::failure::Failure;
use shoal_host::roles::{NodeRole, NodeRoles};
use shoal_pki::TrustStore;
use shoal_v1::join_tokens::{CreatedJoinToken, role_names};

use crate::launch::Launch;
use crate::plan::{Plan, Stage};

/// The roles of a node in a report. A plain member has none.
pub(crate) fn listed_roles(roles: NodeRoles) -> Vec<String> {
    let mut names = role_names(roles);
    names.retain(|it| it != NodeRole::Member.as_str());
    names
}

/// The result of a command. `-o json` prints its fields and `launch`.
#[derive(Debug, Serialize)]
pub struct Report {
    name: String,
    node: String,
    roles: Vec<String>,
    site: Option<String>,
    /// False if an earlier run had set the node up.
    changed: bool,
    config: PathBuf,
    data: PathBuf,
    pub context: PathBuf,
    /// For `init`, while the file exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<PathBuf>,
    /// For `init`: the token for masters, then the one for agents, until they expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub join_tokens: Option<Vec<CreatedJoinToken>>,
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    report: &'a Report,
    launch: Launch,
}

impl Report {
    pub fn new(plan: &Plan, trust: &TrustStore, context: &Path) -> Report {
        let identity = trust.current().info.identity.clone();
        Report {
            name: plan.node.name.to_string(),
            node: identity.node.to_string(),
            roles: listed_roles(plan.node.roles),
            site: identity.site,
            changed: !matches!(plan.stage, Stage::Enrolled(_)),
            config: plan.layout.config.clone(),
            data: plan.node.data.clone(),
            context: context.to_owned(),
            recovery_key: None,
            join_tokens: None,
        }
    }

    /// Prints and flushes the report.
    pub fn print(&self, form: OutputForm, launch: Launch) -> Result<(), Failure> {
        let report = self;
        let document = serde_json::to_value(Document { report, launch });
        let document = document.expect("the paths are UTF-8");
        confirm(form, &document, &self.text(launch))
    }

    fn text(&self, launch: Launch) -> String {
        let node = match self.roles.join(",").as_str() {
            "" => format!("{} (member)", self.name),
            roles => format!("{} ({roles})", self.name),
        };
        let mut lines = vec![match (self.changed, &self.join_tokens) {
            (true, Some(_)) => format!("Initialized the cluster on node {node}."),
            (true, None) => format!("Node {node} has joined the cluster."),
            (false, _) => format!("Node {node} is already set up."),
        }];
        lines.push(format!("  configuration  {}", self.config.display()));
        lines.extend(
            self.site
                .iter()
                .map(|site| format!("  site           {site}")),
        );
        if self.join_tokens.is_some() && self.context.exists() {
            lines.push(format!("  admin context  {}", self.context.display()));
        }
        if let Some(path) = &self.recovery_key {
            lines.push(format!("  recovery key   {}\n", path.display()));
            lines.push(
                "Move the recovery key off this machine and keep it safe. A backup cannot be restored without it."
                    .to_owned(),
            );
        }
        if self.roles.is_empty() {
            lines.push(format!("\n{MEMBER_NOTICE}"));
        }
        lines.push(format!("\n{}", self.status(launch)));
        for created in self.join_tokens.iter().flatten() {
            let is_master = created.info.roles.iter().any(|role| role == "master");
            let node = if is_master { "a master" } else { "an agent" };
            let terms = describe(&created.info);
            lines.push(format!("\nTo add {node} ({terms}), run on its machine:"));
            lines.push(format!("  shoal cluster join {}", created.token));
        }
        if self.join_tokens.is_some() && !self.changed {
            let hint =
                "If a token is missing, used up or revoked, run `shoal cluster token create`.";
            lines.push(format!("\n{hint}"));
        }
        lines.join("\n") + "\n"
    }

    pub fn status(&self, launch: Launch) -> String {
        match launch {
            Launch::Running => "The node is running.".to_owned(),
            Launch::RestartRequired => {
                "Restart the node to turn TLS on, unless you already have. Its tasks keep running."
                    .to_owned()
            }
            Launch::Service => "The node is running as shoal.service.".to_owned(),
            Launch::Foreground => "Starting the node in this terminal.".to_owned(),
            Launch::Manual => {
                let config = shell_word(&self.config.to_string_lossy());
                format!("The node is not running. Start it with:\n  shoal node --config {config}")
            }
        }
    }
}

fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-_.".contains(c);
    match text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
