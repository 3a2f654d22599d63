//! `shoal cluster token`: creates, lists and revokes join tokens.

use std::time::Duration;

use clap::Subcommand;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shoal_auth::join_token::JoinToken;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_host::roles::{NodeRole, NodeRoles};
use shoal_v1::join_tokens::{
    CREATE_PATH, CreateJoinToken, CreatedJoinToken, JoinTokenInfo, JoinTokenList, LIST_PATH,
    revoke_path, role_names,
};

use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows, say};

/// `shoal cluster token`.
#[derive(Clone, Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a join token, and print it once.
    Create {
        /// The roles that a node may join with, separated by commas. A member also receives the gossip key.
        #[arg(
            long,
            alias = "role",
            value_enum,
            value_delimiter = ',',
            default_value = "agent"
        )]
        roles: Vec<NodeRole>,
        /// The remote site of the nodes. They gossip only within it, and receive only its work and secrets.
        #[arg(long)]
        site: Option<String>,
        /// How long the token is valid, such as 30m, 12h or 7d [default: 1h for masters, 180d with --enroll, 24h for others]
        #[arg(long, value_name = "TIME", value_parser = crate::flags::ago)]
        ttl: Option<Duration>,
        /// How many nodes may join with it [default: 2 for masters, unlimited for others]
        #[arg(long, value_name = "COUNT")]
        uses: Option<u32>,
        /// Create an enrollment token for disk images. A machine joins with it only after `shoal cluster approve`.
        #[arg(long, alias = "enrol", conflicts_with_all = ["site", "uses"])]
        enroll: bool,
    },
    /// List the join tokens that have not expired, without their secrets.
    List,
    /// Revoke a join token. Nodes that joined with it stay in the cluster.
    Revoke {
        /// The token's id, or the whole token.
        id: String,
    },
}

/// What an operator must know before a plain member joins.
pub const MEMBER_NOTICE: &str = "A member runs no tasks and gets no secrets, but it receives the gossip key. With that key it can read \
    and forge gossip: report nodes as failed, and send events and queries that run the event handlers of other nodes.";

const COLUMNS: [ColumnOf<JoinTokenInfo>; 5] = [
    ColumnOf::new("ID", |row| row.id.clone()),
    ColumnOf::new("ROLES", |row| row.roles.join(",")),
    ColumnOf::new("SITE", |row| optional(row.site.as_ref())),
    ColumnOf::new("USES LEFT", |row| match row.uses_left {
        Some(uses) => uses.to_string(),
        None if row.enroll => "by approval".to_owned(),
        None => "unlimited".to_owned(),
    }),
    ColumnOf::new("EXPIRES", |row| time(row.expires)),
];

/// Runs the command.
///
/// # Errors
/// The API refuses.
pub fn run(client: &Client, form: OutputForm, command: &TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Create {
            roles,
            site,
            ttl,
            uses,
            enroll,
        } => {
            let request = CreateJoinToken {
                roles: role_names(NodeRoles::of(roles)),
                site: site.clone(),
                ttl_seconds: ttl.map(|ttl| ttl.as_secs()),
                uses: *uses,
                enroll: *enroll,
            };
            let request = serde_json::to_value(request).expect("a request is plain data");
            let document = client.post(CREATE_PATH, &request)?;
            let CreatedJoinToken { info, token } = parse(&document)?;
            if form == OutputForm::Table {
                let (id, roles, terms) = (&info.id, info.roles.join(","), describe(&info));
                say(format_args!(
                    "created join token {id} for {roles} ({terms}); pass it to `shoal cluster join`"
                ));
                if info.roles == [NodeRole::Member.as_str()] {
                    say(format_args!("{MEMBER_NOTICE}"));
                }
            }
            confirm(form, &document, &format!("{token}\n"))
        }
        TokenCommand::List => {
            let document = client.get(LIST_PATH)?;
            let JoinTokenList { tokens } = parse(&document)?;
            print_rows(form, &document, &tokens, &COLUMNS)
        }
        TokenCommand::Revoke { id } => {
            let id = id_of(id)?;
            let document = client.send("POST", &revoke_path(&id), None)?;
            confirm(form, &document, &format!("revoked join token {id}\n"))
        }
    }
}

/// The id in an id or a whole token. Anything else may be a damaged secret, and is neither sent nor quoted.
fn id_of(text: &str) -> Result<String, Failure> {
    match JoinToken::parse(text) {
        Ok(token) => Ok(token.credential.id().to_owned()),
        Err(_) if shoal_pki::token::is_hex(text, 6) => Ok(text.to_owned()),
        Err(_) => Err(Failure::new(
            Exit::Usage,
            "the argument is neither a join token nor the id of one",
            "`shoal cluster token list` shows the ids",
        )),
    }
}

fn parse<T: DeserializeOwned>(document: &Value) -> Result<T, Failure> {
    T::deserialize(document)
        .map_err(|_| Failure::new(Exit::Failed, "the master's answer is malformed", ""))
}

/// A token's limits, such as `2 uses, expires 2026-01-31T13:05:09Z`.
pub fn describe(info: &JoinTokenInfo) -> String {
    let uses = match info.uses_left {
        Some(1) => "1 use, ".to_owned(),
        Some(uses) => format!("{uses} uses, "),
        None if info.enroll => "each machine needs an approval, ".to_owned(),
        None => String::new(),
    };
    format!("{uses}expires {}", time(info.expires))
}

pub(crate) fn time(seconds: i64) -> String {
    calendar(Some(seconds as f64)).replace(".000Z", "Z")
}
