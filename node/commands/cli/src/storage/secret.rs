//! `shoal secret`: sets, reads, lists and deletes cluster secrets.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read, Write as _};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shoal_client::client::Client;
use shoal_client::limits::SECRET_VALUE_BYTES;
use shoal_client::secrets::{
    Listing, NewValue, PATH, Revealed, SecretName, SecretValue, Stored, Summary,
};
use shoal_host::failure::{Exit, Failure};
use shoal_v1::responses::Empty;

use crate::list::{confirm, filtered};
use crate::output::terminal::Raw;
use crate::output::{ColumnOf, OutputForm, calendar, print_json, print_rows, report_received};
use crate::review::{Accept, Previewed, ReviewFlags};

/// `shoal secret`.
#[derive(Clone, Debug, Subcommand)]
pub enum SecretCommand {
    /// Store a new version of a secret, from standard input or a file. On a terminal, prompt for it.
    Set {
        /// A path such as /shop/db.
        name: SecretName,
        /// Read the value from this file.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// The harms that do not refuse the restart of its users.
        #[command(flatten)]
        accept: Accept,
    },
    /// Print the value of a secret exactly as it was stored.
    #[command(disable_version_flag = true)]
    Get {
        /// A path such as /shop/db.
        name: SecretName,
        /// An earlier version; the latest by default.
        #[arg(long, value_name = "N")]
        version: Option<u64>,
    },
    /// List secrets without their values.
    List {
        /// Only the secrets at or below this path.
        prefix: Option<String>,
    },
    /// Delete a secret with all its versions.
    Delete {
        /// A path such as /shop/db.
        name: SecretName,
        /// Delete it even if a service, job or task refers to it.
        #[arg(long)]
        force: bool,
        /// What to do about its consequences.
        #[command(flatten)]
        review: ReviewFlags,
    },
}

const COLUMNS: [ColumnOf<Summary>; 4] = [
    ColumnOf::new("NAME", |row| row.name.to_string()),
    ColumnOf::new("VERSION", |row| row.version.to_string()),
    ColumnOf::new("OLDEST", |row| row.oldest_version.to_string()),
    ColumnOf::new("UPDATED", |row| {
        calendar(Some(row.updated as f64)).replace(".000Z", "Z")
    }),
];

/// Runs `shoal secret`.
///
/// # Errors
/// The value cannot be read or written, or the API refuses.
pub fn run(
    client: &Client,
    form: OutputForm,
    command: Option<&SecretCommand>,
) -> Result<(), Failure> {
    let list = SecretCommand::List { prefix: None };
    match command.unwrap_or(&list) {
        SecretCommand::Set { name, file, accept } => {
            set(&accept.confirm(client), form, name, file.as_deref())
        }
        SecretCommand::Get { name, version } => {
            let version = version.map(|version| version.to_string());
            let document = client.get(&filtered(&name.route(), &[("version", &version)]))?;
            match form {
                OutputForm::Json => print_json(&document),
                OutputForm::Table => print_value(&parse::<Revealed>(&document)?.value),
            }
        }
        SecretCommand::List { prefix } => {
            let document = client.get(&filtered(PATH, &[("prefix", prefix)]))?;
            let Listing { secrets, .. } = parse(&document)?;
            print_rows(form, &document, &secrets, &COLUMNS)
        }
        SecretCommand::Delete {
            name,
            force,
            review,
        } => {
            let client = &review.accept.confirm(client);
            let path = format!("{}/delete?force={force}", name.route());
            let with_flag = |failure: Failure| Failure {
                hint: failure.hint.replace("?force=true", "--force"),
                ..failure
            };
            let previewed = review
                .preview(client, form, &path, &Empty {})
                .map_err(with_flag)?;
            if previewed == Previewed::Done {
                return Ok(());
            }
            let deleted = client.send("POST", &path, None).map_err(with_flag)?;
            confirm(form, &deleted, &format!("deleted secret {name}\n"))?;
            if previewed == Previewed::Unsupported {
                report_received(&parse::<Stored>(&deleted)?.warnings, &[]);
            }
            Ok(())
        }
    }
}

