//! `shoal sso`: the providers and rules of single sign-on.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::sso::{
    ProviderChange, RuleTest, RuleTestResult, SETTINGS_PATH, SsoChanged, SsoProvider, SsoRule,
    SsoSettings, provider_path, rule_path,
};

use crate::access::tokens::PermissionFlags;
use crate::flags::ago;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional, print_rows, report};
use crate::response::{read, to_json};

type Claims = serde_json::Map<String, serde_json::Value>;

/// `shoal sso`.
#[derive(Clone, Debug, Subcommand)]
pub enum SsoCommand {
    /// Manage the OpenID Connect providers that the cluster trusts.
    #[command(subcommand)]
    Provider(ProviderCommand),
    /// Manage the rules that give people and pipelines access.
    #[command(subcommand)]
    Rule(RuleCommand),
}

/// `shoal sso provider`.
#[derive(Clone, Debug, Subcommand)]
pub enum ProviderCommand {
    /// Add a provider, or replace all its settings. It gives no access without a rule.
    Set(Box<ProviderFlags>),
    /// List the providers, without their secrets.
    List,
    /// Remove a provider and its rules, and revoke their tokens.
    Remove {
        /// The provider's name.
        name: String,
    },
}

/// `shoal sso rule`.
#[derive(Clone, Debug, Subcommand)]
pub enum RuleCommand {
    /// Add or replace a rule. A change revokes its tokens.
    Set(Box<RuleFlags>),
    /// List the rules.
    List,
    /// Show which rules match some claims. Exits with 1 if none does.
    Test {
        /// The provider whose rules are tested.
        #[arg(long, value_name = "NAME")]
        provider: String,
        /// A JSON object, as `shoal audit --refused` shows it for a refused sign-in.
        #[arg(long, value_name = "JSON", value_parser = |it: &str| serde_json::from_str::<Claims>(it))]
        claims: Claims,
        /// Test the rules for pipelines.
        #[arg(long)]
        pipeline: bool,
    },
    /// Remove a rule, and revoke its tokens.
    Remove {
        /// The rule's name.
        name: String,
    },
}

/// `shoal sso provider set`.
#[derive(Args, Clone, Debug)]
pub struct ProviderFlags {
    /// A short name. The audit log shows people as token:NAME:PERSON.
    name: String,
    /// The provider's URL, exactly as in the iss claim of its tokens.
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// Shoal's client id at the provider. Pipelines need none.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// A file with the client secret, which masters store encrypted.
    #[arg(long, value_name = "FILE", requires = "client_id")]
    client_secret_file: Option<PathBuf>,
    /// A PEM file with the private CA of the provider's HTTPS certificate.
    #[arg(long, value_name = "FILE")]
    issuer_ca: Option<PathBuf>,
    /// A scope to request besides openid. Repeatable [default: email, profile]
    #[arg(long, requires = "client_id")]
    scope: Vec<String>,
    /// The claim that names a person. Choose one that people cannot edit [default: a verified email, or sub]
    #[arg(long, value_name = "CLAIM", requires = "client_id")]
    name_claim: Option<String>,
    /// A scope to request besides the others, such as groups. Repeatable.
    #[arg(long, value_name = "SCOPE", requires = "client_id")]
    add_scope: Vec<String>,
    /// Another client for the device flow of `shoal login`, or the same one without its secret.
    #[arg(long, value_name = "ID", requires = "client_id")]
    cli_client_id: Option<String>,
    /// A file with that client's secret.
    #[arg(long, value_name = "FILE", requires = "cli_client_id")]
    cli_client_secret_file: Option<PathBuf>,
    /// Read the claims that an ID token lacks from the UserInfo endpoint.
    #[arg(long, requires = "client_id")]
    userinfo: bool,
    /// Accept email without email_verified. Safe only if people cannot edit their addresses.
    #[arg(long, requires = "client_id")]
    trust_unverified_email: bool,
    /// Compare email addresses, and name people, in lower case.
    #[arg(long, requires = "client_id")]
    ignore_email_case: bool,
}

