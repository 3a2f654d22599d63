//! `shoal keyring`: manages the gossip encryption keys of all members at once.

use std::process::ExitCode;

use serde_json::{Value, json};
use shoal_auth::key_text;
use shoal_client::target::Target;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::keyring::{ClusterKeyring, GossipKeyId, KeyUsage, NewGossipKey};

use crate::flags::KeyringCommand;
use crate::limits::KEY_FILE_BYTES;
use crate::members::some_of;
use crate::output::{ColumnOf, OutputForm, print_json, print_rows, print_text};
use crate::response::{read, to_json};

/// `shoal keyring`.
///
/// # Errors
/// The API refuses.
pub fn run(
    target: &Target,
    form: OutputForm,
    command: &KeyringCommand,
) -> Result<ExitCode, Failure> {
    let post = |path: &str, body: &Value| {
        let document = target.client()?.post(path, body)?;
        show(form, &document)
    };
    let key_id = |id: &String| to_json(&GossipKeyId { id: id.clone() });
    match command {
        KeyringCommand::Generate => generate(form).map(|()| ExitCode::SUCCESS),
        KeyringCommand::List => show(form, &target.client()?.get("/shoal/v1/keyring")?),
        KeyringCommand::Install => post(
            "/shoal/v1/keyring/install",
            &to_json(&NewGossipKey { key: read_key()? }),
        ),
        KeyringCommand::Use { id } => post("/shoal/v1/keyring/use", &key_id(id)),
        KeyringCommand::Remove { id } => post("/shoal/v1/keyring/remove", &key_id(id)),
    }
}

fn generate(form: OutputForm) -> Result<(), Failure> {
    let key = key_text::generate();
    match form {
        OutputForm::Json => {
            print_json(&json!({ "key": key_text::secret(&key), "id": key.id().to_string() }))
        }
        OutputForm::Table => print_text(&format!("{}\n", key_text::secret(&key))),
    }
}

/// Reads a key from standard input, because arguments are visible in the process list.
fn read_key() -> Result<String, Failure> {
    let wrong = |why: String| {
        Failure::new(
            Exit::Usage,
            format!("standard input does not contain a key: {why}"),
            "run `shoal keyring install < FILE` with the output of `shoal keyring generate`",
        )
    };
    let content = shoal_host::text::read(std::io::stdin(), KEY_FILE_BYTES);
    let content = content.map_err(|error| wrong(error.to_string()))?;
    let key = key_text::parse(&content).map_err(wrong)?;
    Ok(key_text::secret(&key))
}

/// Prints the members' responses. The exit code is 1 unless all members succeeded.
fn show(form: OutputForm, document: &Value) -> Result<ExitCode, Failure> {
    let columns: [ColumnOf<KeyUsage>; 3] = [
        ColumnOf::new("ID", |row| row.id.clone()),
        ColumnOf::new("MEMBERS", |row| row.members.to_string()),
        ColumnOf::new("PRIMARY OF", |row| row.primary.to_string()),
    ];
    let keyring: ClusterKeyring = read(document)?;
    print_rows(form, document, &keyring.keys, &columns)?;
    if keyring.complete {
        return Ok(ExitCode::SUCCESS);
    }
    let mut why = Vec::new();
    for row in &keyring.failed {
        why.push(format!("{}: {}", row.member.name, row.error));
    }
    for row in &keyring.silent {
        why.push(format!("{}: no response", row.name));
    }
    Err(Failure::new(
        Exit::Failed,
        format!(
            "{} of {} members did not apply the change: {}",
            why.len(),
            keyring.members,
            some_of(&why)
        ),
        "run the command again; the other members keep the change",
    ))
}
