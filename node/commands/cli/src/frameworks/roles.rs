//! `shoal roles`, `shoal weights` and `shoal quota`.

use std::collections::BTreeMap;

use serde_json::Value;
use shoal_api::{Amount, Weight};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::roles::{NewQuota, NewWeight, RoleInfo, RoleList};

use crate::flags::{QuotaCommand, QuotaSetFlags, WeightsCommand};
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional, print_rows, printable};
use crate::response::{read, to_json};

const ROLE: ColumnOf<RoleInfo> = ColumnOf::new("ROLE", |row| row.role.clone());
const WEIGHT: ColumnOf<RoleInfo> = ColumnOf::new("WEIGHT", |row| format!("{:?}", row.weight));
const ALLOCATED: ColumnOf<RoleInfo> = ColumnOf::new("ALLOCATED", |row| row.allocated.clone());
const OFFERED: ColumnOf<RoleInfo> = ColumnOf::new("OFFERED", |row| row.offered.clone());
const RESERVED: ColumnOf<RoleInfo> = ColumnOf::new("RESERVED", |row| row.reserved.clone());
const CONSUMED: ColumnOf<RoleInfo> = ColumnOf::new("CONSUMED", |row| row.consumed.clone());
const GUARANTEED: ColumnOf<RoleInfo> =
    ColumnOf::new("GUARANTEED", |row| optional(row.guarantees.as_ref()));
const LIMIT: ColumnOf<RoleInfo> = ColumnOf::new("LIMIT", |row| optional(row.limits.as_ref()));

/// `shoal roles`.
///
/// # Errors
/// The request fails.
pub fn roles(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let columns = [
        ROLE, WEIGHT, ALLOCATED, OFFERED, RESERVED, GUARANTEED, LIMIT,
    ];
    print(form, &client.get("/shoal/v1/roles")?, &columns)
}

fn print(
    form: OutputForm,
    document: &Value,
    columns: &[ColumnOf<RoleInfo>],
) -> Result<(), Failure> {
    print_rows(form, document, &read::<RoleList>(document)?.roles, columns)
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
        None => print(form, &client.get("/shoal/v1/roles")?, &[ROLE, WEIGHT]),
        Some(WeightsCommand::Set { role, weight }) => {
            if Weight::from_f64(*weight).is_none() {
                let error = format!("the weight must be from 0.000001 to 1000000, not {weight}");
                return Err(Failure::new(Exit::Usage, error, ""));
            }
            let path = format!("/shoal/v1/roles/{}/weight", encode(role));
            let document = client.post(&path, &to_json(&NewWeight { weight: *weight }))?;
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
            let document = client.post(&path, &to_json(&NewQuota::default()))?;
            let line = format!("role {} has no quota\n", printable(role));
            confirm(form, &document, &line)
        }
    }
}

fn list_quotas(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let mut list: RoleList = read(&client.get("/shoal/v1/roles")?)?;
    list.roles.retain(|row| row.limits.is_some());
    list.total = list.roles.len();
    let columns = [ROLE, GUARANTEED, LIMIT, CONSUMED, OFFERED];
    print_rows(form, &to_json(&list), &list.roles, &columns)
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
    let body = to_json(&NewQuota {
        guarantees,
        limits,
        force: flags.force,
    });
    let document = client.post(&path, &body)?;
    let line = format!("set the quota of role {}\n", printable(&flags.role));
    confirm(form, &document, &line)
}

/// `cpus:2;mem:512`; unlike resources, zero is an amount.
fn amounts(text: &str) -> Result<BTreeMap<String, f64>, Failure> {
    let bad = |part: &str| {
        Failure::new(
            Exit::Usage,
            format!("'{part}' is not a valid resource amount"),
            "write amounts as cpus:2;mem:512",
        )
    };
    let mut amounts = BTreeMap::new();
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
        amounts.insert(name.trim().to_owned(), value);
    }
    Ok(amounts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_and_zero_is_one() {
        let read = amounts("cpus:2; mem:0;").unwrap();
        assert_eq!(
            read,
            [("cpus".to_owned(), 2.0), ("mem".to_owned(), 0.0)].into()
        );
        assert!(amounts("").unwrap().is_empty());
        for bad in ["cpus", "cpus:x", "cpus:-1", "cpus:1e30"] {
            assert!(amounts(bad).is_err(), "{bad}");
        }
    }
}
