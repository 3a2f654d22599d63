//! Lists roles with their allocations, and sets their weights and quotas.

use std::collections::BTreeMap;

use http::StatusCode;
use shoal_api::{Amount, Amounts, Quota, Role, Weight};
use shoal_auth::authorize::{List, Object};
use shoal_http::reply::{self, Reply};
use shoal_master::{Request, View};
use shoal_mesos::listing::{RoleEntry, Sum, role_entries};
use shoal_offers::QuotaChange;
use shoal_serve_core::moment::Moment;
use shoal_v1::roles::{NewQuota, NewWeight, RoleInfo, RoleList, RoleResource};

use super::paging::Paging;
use super::{Call, Outcome, done};

pub(super) async fn roles(call: &Call<'_>) -> Outcome {
    let (paging, sight) = (Paging::of(call.query)?, call.sight());
    let write = move |view: &View| {
        let moment = Moment::of_roles(&view.state, &sight);
        let entries = role_entries(&moment);
        let matching = entries
            .iter()
            .filter(|(role, _)| paging.matches(&[role.as_str()]));
        let (page, total) = paging.page(matching);
        let roles = page.into_iter().map(|(role, entry)| describe(role, entry));
        RoleList {
            roles: roles.collect(),
            total,
        }
    };
    call.written(call.view().await?, write).await
}

pub(super) async fn set_weight(call: &Call<'_>, role: &str) -> Outcome {
    let role = role_named(role)?;
    call.may(List::UpdateWeights, Object::Named(role.as_str()))?;
    let body: NewWeight = call.json()?;
    let weight = Weight::from_f64(body.weight).ok_or_else(|| {
        bad(format!(
            "the weight must be from 0.000001 to {}, not {}",
            Weight::MOST,
            body.weight
        ))
    })?;
    let request = Request::UpdateWeights(vec![(role, weight)]);
    done(&call.master.ask(request).await)
}

pub(super) async fn set_quota(call: &Call<'_>, role: &str) -> Outcome {
    let role = role_named(role)?;
    call.may(List::UpdateQuotas, Object::Named(role.as_str()))?;
    if role.top() != role {
        let top = role.top();
        return Err(bad(format!(
            "role {role} is nested under {top}, and only top-level roles can have a quota"
        )));
    }
    let body: NewQuota = call.json()?;
    let quota = Quota {
        guarantees: amounts(&body.guarantees)?,
        limits: amounts(&body.limits)?,
    };
    let over = |(name, least)| quota.limits.get(name).is_some_and(|most| least > most);
    if let Some((name, least)) = quota
        .guarantees
        .iter()
        .find(|(name, least)| over((*name, *least)))
    {
        return Err(bad(format!(
            "the guarantee of {least} {name} exceeds the limit"
        )));
    }
    let request = Request::ChangeQuotas(QuotaChange::Update {
        quotas: vec![(role, quota)],
        force: body.force,
    });
    done(&call.master.ask(request).await)
}

fn describe(role: &Role, entry: &RoleEntry<'_>) -> RoleInfo {
    let mut resources = BTreeMap::new();
    // Adds the amounts to `resources`, and returns them as a string.
    let mut add = |amounts: &Amounts, set: fn(&mut RoleResource, f64)| {
        for (name, amount) in amounts.iter() {
            set(
                resources.entry(name.to_string()).or_default(),
                amount.as_f64(),
            );
        }
        amounts.to_string()
    };
    let quota = entry.quota;
    RoleInfo {
        role: role.as_str().to_owned(),
        weight: entry.weight.as_f64(),
        guarantees: quota.map(|quota| add(&quota.guarantees, |row, n| row.guarantee = Some(n))),
        limits: quota.map(|quota| add(&quota.limits, |row, n| row.limit = Some(n))),
        consumed: add(&scalars(&entry.consumed), |row, n| row.consumed = n),
        reserved: add(&scalars(&entry.reserved), |row, n| row.reserved = n),
        allocated: add(&scalars(&entry.allocated), |row, n| row.allocated = n),
        offered: add(&scalars(&entry.offered), |row, n| row.offered = n),
        frameworks: entry.frameworks.iter().map(ToString::to_string).collect(),
        resources,
    }
}

fn bad(why: String) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, why, "", ""))
}

fn role_named(text: &str) -> Result<Role, Box<Reply>> {
    shoal_mesos::operator::roles::role(text).map_err(bad)
}

fn amounts(given: &BTreeMap<String, f64>) -> Result<Amounts, Box<Reply>> {
    let most = shoal_mesos::limits::QUOTA_NAMES;
    if given.len() > most {
        return Err(bad(format!("a quota can have at most {most} resources")));
    }
    let mut amounts = Amounts::new();
    for (name, value) in given {
        let amount = Amount::from_f64(*value).filter(|amount| *value >= 0.0 && amount.0 <= MOST);
        let amount = amount.ok_or_else(|| {
            bad(format!(
                "{value} {name} is not a valid amount: it must be from 0 to a trillion"
            ))
        })?;
        amounts.set(&name.as_str().into(), amount);
    }
    Ok(amounts)
}

/// A trillion, in thousandths. Source: Mesos.
const MOST: i64 = 1_000_000_000_000_000;

/// The scalar resources by name, whatever their reservations.
fn scalars(sum: &Sum) -> Amounts {
    let named = sum.named();
    let amounts = named.iter().filter_map(|(name, value)| match value {
        shoal_api::Value::Scalar(amount) => Some((name.clone(), *amount)),
        shoal_api::Value::Ranges(_) | shoal_api::Value::Set(_) => None,
    });
    amounts.collect()
}

#[cfg(test)]
mod tests {
    use shoal_api::Resources;

    use super::*;

    #[test]
    fn a_role_has_its_amounts_as_strings_and_as_numbers() {
        let quota = Quota {
            guarantees: Amounts::new(),
            limits: amounts(&[("cpus".to_owned(), 4.0), ("gpus".to_owned(), 0.0)].into()).unwrap(),
        };
        let mut entry = RoleEntry {
            quota: Some(&quota),
            ..RoleEntry::default()
        };
        entry
            .allocated
            .add(&Resources::parse("cpus:1.5; ports:[1-2]").unwrap());
        let role = describe(&Role::any(), &entry);
        assert_eq!(role.allocated, "cpus:1.5");
        let resource = |limit, allocated| RoleResource {
            limit: Some(limit),
            allocated,
            ..RoleResource::default()
        };
        let expected = [
            ("cpus".to_owned(), resource(4.0, 1.5)),
            ("gpus".to_owned(), resource(0.0, 0.0)),
        ];
        assert_eq!(role.resources, expected.into());
    }
}
