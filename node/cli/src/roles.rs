//! `shoal roles`, `shoal weights` and `shoal quota`.

use serde_json::{Map, Value, json};
use shoal_api::{Amount, Weight};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;

use crate::flags::{QuotaCommand, QuotaSetFlags, WeightsCommand};
use crate::list::confirm;
use crate::output::{Column, OutputForm, print_list, printable, text_at};

/// A column whose cell is the text at a pointer.
macro_rules! column {
    ($heading:literal, $pointer:literal) => {
        Column {
            heading: $heading,
            cell: |row| text_at(row, $pointer),
        }
    };
}

/// `shoal roles`.
///
/// # Errors
/// The request fails.
pub fn roles(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let columns = [
        column!("ROLE", "/role"),
        column!("WEIGHT", "/weight"),
        column!("ALLOCATED", "/allocated"),
        column!("OFFERED", "/offered"),
        column!("RESERVED", "/reserved"),
        column!("GUARANTEED", "/guarantees"),
        column!("LIMIT", "/limits"),
    ];
    print_list(form, &client.get("/shoal/v1/roles")?, "roles", &columns)
}

/// `shoal weights`, with and without a change.
///
/// # Errors
/// The request fails.
pub fn weights(
    client: &Client,
    form: OutputForm,
    command: Option<&WeightsCommand>,
) -> Result<(), Failure> {
    match command {
        None => {
            let columns = [column!("ROLE", "/role"), column!("WEIGHT", "/weight")];
            print_list(form, &client.get("/shoal/v1/roles")?, "roles", &columns)
        }
        Some(WeightsCommand::Set { role, weight }) => {
            if Weight::from_f64(*weight).is_none() {
                let error = format!("the weight must be from 0.000001 to 1000000, not {weight}");
                return Err(Failure::new(Exit::Usage, error, ""));
            }
            let path = format!("/shoal/v1/roles/{}/weight", encode(role));
            let document = client.post(&path, &json!({ "weight": weight }))?;
            let line = format!("role {} has weight {weight}\n", printable(role));
            confirm(form, &document, &line)
        }
    }
}

/// `shoal quota`, with and without a change.
///
/// # Errors
/// The request fails; [`Exit::Usage`] for an invalid amount.
pub fn quota(
    client: &Client,
    form: OutputForm,
    command: Option<&QuotaCommand>,
) -> Result<(), Failure> {
    match command {
        None => list_quotas(client, form),
        Some(QuotaCommand::Set(flags)) => set_quota(client, form, flags),
        Some(QuotaCommand::Remove { role }) => {
            let path = format!("/shoal/v1/roles/{}/quota", encode(role));
            let document = client.post(&path, &json!({}))?;
            let line = format!("role {} has no quota\n", printable(role));
            confirm(form, &document, &line)
        }
    }
}

fn list_quotas(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let mut document = client.get("/shoal/v1/roles")?;
    if let Some(rows) = document["roles"].as_array_mut() {
        rows.retain(|row| !row["limits"].is_null());
    }
    let columns = [
        column!("ROLE", "/role"),
        column!("GUARANTEED", "/guarantees"),
        column!("LIMIT", "/limits"),
        column!("CONSUMED", "/consumed"),
        column!("OFFERED", "/offered"),
    ];
    print_list(form, &document, "roles", &columns)
}

fn set_quota(client: &Client, form: OutputForm, flags: &QuotaSetFlags) -> Result<(), Failure> {
    let (guarantees, limits) = (amounts(&flags.guarantee)?, amounts(&flags.limit)?);
    if guarantees.is_empty() && limits.is_empty() {
        return Err(Failure::new(
            Exit::Usage,
            "a quota needs --guarantee, --limit or both",
            "`shoal quota remove ROLE` removes a quota",
        ));
    }
    let path = format!("/shoal/v1/roles/{}/quota", encode(&flags.role));
    let body = json!({ "guarantees": guarantees, "limits": limits, "force": flags.force });
    let document = client.post(&path, &body)?;
    let line = format!("set the quota of role {}\n", printable(&flags.role));
    confirm(form, &document, &line)
}

/// `cpus:2;mem:512`; unlike resources, zero is an amount.
fn amounts(text: &str) -> Result<Map<String, Value>, Failure> {
    let bad = |part: &str| {
        Failure::new(
            Exit::Usage,
            format!("'{part}' is not a valid resource amount"),
            "write amounts as cpus:2;mem:512",
        )
    };
    let mut amounts = Map::new();
    for part in text
        .split(';')
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let (name, value) = part.split_once(':').ok_or_else(|| bad(part))?;
        let value: f64 = value.trim().parse().map_err(|_| bad(part))?;
        if value < 0.0 || Amount::from_f64(value).is_none() {
            return Err(bad(part));
        }
        amounts.insert(name.trim().to_owned(), json!(value));
    }
    Ok(amounts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_and_zero_is_one() {
        let read = amounts("cpus:2; mem:0;").unwrap();
        assert_eq!(json!(read), json!({"cpus": 2.0, "mem": 0.0}));
        assert!(amounts("").unwrap().is_empty());
        for bad in ["cpus", "cpus:x", "cpus:-1", "cpus:1e30"] {
            assert!(amounts(bad).is_err(), "{bad}");
        }
    }
}
