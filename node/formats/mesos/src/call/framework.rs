//! Translates Mesos' `FrameworkInfo`, and decodes the fields that Shoal only stores.
//!
//! Validation errors are sent as an ERROR event, so they are plain strings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_api::call::FrameworkUpdate;
use shoal_api::constraint::{ConstraintGroup, RoleConstraints};
use shoal_api::limits::MINIMUMS_PER_FRAMEWORK;
use shoal_api::{Amounts, Capability, FrameworkId, FrameworkInfo, Principal, Role};

use super::{constraints, task};
use crate::operator::roles::{amount, role};
use crate::proto::v1;
use crate::proto::v1::framework_info::capability::Type;
use crate::proto::v1::scheduler as wire;
use crate::refusal::Refusal;

/// A framework's minimum offer sizes for a role.
type Minimum = (Role, Vec<Amounts>);

/// The framework that a subscription describes.
///
/// # Errors
/// The first validation error, with Mesos' message if it has one.
pub fn subscriber(
    subscribe: wire::call::Subscribe,
    principal: Option<&Principal>,
) -> Result<FrameworkUpdate, String> {
    let info = read(subscribe.framework_info.unwrap_or_default(), principal)?;
    let constraints = subscribe.offer_constraints.unwrap_or_default();
    with_options(info, &subscribe.suppressed_roles, constraints)
}

/// Parses the update of a subscribed framework.
///
/// # Errors
/// The first validation error, with Mesos' message if it has one.
pub fn updated(
    update: wire::call::UpdateFramework,
    principal: Option<&Principal>,
) -> Result<FrameworkUpdate, String> {
    let info = read(update.framework_info.unwrap_or_default(), principal);
    let info = info.map_err(|why| format!("Supplied FrameworkInfo is not valid: {why}"))?;
    let constraints = update.offer_constraints.unwrap_or_default();
    with_options(info, &update.suppressed_roles, constraints)
        .map_err(|why| format!("'UpdateFramework' call is not valid: {why}"))
}

fn read(
    mut info: v1::FrameworkInfo,
    principal: Option<&Principal>,
) -> Result<(FrameworkInfo, Vec<Minimum>), String> {
    if info.principal.is_none() {
        info.principal = principal.map(Principal::to_string);
    }
    let capabilities = capabilities(&info);
    let roles = roles(&info, capabilities.contains(&Capability::MultiRole))?;
    let id = id(&info)?;
    let minimums = minimums(&info.offer_filters, &roles)?;
    let failover_timeout = failover_timeout(info.failover_timeout())?;
    let principal = match info.principal.as_deref() {
        None | Some("") => None,
        Some(text) => Some(Principal::new(text).map_err(|error| error.to_string())?),
    };
    // The id is stored separately, so that the first and later subscriptions have equal bytes.
    info.id = None;
    let info = FrameworkInfo {
        id,
        name: Arc::from(info.name()),
        user: Arc::from(info.user()),
        principal,
        roles,
        suppressed: BTreeSet::new(),
        capabilities,
        failover_timeout,
        raw: Bytes::from(info.encode_to_vec()),
    };
    Ok((info, minimums))
}

fn with_options(
    (mut info, minimums): (FrameworkInfo, Vec<Minimum>),
    suppressed_roles: &[String],
    constraints: wire::OfferConstraints,
) -> Result<FrameworkUpdate, String> {
    info.suppressed = suppressed(suppressed_roles, &info.roles)?;
    let mut constraints = constraints::read(constraints, &info.roles)?;
    for (role, any_of) in minimums {
        let least = Some(any_of);
        match constraints.iter_mut().find(|own| own.role == role) {
            Some(own) => own.least = least,
            None => constraints.push(RoleConstraints {
                role,
                groups: vec![ConstraintGroup { all: Vec::new() }],
                least,
            }),
        }
    }
    Ok(FrameworkUpdate { info, constraints })
}

/// Preserves the immutable fields of a framework that resubscribes. Source: Mesos.
pub fn preserve(before: &FrameworkInfo, info: &mut FrameworkInfo) {
    let old = v1::FrameworkInfo::decode(&*before.raw).unwrap_or_default();
    let mut raw = v1::FrameworkInfo::decode(&*info.raw).unwrap_or_default();
    (raw.user, raw.checkpoint) = (old.user, old.checkpoint);
    info.user = Arc::clone(&before.user);
    let driver = driver_of(info);
    info.raw = Bytes::from(raw.encode_to_vec());
    if let Some(pid) = driver {
        set_driver(info, &pid);
    }
}

