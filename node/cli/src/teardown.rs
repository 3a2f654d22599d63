//! `shoal teardown`: the end of a framework, which is asked about first.

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;

use crate::ask;
use crate::flags::TeardownFlags;
use crate::list::confirm;
use crate::output::{OutputForm, printable, text_at};

/// `shoal teardown`.
///
/// # Errors
/// What the API says; that it is not confirmed.
pub fn teardown(client: &Client, form: OutputForm, flags: &TeardownFlags) -> Result<(), Failure> {
    if !flags.yes {
        confirmed(client, &flags.framework)?;
    }
    let path = format!("/shoal/v1/frameworks/{}/teardown", encode(&flags.framework));
    let document = client.post(&path, &json!({}))?;
    let (framework, tasks) = (
        text_at(&document, "/framework"),
        text_at(&document, "/tasks"),
    );
    confirm(
        form,
        &document,
        &format!("removed {framework}, stopping {tasks} tasks\n"),
    )
}

/// Asks whoever sits at the terminal.
fn confirmed(client: &Client, framework: &str) -> Result<(), Failure> {
    let follows = "its tasks are killed, and its id is refused permanently";
    ask::need_terminal(&format!("removing framework '{framework}'"), follows)?;
    let document = client.get("/shoal/v1/frameworks")?;
    let rows = document["frameworks"].as_array();
    let meant: Vec<&Value> = rows
        .into_iter()
        .flatten()
        .filter(|row| row["id"] == framework || row["name"] == framework)
        .collect();
    let what = match meant.as_slice() {
        [one] => format!(
            "{} ({}) with {} tasks",
            printable(&text_at(one, "/name")),
            text_at(one, "/id"),
            text_at(one, "/tasks")
        ),
        _ => printable(framework),
    };
    ask::ask(
        &format!("Remove framework {what}? If you confirm, {follows}. Type yes: "),
        "yes",
    )
}
