//! `shoal token`: creates, lists, extends and revokes API tokens.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use shoal_auth::grant::TokenRole;
use shoal_auth::tokens::public_part;
use shoal_client::client::Client;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::tokens::{
    CREATE_PATH, CreatedToken, LIST_PATH, NewToken, RevokedToken, SELF_PATH, TokenExtension,
    TokenInfo, TokenList, extend_path, revoke_path,
};
use shoal_v1::warning::Code;

use crate::flags::ago;
use crate::limits::ADMIN_EXPIRY_WARNING;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows, report, say, warn};
use crate::response::{read, to_json};

const ADMIN_HINT: &str = "root on a master can create one with `shoal cluster admin-token`";

/// `shoal token`.
#[derive(Clone, Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token, and print it or write it to a context file. It cannot be shown again.
    Create(CreateFlags),
    /// List the tokens, without their secrets.
    List,
    /// Change when a token expires, even if it has expired. Its secret and its open connections stay.
    Extend {
        /// The token's name or id.
        token: String,
        /// How long the token is valid from now, such as 12h or 365d [default: at least 90d]
        #[arg(long, value_name = "TIME", value_parser = ago)]
        ttl: Option<Duration>,
        /// Let the token never expire.
        #[arg(long, conflicts_with = "ttl")]
        no_expiry: bool,
    },
    /// Revoke a token, and close its open streams.
    Revoke {
        /// The token's name or id.
        token: String,
    },
    /// Show the token that this command calls with.
    #[command(visible_alias = "self")]
    Whoami,
}

/// `shoal token create`.
#[derive(Args, Clone, Debug)]
pub struct CreateFlags {
    /// The person or the program that uses the token. The audit log shows it as token:NAME.
    pub name: String,
    #[command(flatten)]
    permissions: PermissionFlags,
    /// How long the token is valid, such as 30m, 12h or 30d [default: 90d]
    #[arg(long, value_name = "TIME", value_parser = ago)]
    pub ttl: Option<Duration>,
    /// Create a token that never expires.
    #[arg(long, conflicts_with = "ttl")]
    pub no_expiry: bool,
    /// Write the token, the masters' addresses and the CA to a new context file.
    #[arg(long, value_name = "FILE")]
    pub context_file: Option<PathBuf>,
}

/// The permissions of a token, or of the tokens of a rule.
#[derive(Args, Clone, Debug)]
pub(crate) struct PermissionFlags {
    /// What the token may do.
    #[arg(long, value_parser = TokenRole::ALL.map(TokenRole::as_str))]
    pub role: String,
    /// Limit the token to the services and secrets below a path such as /shop, and to jobs and runs named shop_*.
    #[arg(long, value_name = "PATH")]
    pub prefix: Option<String>,
    /// Let a deployer run tasks as root or with access to the host. This gives it control of the machines.
    #[arg(long)]
    pub allow_root: bool,
    /// Let a deployer run tasks as root in confined containers, without host paths, host namespaces or added capabilities.
    #[arg(long, conflicts_with = "allow_root")]
    pub allow_container_root: bool,
    /// Let a viewer or a deployer inject and halt faults with `shoal chaos`.
    #[arg(long, conflicts_with = "prefix")]
    pub allow_chaos: bool,
    /// Let the token use `exec`, `cp` and `port-forward` with --host, as root on the machines that allow it. No role includes this.
    #[arg(long, conflicts_with = "prefix")]
    pub allow_host: bool,
    /// Let a token with a prefix publish these ports, such as 8000-8099 or 8080 [default: none]
    #[arg(long, value_name = "RANGE", value_parser = port_range, requires = "prefix")]
    pub publish_ports: Option<[u16; 2]>,
}

fn port_range(text: &str) -> Result<[u16; 2], &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok([first, last]),
        _ => Err("expected a port from 1 to 65535, or a range such as 8000-8099"),
    }
}

const PUBLISH_COLUMN: ColumnOf<TokenInfo> = ColumnOf::new("PUBLISH", |row| {
    optional(
        row.publish_ports
            .map(|[first, last]| format!("{first}-{last}")),
    )
});

const HOST_COLUMN: ColumnOf<TokenInfo> = ColumnOf::new("HOST", |row| {
    if row.allow_host { "yes" } else { "no" }.to_owned()
});

/// The table's columns. PUBLISH and HOST are shown only if a token has that permission.
fn columns(tokens: &[TokenInfo]) -> Vec<ColumnOf<TokenInfo>> {
    let publishes = tokens.iter().any(|token| token.publish_ports.is_some());
    let extra = publishes.then_some(PUBLISH_COLUMN);
    let host = tokens
        .iter()
        .any(|token| token.allow_host)
        .then_some(HOST_COLUMN);
    COLUMNS.into_iter().chain(extra).chain(host).collect()
}

const COLUMNS: [ColumnOf<TokenInfo>; 7] = [
    ColumnOf::new("NAME", |row| row.name.clone()),
    ColumnOf::new("ID", |row| row.id.clone()),
    ColumnOf::new("ROLE", |row| row.role.clone()),
    ColumnOf::new("PREFIX", |row| optional(row.prefix.as_ref())),
    ColumnOf::new("ROOT", |row| {
        match (row.allow_root, row.allow_container_root) {
            (true, _) => "yes",
            (false, true) => "container",
            (false, false) => "no",
        }
        .to_owned()
    }),
    ColumnOf::new("CHAOS", |row| {
        if row.allow_chaos { "yes" } else { "no" }.to_owned()
    }),
    ColumnOf::new("EXPIRES", |row| match row.expired {
        true => "expired".to_owned(),
        false => expiry(row.expires),
    }),
];

