//! The named volumes, and those of stopped services, in `shoal volumes`.

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::named_volumes::{KeptVolume, NamedVolume, NamedVolumeList, PATH};
use shoal_v1::responses::Empty;

use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional};
use crate::response::{read, to_json};
use crate::review::ReviewFlags;

pub(crate) const COLUMNS: [ColumnOf<NamedVolume>; 4] = [
    ColumnOf::new("NAME", |row| row.name.clone()),
    ColumnOf::new("AGENT", |row| row.agent.clone()),
    ColumnOf::new("STATUS", |row| row.agent_status.clone()),
    ColumnOf::new("USED BY", |row| {
        optional((!row.used_by.is_empty()).then(|| row.used_by.join(",")))
    }),
];

pub(crate) const KEPT_COLUMNS: [ColumnOf<KeptVolume>; 5] = [
    ColumnOf::new("STOPPED SERVICE", |row| row.service.clone()),
    ColumnOf::new("INDEX", |row| optional(row.index)),
    ColumnOf::new("PATH", |row| row.path.clone()),
    ColumnOf::new("AGENT", |row| row.agent.clone()),
    ColumnOf::new("STATUS", |row| row.agent_status.clone()),
];

pub(crate) fn list(client: &Client) -> Result<Vec<NamedVolume>, Failure> {
    fetch(client).map(|it| it.named_volumes)
}

pub(crate) fn fetch(client: &Client) -> Result<NamedVolumeList, Failure> {
    match client.get(PATH) {
        // A master of release 0.2 lacks the route.
        Err(failure) if failure.exit == Exit::NotFound => Ok(NamedVolumeList::default()),
        answer => read(&answer?),
    }
}

pub(crate) fn remove(
    client: &Client,
    form: OutputForm,
    name: &str,
    review: &ReviewFlags,
) -> Result<(), Failure> {
    let client = &review.accept.confirm(client);
    let path = format!("{PATH}/{}/remove", encode(name));
    if review.ends(client, form, &path, &Empty {})? {
        return Ok(());
    }
    let document = client.send("POST", &path, None)?;
    report_removal(form, &read(&document)?)
}

/// Prints what happens to the data of a removed volume.
pub(crate) fn report_removal(form: OutputForm, volume: &NamedVolume) -> Result<(), Failure> {
    let NamedVolume {
        name,
        agent,
        agent_status,
        ..
    } = volume;
    let fate = match agent_status.as_str() {
        "gone" => "its agent is gone, so its users start with a new volume".to_owned(),
        "connected" => format!("its data moves to the trash on {agent}"),
        _ => format!("its data moves to the trash when {agent} returns"),
    };
    confirm(
        form,
        &to_json(volume),
        &format!("removed volume {name}; {fate}\n"),
    )
}
