//! How offer operations convert resources, and how the results carry over when an agent reregisters.

use shoal_api::operation::Change;
use shoal_api::resource::ResourceError;
use shoal_api::{Amount, Resource, Resources, Terms, Value};

use crate::compat::level2;

/// The resources that an operation consumes and produces, like Mesos's `ResourceConversion`.
pub(crate) struct Conversion {
    pub(crate) consumed: Resources,
    pub(crate) converted: Resources,
}

impl Conversion {
    /// The volumes in `change` must be resolved. New volumes get `number`.
    pub(crate) fn of(change: &Change, number: u64) -> Result<Conversion, ResourceError> {
        let on = |resources: &Resources, change: fn(&Terms) -> Terms| {
            resources.on_terms(|r| terms(r).map(change).unwrap_or_default())
        };
        let (consumed, converted) = match change {
            Change::Reserve(all) => (on(all, Terms::without_top)?, all.clone()),
            Change::Unreserve(all) => (all.clone(), on(all, Terms::without_top)?),
            Change::Exchange { source, target } => (source.clone(), target.clone()),
            Change::Create(all) => {
                let consumed = on(all, Terms::without_volume)?;
                let numbered = all.on_terms(|r| {
                    let mut terms = terms(r).cloned().unwrap_or_default();
                    let disk = terms.disk.as_mut();
                    if let Some(volume) = disk.and_then(|disk| disk.volume.as_mut()) {
                        volume.created = number;
                    }
                    terms
                });
                (consumed, numbered?)
            }
            Change::Destroy(all) => (all.clone(), on(all, Terms::without_volume)?),
            Change::Grow { volume, addition } => {
                let mut consumed = volume.clone();
                consumed.add(addition)?;
                (consumed, resized(volume, addition.scalar("disk").0)?)
            }
            Change::Shrink { volume, subtract } => {
                let mut converted = resized(volume, -subtract.0)?;
                let freed = resized(volume, subtract.0 - volume.scalar("disk").0)?;
                converted.add(&on(&freed, Terms::without_volume)?)?;
                (volume.clone(), converted)
            }
        };
        Ok(Conversion {
            consumed,
            converted,
        })
    }

    /// Replaces the consumed resources with the converted ones.
    pub(crate) fn convert(&self, resources: &mut Resources) -> Result<(), ResourceError> {
        resources.remove(&self.consumed)?;
        resources.add(&self.converted)
    }
}

/// The volume with `by` added to its size.
fn resized(volume: &Resources, by: i64) -> Result<Resources, ResourceError> {
    Resources::from_list(volume.iter().map(|r| {
        let amount = match r.value {
            Value::Scalar(amount) => amount.0.saturating_add(by),
            Value::Ranges(_) | Value::Set(_) => -1,
        };
        Resource {
            value: Value::Scalar(Amount(amount)),
            ..r.clone()
        }
    }))
}

/// Replaces the volumes that a client named with the matching ones in `have`.
pub(crate) fn resolved(change: &Change, have: &Resources) -> Change {
    match change {
        Change::Reserve(_) | Change::Unreserve(_) | Change::Create(_) | Change::Exchange { .. } => {
            change.clone()
        }
        Change::Destroy(volumes) => Change::Destroy(volumes.resolved(have)),
        Change::Grow { volume, addition } => Change::Grow {
            volume: volume.resolved(have),
            addition: addition.clone(),
        },
        Change::Shrink { volume, subtract } => Change::Shrink {
            volume: volume.resolved(have),
            subtract: *subtract,
        },
    }
}

fn terms(resource: &Resource) -> Option<&Terms> {
    resource.terms.as_deref()
}

/// Reapplies the dynamic reservations and volumes in `before` to an agent's configured resources. Those that only its
/// tasks hold, as after a restore, are included.
///
/// # Errors
/// They exceed the configured resources.
pub(crate) fn carried_over(
    configured: &Resources,
    before: &Resources,
    held: &Resources,
) -> Result<Resources, ResourceError> {
    if before.is_plain() && held.is_plain() {
        return Ok(configured.clone());
    }
    let changed = dynamic_resources(before, held)?;
    let mut all = configured.clone();
    all.remove(&changed.as_configured())?;
    all.add(&changed)?;
    Ok(all)
}

/// What an agent had `before`, without the volumes that its tasks hold with another size, as after a restore.
pub(crate) fn without_resized(
    before: &Resources,
    held: &Resources,
    level: shoal_api::FormatLevel,
) -> Resources {
    let is_resized = |own: &Resource| {
        terms(own).is_some_and(|it| it.volume().is_some())
            && held.iter().any(|it| it.terms == own.terms && it != own)
    };
    before.filter(|own| level2::refuses_resized_volumes(level) || !is_resized(own))
}

/// Whether a resource is a dynamic reservation or a volume.
pub(crate) fn is_dynamic(resource: &Resource) -> bool {
    terms(resource).is_some_and(|terms| *terms != terms.as_configured())
}

/// The dynamic reservations and volumes that an agent had `before`, or that its tasks hold.
pub(crate) fn dynamic_resources(
    before: &Resources,
    held: &Resources,
) -> Result<Resources, ResourceError> {
    let mut changed = before.filter(is_dynamic);
    for resource in &held.filter(is_dynamic) {
        changed.add(&difference(resource, &changed))?;
    }
    Ok(changed)
}

/// The part of a resource that `others` lacks. Ranges and sets are all or nothing.
pub(crate) fn difference(resource: &Resource, others: &Resources) -> Resources {
    let same = others
        .named(&resource.name)
        .find(|other| other.terms == resource.terms);
    let value = match (&resource.value, same.map(|other| &other.value)) {
        (Value::Scalar(all), Some(Value::Scalar(have))) => {
            Value::Scalar(Amount((all.0 - have.0).max(0)))
        }
        (_, Some(_)) => return Resources::new(),
        (value, None) => value.clone(),
    };
    let rest = Resource {
        value,
        ..resource.clone()
    };
    Resources::from_list([rest]).expect("a part of a valid resource is valid")
}
