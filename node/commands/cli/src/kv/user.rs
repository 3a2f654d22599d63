//! `shoal kv user`: manages the SASL users of the ZooKeeper port.

use std::io::{self, Read};

use clap::Subcommand;
use serde::Serialize;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_pki::token::{hex, random};
use shoal_v1::kv::PATH;
use shoal_v1::kv_access::{KvUser, KvUserList, NewKvUser};

use crate::kv::api::{self, absolute};
use crate::kv::limits::PASSWORD_INPUT_BYTES;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows, say};
use crate::response::{read, to_json};

/// What to do with SASL users.
#[derive(Clone, Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user, and print its random password. It cannot be shown again.
    Create {
        /// The user's name. ACLs name it as sasl:NAME.
        name: String,
        /// A viewer reads, a deployer also writes, and an admin without a prefix is exempt from ACLs.
        #[arg(long, value_parser = ["viewer", "deployer", "admin"])]
        role: String,
        /// Limit the user to a subtree, such as /kafka.
        #[arg(long, value_name = "PATH", value_parser = absolute)]
        prefix: Option<String>,
        /// Read an existing password from standard input.
        #[arg(long)]
        password_stdin: bool,
    },
    /// List the users, without their passwords.
    List,
    /// Revoke a user, and close its connections. Its nodes and their ACLs stay.
    Revoke {
        /// The user's name.
        name: String,
    },
}

/// The output of `shoal kv user create -o json`.
#[derive(Serialize)]
struct Created {
    #[serde(flatten)]
    user: KvUser,
    /// Only a generated one.
    password: Option<String>,
}

const COLUMNS: [ColumnOf<KvUser>; 4] = [
    ColumnOf::new("NAME", |user| user.name.clone()),
    ColumnOf::new("ROLE", |user| user.role.clone()),
    ColumnOf::new("PREFIX", |user| optional(user.prefix.as_ref())),
    ColumnOf::new("CREATED", |user| calendar(Some(user.created as f64))),
];

impl UserCommand {
    pub(super) fn run(self, client: &Client, form: OutputForm) -> Result<(), Failure> {
        match self {
            UserCommand::Create {
                name,
                role,
                prefix,
                password_stdin,
            } => {
                let password = (!password_stdin).then(|| hex(&random::<16>()));
                let request = NewKvUser {
                    role,
                    prefix,
                    password: password.clone().map_or_else(read_password, Ok)?,
                };
                let user = api::post(client, &format!("users/{}/create", encode(&name)), &request)?;
                say(format_args!("created SASL user {name}"));
                let line = optional(password.as_ref().map(|it| format!("{it}\n")));
                confirm(form, &to_json(&Created { user, password }), &line)
            }
            UserCommand::List => {
                let document = client.get(&format!("{PATH}/users"))?;
                let KvUserList { users } = read(&document)?;
                print_rows(form, &document, &users, &COLUMNS)
            }
            UserCommand::Revoke { name } => {
                let path = format!("{PATH}/users/{}/revoke", encode(&name));
                let document = client.send("POST", &path, None)?;
                confirm(form, &document, &format!("revoked SASL user {name}\n"))
            }
        }
    }
}

fn read_password() -> Result<String, Failure> {
    match io::read_to_string(io::stdin().take(PASSWORD_INPUT_BYTES)) {
        Ok(text) => Ok(text.trim_end_matches(['\r', '\n']).to_owned()),
        Err(error) => Err(Failure::new(
            Exit::Usage,
            format!("cannot read the password: {error}"),
            "",
        )),
    }
}