/// `shoal sso rule set`.
#[derive(Args, Clone, Debug)]
pub struct RuleFlags {
    /// The rule's name.
    name: String,
    /// The provider that must have issued the ID token.
    #[arg(long, value_name = "NAME")]
    provider: String,
    /// Make this a rule for pipelines whose ID token has this audience.
    #[arg(long, requires = "subject")]
    audience: Option<String>,
    /// The required subject. A * matches any characters.
    #[arg(long, value_name = "PATTERN")]
    subject: Option<String>,
    /// A required claim, such as groups=ops. Repeatable; all must match.
    #[arg(long, value_name = "KEY=PATTERN", value_parser = claim)]
    claim: Vec<(String, String)>,
    #[command(flatten)]
    permissions: PermissionFlags,
    /// How long its tokens are valid, at most 24h [default: 8h for people, 1h for pipelines]
    #[arg(long, value_name = "TIME", value_parser = ago)]
    ttl: Option<Duration>,
}

fn claim(text: &str) -> Result<(String, String), &'static str> {
    let (key, pattern) = text
        .split_once('=')
        .ok_or("expected KEY=PATTERN, such as groups=ops")?;
    Ok((key.to_owned(), pattern.to_owned()))
}

const PROVIDER_COLUMNS: [ColumnOf<(String, SsoProvider)>; 3] = [
    ColumnOf::new("NAME", |row| row.0.clone()),
    ColumnOf::new("ISSUER", |row| row.1.issuer.clone()),
    ColumnOf::new("CLIENT", |row| optional(row.1.client_id.as_ref())),
];

const RULE_COLUMNS: [ColumnOf<(String, SsoRule)>; 6] = [
    ColumnOf::new("NAME", |row| row.0.clone()),
    ColumnOf::new("PROVIDER", |row| row.1.provider.clone()),
    ColumnOf::new("ROLE", |row| row.1.role.clone()),
    ColumnOf::new("PREFIX", |row| optional(row.1.prefix.as_ref())),
    ColumnOf::new("AUDIENCE", |row| optional(row.1.audience.as_ref())),
    ColumnOf::new("CLAIMS", |row| {
        let subject = row.1.subject.iter().map(|it| format!("sub={it}"));
        let claims = row.1.claims.iter().map(|(key, it)| format!("{key}={it}"));
        subject.chain(claims).collect::<Vec<_>>().join(" ")
    }),
];

/// Runs `shoal sso`.
///
/// # Errors
/// A file cannot be read, or the API refuses.
pub fn run(client: &Client, form: OutputForm, command: &SsoCommand) -> Result<(), Failure> {
    let (document, done) = match command {
        SsoCommand::Provider(ProviderCommand::List) => {
            let document = client.get(SETTINGS_PATH)?;
            let SsoSettings { providers, .. } = read(&document)?;
            return print_rows(
                form,
                &document,
                &Vec::from_iter(providers),
                &PROVIDER_COLUMNS,
            );
        }
        SsoCommand::Rule(RuleCommand::List) => {
            let document = client.get(SETTINGS_PATH)?;
            let SsoSettings { rules, .. } = read(&document)?;
            return print_rows(form, &document, &Vec::from_iter(rules), &RULE_COLUMNS);
        }
        SsoCommand::Rule(RuleCommand::Test {
            provider,
            claims,
            pipeline,
        }) => {
            let (claims, pipeline) = (claims.clone(), *pipeline);
            return test(client, form, provider, &RuleTest { claims, pipeline });
        }
        SsoCommand::Provider(ProviderCommand::Set(flags)) => (
            client.post(
                &provider_path(&flags.name, "set"),
                &to_json(&flags.change()?),
            )?,
            format!("set provider {}", flags.name),
        ),
        SsoCommand::Rule(RuleCommand::Set(flags)) => (
            client.post(&rule_path(&flags.name, "set"), &to_json(&flags.rule()?))?,
            format!("set rule {}", flags.name),
        ),
        SsoCommand::Provider(ProviderCommand::Remove { name }) => (
            client.send("POST", &provider_path(name, "remove"), None)?,
            format!("removed provider {name} and its rules"),
        ),
        SsoCommand::Rule(RuleCommand::Remove { name }) => (
            client.send("POST", &rule_path(name, "remove"), None)?,
            format!("removed rule {name}"),
        ),
    };
    let SsoChanged {
        revoked_tokens,
        findings,
    } = read(&document)?;
    let line = match revoked_tokens {
        0 => format!("{done}\n"),
        1 => format!("{done}; revoked 1 token\n"),
        count => format!("{done}; revoked {count} tokens\n"),
    };
    confirm(form, &document, &line)?;
    report(findings);
    Ok(())
}

