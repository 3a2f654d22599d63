//! Parses weights and quotas in the v0 and v1 APIs. The error messages are Mesos'.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::{Amount, Amounts, Quota, Role, Weight};

use crate::codec::{Codec, DecodeError, check_list};
use crate::limits;
use crate::proto::v1::WeightInfo;
use crate::proto::v1::master::call::{UpdateQuota, UpdateWeights};
use crate::proto::v1::quota::{QuotaConfig, QuotaRequest};
use crate::proto::v1::value::{self, Scalar};

/// Parses a role name.
///
/// # Errors
/// Mesos' message for an invalid name.
pub fn role(name: &str) -> Result<Role, String> {
    Role::new(name).map_err(|error| {
        if name.starts_with('/') {
            return format!("Role '{name}' cannot start with a slash");
        }
        if name.ends_with('/') {
            return format!("Role '{name}' cannot end with a slash");
        }
        if name.contains("//") {
            return format!("Role '{name}' cannot contain two adjacent slashes");
        }
        if name.is_empty() {
            return "Role names cannot be the empty string".to_owned();
        }
        for component in name.split('/') {
            if matches!(component, "." | ".." | "*") {
                return format!("Role '{name}' cannot include '{component}' as a component");
            }
            if component.starts_with('-') {
                return format!(
                    "Role component '{component}' is invalid because it starts with a dash"
                );
            }
            if component
                .contains(|c: char| c.is_ascii_whitespace() || c == '\u{b}' || c == '\u{7f}')
            {
                return format!(
                    "Role component '{component}' is invalid because it contains backspace or \
                     whitespace"
                );
            }
        }
        error.to_string()
    })
}

/// Parses the weights of a v1 call.
///
/// # Errors
/// The message names the invalid entry and the reason.
pub fn weights(infos: &[WeightInfo]) -> Result<Vec<(Role, Weight)>, String> {
    const BAD: &str = "Failed to validate update weights request JSON";
    let one = |info: &WeightInfo| {
        let name = info.role().trim();
        let role = role(name).map_err(|why| format!("{BAD}: Invalid role '{name}': {why}"))?;
        let value = info.weight.unwrap_or_default();
        let weight = Weight::from_f64(value).ok_or_else(|| {
            let why = match value <= 0.0 {
                true => "Weights must be positive".to_owned(),
                false => format!("Weights must be from 0.000001 to {}", Weight::MOST),
            };
            format!("{BAD} for role '{name}': Invalid weight '{value}': {why}")
        })?;
        Ok((role, weight))
    };
    infos.iter().map(one).collect()
}

/// Parses the body of a PUT to `/weights`: a JSON list.
///
/// # Errors
/// The body is invalid.
pub fn weights_of_body(body: &[u8]) -> Result<Vec<(Role, Weight)>, String> {
    let quoted = quoted(body);
    let syntax =
        |error: &str| format!("Failed to parse update weights request JSON '{quoted}': {error}");
    check_list(body).map_err(|why| syntax(&why))?;
    let whole = [b"{\"weight_infos\":", body, b"}"].concat();
    let update: UpdateWeights = Codec::Json.decode(&whole).map_err(|error| match error {
        DecodeError::Fields { why, .. } => {
            format!("Failed to convert weights JSON array to protobuf '{quoted}': {why}")
        }
        other => syntax(&other.bare()),
    })?;
    weights(&update.weight_infos)
}

/// Parses the quotas of `UPDATE_QUOTA`.
///
/// # Errors
/// The message names the invalid entry and the reason.
pub fn quotas(update: &UpdateQuota) -> Result<Vec<(Role, Quota)>, String> {
    update.quota_configs.iter().map(quota).collect()
}

fn quota(config: &QuotaConfig) -> Result<(Role, Quota), String> {
    const BAD: &str = "Invalid QuotaConfig";
    let name = config.role();
    if name.contains('/') {
        return Err(format!(
            "Updating quota on nested role '{name}' is not supported yet"
        ));
    }
    let role = role(name).map_err(|why| format!("{BAD}: Invalid 'QuotaConfig.role': {why}"))?;
    for (kind, amounts) in [
        ("guarantees", &config.guarantees),
        ("limits", &config.limits),
    ] {
        if amounts.len() > limits::QUOTA_NAMES {
            let most = limits::QUOTA_NAMES;
            return Err(format!(
                "{BAD}: Invalid 'QuotaConfig.{kind}': more than {most} names of resources"
            ));
        }
        for (name, scalar) in amounts {
            not_too_large(name, scalar)
                .map_err(|why| format!("{BAD}: Invalid 'QuotaConfig.{kind}': {why}"))?;
        }
    }
    let guarantees = amounts("guarantee", &config.guarantees)?;
    let limits = amounts("limit", &config.limits)?;
    let over =
        |(name, least): (&Arc<str>, Amount)| limits.get(name).is_some_and(|most| least > most);
    if guarantees.iter().any(over) {
        return Err(format!(
            "{BAD}: 'QuotaConfig.guarantees' {guarantees} is not contained within the \
             'QuotaConfig.limits' {limits}"
        ));
    }
    Ok((role, Quota { guarantees, limits }))
}