/// Runs `shoal token`.
///
/// # Errors
/// The API refuses, or the context file cannot be written.
pub fn run(client: &Client, form: OutputForm, command: &TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Create(flags) => create(client, form, flags),
        TokenCommand::List => list(client, form),
        TokenCommand::Extend {
            token,
            ttl,
            no_expiry,
        } => {
            let request = TokenExtension {
                ttl_seconds: ttl.map(|ttl| ttl.as_secs_f64().ceil() as u64),
                no_expiry: *no_expiry,
            };
            let document = client.post(&extend_path(public_part(token)), &to_json(&request))?;
            let line = format!("updated {}\n", summary(&read(&document)?));
            confirm(form, &document, &line)
        }
        TokenCommand::Revoke { token } => {
            let document = client.send("POST", &revoke_path(public_part(token)), None)?;
            let RevokedToken {
                info,
                admins_left,
                findings,
            } = read(&document)?;
            confirm(
                form,
                &document,
                &format!("revoked token {} ({})\n", info.name, info.id),
            )?;
            report(findings);
            if admins_left == 0 {
                warn(
                    Code::NoAdminToken,
                    format!("no valid admin token remains; {ADMIN_HINT}"),
                );
            }
            Ok(())
        }
        TokenCommand::Whoami => {
            let own = client.get(SELF_PATH)?;
            let tokens = [read(&own)?];
            print_rows(form, &own, &tokens, &columns(&tokens))
        }
    }
}

fn list(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.get(LIST_PATH)?;
    let TokenList { tokens, .. } = read(&document)?;
    print_rows(form, &document, &tokens, &columns(&tokens))?;
    let soon = clock::calendar().as_seconds() + ADMIN_EXPIRY_WARNING.as_secs_f64();
    let lasts = |token: &TokenInfo| token.expires.is_none_or(|at| at as f64 > soon);
    if !tokens.iter().any(|it| it.is_cluster_admin() && lasts(it)) {
        let days = ADMIN_EXPIRY_WARNING.as_secs() / 86_400;
        warn(
            Code::NoAdminToken,
            format!("no admin token is valid for another {days} days; {ADMIN_HINT}"),
        );
    }
    Ok(())
}

fn create(client: &Client, form: OutputForm, flags: &CreateFlags) -> Result<(), Failure> {
    let file = flags.context_file.as_deref();
    if let Some(file) = file.filter(|file| file.symlink_metadata().is_ok()) {
        let error = format!("{} already exists", file.display());
        return Err(Failure::new(
            Exit::Usage,
            error,
            "remove it, or choose another file",
        ));
    }
    let request = NewToken {
        name: flags.name.clone(),
        role: flags.permissions.role.clone(),
        prefix: flags.permissions.prefix.clone(),
        allow_root: flags.permissions.allow_root,
        allow_container_root: flags.permissions.allow_container_root,
        allow_chaos: flags.permissions.allow_chaos,
        allow_host: flags.permissions.allow_host,
        publish_ports: flags.permissions.publish_ports,
        ttl_seconds: flags.ttl.map(|ttl| ttl.as_secs_f64().ceil() as u64),
        no_expiry: flags.no_expiry,
    };
    let created = request_token(client, &request)?;
    let summary = summary(&created.info);
    let Some(file) = file else {
        say(format_args!("created {summary}"));
        return confirm(form, &to_json(&created), &format!("{}\n", created.token));
    };
    save(client, &created, file)?;
    let line = format!(
        "created {summary}\nwrote its context to {}\n",
        file.display()
    );
    confirm(form, &to_json(&created.info), &line)
}

/// Creates a token.
///
/// # Errors
/// The API refuses.
pub fn request_token(client: &Client, request: &NewToken) -> Result<CreatedToken, Failure> {
    read(&client.post(CREATE_PATH, &to_json(request))?)
}

/// Writes a context file. If that fails, the secret is lost, so the token is revoked.
fn save(client: &Client, created: &CreatedToken, file: &Path) -> Result<(), Failure> {
    let saved = client
        .context_for(&created.token)
        .and_then(|context| context.save(file));
    saved.map_err(|failure| {
        let id = &created.info.id;
        let hint = match client.send("POST", &revoke_path(id), None) {
            Ok(_) => "the new token was revoked".to_owned(),
            Err(_) => format!("revoke the new token with `shoal token revoke {id}`"),
        };
        Failure { hint, ..failure }
    })
}

/// A token's name, role, prefix and expiry in one phrase.
pub fn summary(info: &TokenInfo) -> String {
    let prefix = info.prefix.as_ref().map(|it| format!(", prefix {it}"));
    let (prefix, expires) = (prefix.unwrap_or_default(), expiry(info.expires));
    format!(
        "token {} (role {}{prefix}, expires {expires})",
        info.name, info.role
    )
}

fn expiry(seconds: Option<i64>) -> String {
    let time = |at: i64| calendar(Some(at as f64)).replace(".000Z", "Z");
    seconds.map_or_else(|| "never".to_owned(), time)
}