fn set(
    client: &Client,
    form: OutputForm,
    name: &SecretName,
    file: Option<&Path>,
) -> Result<(), Failure> {
    let read = match file.filter(|path| *path != Path::new("-")) {
        Some(path) => File::open(path)
            .and_then(read_all)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
        None if io::stdin().is_terminal() => prompt(&format!("Value of {name}")),
        None => read_all(io::stdin().lock()),
    };
    let value = read.map_err(|error| {
        let why = format!("cannot read the value of secret {name}: {error}");
        Failure::new(Exit::Usage, why, "")
    })?;
    let body = serde_json::to_value(NewValue { value }).expect("the document is plain data");
    let document = client.post(&format!("{}/set", name.route()), &body)?;
    let Stored {
        summary,
        warnings,
        findings,
    } = parse(&document)?;
    let version = summary.version;
    let line = format!("stored version {version} of secret {name}\n");
    confirm(form, &document, &line)?;
    report_received(&warnings, &findings);
    Ok(())
}

/// Stops after one byte more than the limit, so that the API rejects an endless input.
fn read_all(source: impl Read) -> io::Result<SecretValue> {
    let mut bytes = Vec::with_capacity(SECRET_VALUE_BYTES + 1);
    let mut limited = source.take(SECRET_VALUE_BYTES as u64 + 1);
    limited.read_to_end(&mut bytes)?;
    Ok(SecretValue::new(bytes))
}

/// Reads one line without echo. Raw mode avoids the terminal's limit on the length of a line.
pub(crate) fn prompt(question: &str) -> io::Result<SecretValue> {
    let raw = Raw::set().ok_or_else(|| io::Error::other("cannot turn off the terminal's echo"))?;
    write!(io::stderr(), "{question}: ")?;
    let line = read_line(io::stdin().lock());
    drop(raw);
    writeln!(io::stderr())?;
    line
}

fn read_line(mut terminal: impl Read) -> io::Result<SecretValue> {
    const CTRL_C: u8 = 3;
    const CTRL_D: u8 = 4;
    const BACKSPACE: u8 = 8;
    const CTRL_U: u8 = 21;
    const DELETE: u8 = 127;
    let cancelled = || io::Error::other("the prompt was cancelled");
    let (mut line, mut buffer) = (Vec::new(), [0; 4096]);
    loop {
        let count = terminal.read(&mut buffer)?;
        if count == 0 {
            return Err(cancelled());
        }
        for (at, key) in buffer[..count].iter().enumerate() {
            match *key {
                CTRL_C => return Err(cancelled()),
                b'\r' | b'\n' if !buffer[at..count].trim_ascii().is_empty() => {
                    let why = "the prompt takes one line; use --file or a pipe for several";
                    return Err(io::Error::other(why));
                }
                b'\r' | b'\n' | CTRL_D => return Ok(SecretValue::new(line)),
                CTRL_U => line.clear(),
                // Removes a whole UTF-8 character.
                BACKSPACE | DELETE => while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
                byte => line.push(byte),
            }
        }
    }
}

/// On a terminal, a missing final newline is added.
fn print_value(value: &SecretValue) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let needs_newline = out.is_terminal() && !value.expose().ends_with(b"\n");
    let end: &[u8] = if needs_newline { b"\n" } else { b"" };
    let written = (out.write_all(value.expose()))
        .and_then(|()| out.write_all(end))
        .and_then(|()| out.flush());
    match written {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            let why = format!("cannot write to standard output: {error}");
            Err(Failure::new(Exit::Failed, why, ""))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The parser's message is dropped, because it may quote a value.
fn parse<T: DeserializeOwned>(document: &Value) -> Result<T, Failure> {
    T::deserialize(document)
        .map_err(|_| Failure::new(Exit::Failed, "cannot parse the API's answer", ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prompt_edits_one_line_and_rejects_a_pasted_second_one() {
        let read = |keys: &str| read_line(keys.as_bytes()).ok().map(|v| v.expose().to_vec());
        assert_eq!(read("x\u{15}paü\u{7f}ss \r\n"), Some(b"pass ".to_vec()));
        for keys in ["one\rtwo\r", "pass\u{3}", "hung up"] {
            assert_eq!(read(keys), None, "{keys:?}");
        }
    }

    #[test]
    fn an_endless_input_ends_above_the_limit() {
        let value = read_all(io::repeat(0)).unwrap();
        assert_eq!(value.expose().len(), SECRET_VALUE_BYTES + 1);
    }
}