/// Shoal's addition to a stored `FrameworkInfo`. Other readers skip the field, and no client can set it, because what
/// a client sends is decoded and encoded again.
#[derive(Clone, PartialEq, Message)]
struct Extension {
    #[prost(string, optional, tag = "10000")]
    driver: Option<String>,
}

/// Records the pid of the v0 driver that subscribes, so that every master can recognize it.
pub fn set_driver(info: &mut FrameworkInfo, pid: &str) {
    let driver = Some(pid.to_owned());
    info.raw = Bytes::from([&*info.raw, &Extension { driver }.encode_to_vec()].concat());
}

/// The pid that [`set_driver`] recorded; `None` for a v1 framework.
pub fn driver_of(info: &FrameworkInfo) -> Option<String> {
    Extension::decode(&*info.raw).ok()?.driver
}

/// Checks that an update changes no immutable field of a framework.
///
/// # Errors
/// The first changed field, with Mesos' message.
pub fn check_update(before: &FrameworkInfo, after: &FrameworkInfo) -> Result<(), Refusal> {
    let checkpoint = |info: &FrameworkInfo| {
        let raw = v1::FrameworkInfo::decode(&*info.raw).unwrap_or_default();
        raw.checkpoint()
    };
    let (was, is) = (checkpoint(before), checkpoint(after));
    let unsupported = |field: &str, from: &str, to: &str| {
        let why = format!(
            "Updating 'FrameworkInfo.{field}' is unsupported; attempted to update from '{from}' to \
             '{to}'"
        );
        Err(why)
    };
    let checked = if before.principal != after.principal {
        Err("Changing framework's principal is not allowed.".to_owned())
    } else if before.user != after.user {
        unsupported("user", &before.user, &after.user)
    } else if was != is {
        unsupported("checkpoint", &was.to_string(), &is.to_string())
    } else {
        Ok(())
    };
    checked.map_err(|why| Refusal::Bad(format!("FrameworkInfo update is not valid: {why}")))
}

fn capabilities(info: &v1::FrameworkInfo) -> BTreeSet<Capability> {
    info.capabilities
        .iter()
        .filter_map(|capability| match capability.r#type() {
            Type::Unknown => None,
            Type::RevocableResources => Some(Capability::RevocableResources),
            Type::TaskKillingState => Some(Capability::TaskKillingState),
            Type::GpuResources => Some(Capability::GpuResources),
            Type::SharedResources => Some(Capability::SharedResources),
            Type::PartitionAware => Some(Capability::PartitionAware),
            Type::MultiRole => Some(Capability::MultiRole),
            Type::ReservationRefinement => Some(Capability::ReservationRefinement),
            Type::RegionAware => Some(Capability::RegionAware),
        })
        .collect()
}

fn roles(info: &v1::FrameworkInfo, multi_role: bool) -> Result<BTreeSet<Role>, String> {
    if !multi_role {
        if !info.roles.is_empty() {
            return Err(
                "'FrameworkInfo.roles' must not be set when the framework is not MULTI_ROLE \
                 capable"
                    .to_owned(),
            );
        }
        let own = role(info.role())
            .map_err(|why| format!("'FrameworkInfo.role' is not a valid role: {why}"))?;
        return Ok(BTreeSet::from([own]));
    }
    if info.role.is_some() {
        return Err(
            "'FrameworkInfo.role' must not be set when the framework is MULTI_ROLE capable"
                .to_owned(),
        );
    }
    let limit = shoal_api::limits::ROLES_PER_FRAMEWORK;
    if info.roles.len() > limit {
        return Err(format!("'FrameworkInfo.roles' has more than {limit} roles"));
    }
    let mut seen = BTreeSet::new();
    let names = info.roles.iter().map(String::as_str);
    let twice: BTreeSet<&str> = names.filter(|name| !seen.insert(*name)).collect();
    if !twice.is_empty() {
        return Err(format!(
            "'FrameworkInfo.roles' contains duplicate items: {}",
            set(&twice)
        ));
    }
    let read = |name: &String| {
        role(name).map_err(|why| format!("'FrameworkInfo.roles' contains invalid role: {why}"))
    };
    info.roles.iter().map(read).collect()
}