fn test(client: &Client, form: OutputForm, provider: &str, test: &RuleTest) -> Result<(), Failure> {
    let document = client.post(&provider_path(provider, "test"), &to_json(test))?;
    let RuleTestResult {
        name,
        rule,
        failures,
    } = read(&document)?;
    let lines = failures
        .iter()
        .map(|(rule, why)| format!("rule {rule} {}\n", why.as_deref().unwrap_or("matches")));
    let verdict = rule
        .as_ref()
        .map(|it| format!("{name} gets access by rule {it}\n"));
    confirm(form, &document, &String::from_iter(lines.chain(verdict)))?;
    let error = format!("no rule gives access to {name}");
    rule.map(drop)
        .ok_or_else(|| Failure::new(Exit::Failed, error, "`shoal sso rule set` adds one"))
}

impl ProviderFlags {
    fn change(&self) -> Result<ProviderChange, Failure> {
        Ok(ProviderChange {
            provider: SsoProvider {
                issuer: self.issuer.clone(),
                client_id: self.client_id.clone(),
                ca: self.issuer_ca.as_deref().map(contents).transpose()?,
                scopes: self.scope.clone(),
                name_claim: self.name_claim.clone(),
                cli_client_id: self.cli_client_id.clone(),
                added_scopes: self.add_scope.clone(),
                userinfo: self.userinfo,
                trust_unverified_email: self.trust_unverified_email,
                ignore_email_case: self.ignore_email_case,
            },
            cli_client_secret: self
                .cli_client_secret_file
                .as_deref()
                .map(contents)
                .transpose()?,
            client_secret: self
                .client_secret_file
                .as_deref()
                .map(contents)
                .transpose()?,
        })
    }
}

impl RuleFlags {
    fn rule(&self) -> Result<SsoRule, Failure> {
        let claims: BTreeMap<_, _> = self.claim.iter().cloned().collect();
        if claims.len() < self.claim.len() {
            return Err(Failure::new(
                Exit::Usage,
                "--claim names the same claim twice",
                "for alternatives, set one rule for each",
            ));
        }
        Ok(SsoRule {
            provider: self.provider.clone(),
            audience: self.audience.clone(),
            subject: self.subject.clone(),
            claims,
            role: self.permissions.role.clone(),
            prefix: self.permissions.prefix.clone(),
            allow_root: self.permissions.allow_root,
            allow_container_root: self.permissions.allow_container_root,
            allow_chaos: self.permissions.allow_chaos,
            allow_host: self.permissions.allow_host,
            publish_ports: self.permissions.publish_ports,
            ttl_seconds: self.ttl.map(|ttl| ttl.as_secs_f64().ceil() as u64),
        })
    }
}

fn contents(file: &Path) -> Result<String, Failure> {
    let text = std::fs::read_to_string(file).map_err(|error| {
        Failure::new(
            Exit::Usage,
            format!("cannot read {}: {error}", file.display()),
            "",
        )
    })?;
    Ok(text.trim().to_owned())
}
