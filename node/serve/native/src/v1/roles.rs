//! Roles: their weights and quotas, and what they have.

use std::collections::BTreeMap;

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use shoal_api::{Amount, Amounts, Quota, Role, Weight};
use shoal_auth::authorize::{List, Object};
use shoal_http::reply::{self, Reply};
use shoal_master::Request;
use shoal_mesos::listing::{Sum, role_entries};
use shoal_offers::QuotaChange;
use shoal_serve_core::moment::Moment;

use super::{Call, Outcome, done, listing};

/// The body of a change of a weight.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WeightBody {
    weight: f64,
}

/// The body of a change of a quota.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QuotaBody {
    #[serde(default)]
    guarantees: BTreeMap<String, f64>,
    #[serde(default)]
    limits: BTreeMap<String, f64>,
    #[serde(default)]
    force: bool,
}

impl Call<'_> {
    pub(super) async fn roles(&self) -> Outcome {
        let view = self.view().await?;
        let sight = self.sight();
        let moment = Moment::of_roles(&view.state, &sight);
        let entries = role_entries(&moment);
        let rows: Vec<Value> = entries
            .iter()
            .map(|(role, entry)| {
                let frameworks = entry.frameworks.iter().map(|id| id.as_str());
                json!({
                    "role": role.as_str(),
                    "weight": entry.weight.as_f64(),
                    "guarantees": entry.quota.map(|quota| quota.guarantees.to_string()),
                    "limits": entry.quota.map(|quota| quota.limits.to_string()),
                    "consumed": scalars(&entry.consumed),
                    "reserved": scalars(&entry.reserved),
                    "allocated": scalars(&entry.allocated),
                    "offered": scalars(&entry.offered),
                    "frameworks": frameworks.collect::<Vec<&str>>(),
                })
            })
            .collect();
        Ok(listing(&view, &json!({ "roles": rows })))
    }

    pub(super) async fn set_weight(&self, role: &str) -> Outcome {
        let role = role_named(role)?;
        self.may(List::UpdateWeights, Object::Named(role.as_str()))?;
        let body: WeightBody = self.json()?;
        let weight = Weight::from_f64(body.weight).ok_or_else(|| {
            bad(format!(
                "the weight must be from 0.000001 to {}, not {}",
                Weight::MOST,
                body.weight
            ))
        })?;
        let request = Request::UpdateWeights(vec![(role, weight)]);
        done(&self.master.ask(request).await)
    }

    pub(super) async fn set_quota(&self, role: &str) -> Outcome {
        let role = role_named(role)?;
        self.may(List::UpdateQuotas, Object::Named(role.as_str()))?;
        if role.top() != role {
            let top = role.top();
            return Err(bad(format!(
                "role {role} is nested under {top}, and only top-level roles can have a quota"
            )));
        }
        let body: QuotaBody = self.json()?;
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
        done(&self.master.ask(request).await)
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

/// As resources are written, on whatever terms.
fn scalars(sum: &Sum) -> String {
    let named = sum.named();
    let amounts = named.iter().filter_map(|(name, value)| match value {
        shoal_api::Value::Scalar(amount) => Some((name.clone(), *amount)),
        shoal_api::Value::Ranges(_) | shoal_api::Value::Set(_) => None,
    });
    amounts.collect::<Amounts>().to_string()
}
