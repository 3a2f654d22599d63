//! `shoal frameworks`, `shoal offers` and `shoal teardown`.

pub mod flags;
pub mod resources;
pub mod roles;

use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_v1::frameworks::{
    FrameworkList, FrameworkSummary, OFFERS_PATH, OfferList, OfferSummary, PATH, RemovedFramework,
};
use shoal_v1::responses::Empty;

use crate::flags::{OffersFlags, TeardownFlags};
use crate::list::{confirm, filtered};
use crate::names::framework_label;
use crate::output::ask;
use crate::output::{ColumnOf, OutputForm, optional, print_rows, printable, sums};
use crate::response::{parse, read, to_json};

/// `shoal frameworks`.
///
/// # Errors
/// Any error of the API.
pub fn list(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let column = |heading, cell| ColumnOf::<FrameworkSummary> { heading, cell };
    let columns = [
        column("NAME", |row| framework_label(&row.id, &row.name)),
        column("STATUS", |row| row.status.clone()),
        column("ROLES", |row| row.roles.join(",")),
        column("TASKS", |row| row.tasks.to_string()),
        column("OFFERS", |row| row.offers.to_string()),
        column("ID", |row| row.id.clone()),
    ];
    let document = client.get(PATH)?;
    let list: FrameworkList = read(&document)?;
    print_rows(form, &document, &list.frameworks, &columns)
}

/// `shoal offers`.
///
/// # Errors
/// Any error of the API.
pub fn offers(client: &Client, form: OutputForm, flags: &OffersFlags) -> Result<(), Failure> {
    let column = |heading, cell| ColumnOf::<OfferSummary> { heading, cell };
    let columns = [
        column("FRAMEWORK", |row| {
            framework_label(&row.framework, &row.framework_name)
        }),
        column("AGENT", |row| optional(row.agent_name.as_ref())),
        column("ROLE", |row| row.role.clone()),
        column("RESOURCES", |row| sums(&row.resources)),
        column("AGE", |row| format!("{:.1} s", row.age_seconds)),
        column("ID", |row| row.id.clone()),
    ];
    let filters = [("framework", &flags.framework), ("agent", &flags.agent)];
    let document = client.get(&filtered(OFFERS_PATH, &filters))?;
    let list: OfferList = read(&document)?;
    print_rows(form, &document, &list.offers, &columns)
}

/// `shoal teardown`.
///
/// # Errors
/// The API refuses, or the user does not confirm.
pub fn teardown(client: &Client, form: OutputForm, flags: &TeardownFlags) -> Result<(), Failure> {
    if !flags.yes {
        confirmed(client, &flags.framework)?;
    }
    let path = format!("{PATH}/{}/teardown", encode(&flags.framework));
    let document = client.post(&path, &to_json(&Empty {}))?;
    let RemovedFramework { framework, tasks } = read(&document)?;
    let line = format!("removed {framework}, stopping {tasks} tasks\n");
    confirm(form, &document, &line)
}

/// Asks the user at the terminal.
fn confirmed(client: &Client, framework: &str) -> Result<(), Failure> {
    let follows = "its tasks are killed, and its id is refused permanently";
    ask::need_terminal(&format!("removing framework '{framework}'"), follows)?;
    let mut meant = parse::<FrameworkList>(client.get(PATH)?)?.frameworks;
    meant.retain(|row| row.id == framework || row.name == framework);
    let what = match meant.as_slice() {
        [one] => format!(
            "{} ({}) with {} tasks",
            printable(&framework_label(&one.id, &one.name)),
            one.id,
            one.tasks
        ),
        _ => printable(framework),
    };
    ask::ask(
        &format!("Remove framework {what}? If you confirm, {follows}. Type yes: "),
        "yes",
    )
}