/// Source: Mesos, one exabyte in megabytes, and a trillion of anything else.
fn not_too_large(name: &str, scalar: &Scalar) -> Result<(), String> {
    let (most, word) = match name {
        "mem" | "disk" => (1_u64 << 40, "1 exabyte"),
        _ => (1_000_000_000_000, "1 trillion"),
    };
    if scalar.value() > most as f64 {
        return Err(format!(
            "{{'{name}': {}}} is invalid: values greater than {word} ({most}) are not supported",
            scalar.value()
        ));
    }
    Ok(())
}

fn amounts(kind: &str, given: &BTreeMap<String, Scalar>) -> Result<Amounts, String> {
    let one = |(name, scalar): (&String, &Scalar)| {
        let value = scalar.value();
        let amount = amount(value).map_err(|why| {
            format!(
                "Invalid QuotaConfig: Invalid {kind} configuration {{'{name}': {value}}}: {why}"
            )
        })?;
        Ok((Arc::from(name.as_str()), amount))
    };
    given.iter().map(one).collect()
}

/// Converts a finite, non-negative number to an amount.
///
/// # Errors
/// Mesos' message for any other number.
pub(crate) fn amount(value: f64) -> Result<Amount, &'static str> {
    if value.is_infinite() {
        return Err("Infinite values not supported");
    }
    if value.is_nan() {
        return Err("NaN not supported");
    }
    if value.is_subnormal() {
        return Err("Subnormal values not supported");
    }
    if value < 0.0 {
        return Err("Negative values not supported");
    }
    Amount::from_f64(value).ok_or("values that large are not supported")
}

/// Parses `SET_QUOTA` into the role, the amounts that are both guarantee and limit, and the force
/// flag.
///
/// # Errors
/// The request is invalid.
pub fn quota_request(request: &QuotaRequest) -> Result<(Role, Amounts, bool), String> {
    let bad = |why: &str| format!("Failed to validate set quota request: {why}");
    let Some(name) = &request.role else {
        return Err(bad("QuotaInfo must specify a role"));
    };
    let role = role(name).map_err(|why| bad(&format!("QuotaInfo with invalid role: {why}")))?;
    if request.guarantee.is_empty() {
        return Err(bad("QuotaInfo with empty 'guarantee'"));
    }
    let mut amounts = Amounts::new();
    for resource in &request.guarantee {
        if !resource.reservations.is_empty() || resource.reservation.is_some() {
            return Err(bad("QuotaInfo must not contain any ReservationInfo"));
        }
        if resource.disk.is_some() {
            return Err(bad("QuotaInfo must not contain DiskInfo"));
        }
        if resource.revocable.is_some() {
            return Err(bad("QuotaInfo must not contain RevocableInfo"));
        }
        if resource.r#type() != value::Type::Scalar {
            return Err(bad("QuotaInfo must not include non-scalar resources"));
        }
        let name: Arc<str> = Arc::from(resource.name());
        if amounts.get(&name).is_some() {
            return Err(bad(&format!(
                "QuotaInfo contains duplicate resource name '{name}'"
            )));
        }
        let scalar = resource.scalar.unwrap_or_default();
        let checked = not_too_large(&name, &scalar)
            .and_then(|()| amount(scalar.value()).map_err(str::to_owned));
        let amount =
            checked.map_err(|why| bad(&format!("QuotaInfo with invalid resource: {why}")))?;
        amounts.set(&name, amount);
    }
    if role.as_str().contains('/') {
        return Err(format!(
            "Setting quota on nested role '{role}' is not supported yet"
        ));
    }
    Ok((role, amounts, request.force()))
}

/// Like [`quota_request`], for the body of a POST to `/quota`.
///
/// # Errors
/// The body is invalid.
pub fn quota_of_body(body: &[u8]) -> Result<(Role, Amounts, bool), String> {
    let quoted = quoted(body);
    let request: QuotaRequest = Codec::Json.decode(body).map_err(|error| match error {
        DecodeError::Fields { why, .. } => {
            format!("Failed to validate set quota request JSON '{quoted}': {why}")
        }
        other => format!(
            "Failed to parse set quota request JSON '{quoted}': {}",
            other.bare()
        ),
    })?;
    quota_request(&request)
}

/// The start of a body on one line, for quoting in a response.
pub(super) fn quoted(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(&body[..body.len().min(limits::QUOTED_BYTES)]);
    text.chars().filter(|c| !c.is_control()).collect()
}