/// Formats a set as Mesos does.
fn set(items: &BTreeSet<&str>) -> String {
    let items: Vec<&str> = items.iter().copied().collect();
    format!("{{ {} }}", items.join(", "))
}

/// An empty id counts as absent.
fn id(info: &v1::FrameworkInfo) -> Result<Option<FrameworkId>, String> {
    match info.id.as_ref().map_or("", |id| id.value()) {
        "" => Ok(None),
        text => {
            task::id(text)?;
            FrameworkId::new(text)
                .map(Some)
                .map_err(|error| error.to_string())
        }
    }
}

/// A framework's minimum offer sizes. Those for roles that it lacks are validated and then ignored.
fn minimums(
    filters: &BTreeMap<String, v1::OfferFilters>,
    roles: &BTreeSet<Role>,
) -> Result<Vec<Minimum>, String> {
    let mut minimums = Vec::new();
    let mut count = 0;
    for (name, filters) in filters {
        let Some(least) = &filters.min_allocatable_resources else {
            continue;
        };
        let all = least.quantities.iter();
        count += all.clone().map(|one| one.quantities.len()).sum::<usize>();
        let any_of = all.map(amounts).collect::<Result<Vec<_>, _>>()?;
        let role = roles.iter().find(|role| role.as_str() == name);
        minimums.extend(role.map(|role| (role.clone(), any_of)));
    }
    if count > MINIMUMS_PER_FRAMEWORK {
        return Err(format!(
            "'FrameworkInfo.offer_filters' has {count} quantities, at most {MINIMUMS_PER_FRAMEWORK} \
             are supported"
        ));
    }
    Ok(minimums)
}

fn amounts(given: &v1::offer_filters::ResourceQuantities) -> Result<Amounts, String> {
    if given.quantities.is_empty() {
        return Err("Resource quantities must contain at least one quantity".to_owned());
    }
    let one = |(name, scalar): (&String, &v1::value::Scalar)| {
        let amount = amount(scalar.value());
        let amount =
            amount.map_err(|why| format!("Invalid resource quantity for '{name}': {why}"))?;
        Ok((Arc::from(name.as_str()), amount))
    };
    given.quantities.iter().map(one).collect()
}

/// Mesos' limit is 63 bits of nanoseconds. A negative timeout expires immediately.
fn failover_timeout(seconds: f64) -> Result<Duration, String> {
    let nanoseconds = seconds * 1e9;
    if nanoseconds.is_nan() || nanoseconds.abs() >= i64::MAX as f64 {
        return Err(format!(
            "The framework failover_timeout ({seconds}) is invalid"
        ));
    }
    Ok(Duration::from_nanos(nanoseconds.max(0.0) as u64))
}

fn suppressed(names: &[String], roles: &BTreeSet<Role>) -> Result<BTreeSet<Role>, String> {
    let (mut suppressed, mut others) = (BTreeSet::new(), BTreeSet::new());
    for name in names {
        match roles.iter().find(|role| role.as_str() == name.as_str()) {
            Some(role) => {
                suppressed.insert(role.clone());
            }
            None => {
                others.insert(name.as_str());
            }
        }
    }
    if !others.is_empty() {
        return Err(format!(
            "Suppressed roles {} are not contained in the set of roles",
            set(&others)
        ));
    }
    Ok(suppressed)
}

/// The fields of a framework that appear only in listings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// Its host. May be empty.
    pub hostname: String,
    /// The URL of its web UI. May be empty.
    pub webui_url: String,
    /// Whether it requested checkpointing, which every task gets anyway.
    pub checkpoint: bool,
    /// Its labels, in their original order.
    pub labels: Vec<(String, Option<String>)>,
}

/// Decodes [`FrameworkInfo::raw`], which is empty for a built-in framework.
pub fn details(info: &FrameworkInfo) -> Details {
    let raw = v1::FrameworkInfo::decode(&*info.raw).unwrap_or_default();
    let labels = raw.labels.unwrap_or_default().labels;
    Details {
        hostname: raw.hostname.unwrap_or_default(),
        webui_url: raw.webui_url.unwrap_or_default(),
        checkpoint: raw.checkpoint.unwrap_or_default(),
        labels: labels
            .into_iter()
            .map(|l| (l.key.unwrap_or_default(), l.value))
            .collect(),
    }
}
