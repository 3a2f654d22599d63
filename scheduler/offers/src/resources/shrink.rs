//! The reservations of an agent that returns with fewer resources.

use shoal_api::resource::{Range, ResourceError};
use shoal_api::{FormatLevel, Resource, Resources, Value};

use crate::compat::level2;
use crate::resources::{dynamic_resources, is_dynamic};

/// An agent's new total: `configured`, with the dynamic reservations and volumes of `before`, which may exceed it.
///
/// Reservations that no task uses are cut to what is left. Persistent volumes, and the labelled reservations that
/// they belong to, stay whole even if the result exceeds `configured`: a framework that found them changed would
/// abandon the data. The agent rejects any launch that does not fit.
///
/// # Errors
/// `held`, the resources of the running tasks, does not fit.
pub(crate) fn fitted(
    configured: &Resources,
    before: &Resources,
    held: &Resources,
    level: FormatLevel,
) -> Result<Resources, ResourceError> {
    configured.clone().subtract(&held.taken())?;
    let mut idle = dynamic_resources(before, held)?;
    let mut total = held.filter(is_dynamic);
    idle.subtract(&total)?;
    if !level2::prefers_idle_reservations(level) {
        total = held.clone();
    }
    let mut unreserved = configured.clone();
    unreserved.remove(&total.taken())?;
    let (whole, others): (Vec<_>, Vec<_>) = idle.iter().partition(|one| guards_data(one, before));
    for resource in whole {
        take(&mut unreserved, resource)?;
        total.add(&Resources::from_list([resource.clone()])?)?;
    }
    for resource in others {
        total.add(&take(&mut unreserved, resource)?)?;
    }
    total.add(&unreserved)?;
    Ok(total)
}

/// Whether a resource is a volume, or is reserved under the same labels as one.
fn guards_data(resource: &Resource, all: &Resources) -> bool {
    let Some(own) = &resource.terms else {
        return false;
    };
    let top = own.reservations.last();
    let is_labelled = top.is_some_and(|top| !top.labels.is_empty());
    let mut terms = all.iter().filter_map(|other| other.terms.as_ref());
    own.volume().is_some()
        || (is_labelled
            && terms
                .any(|other| other.volume().is_some() && other.reservations == own.reservations))
}

/// Removes as much of a reservation from `unreserved` as is there, and returns that part as reserved.
fn take(unreserved: &mut Resources, reserved: &Resource) -> Result<Resources, ResourceError> {
    let wanted = Resources::from_list([reserved.clone()])?;
    let wanted = wanted.as_configured();
    let wanted = wanted.iter().next().expect("a reservation is not empty");
    let indivisible = wanted.terms.as_ref().is_some_and(|terms| terms.is_whole());
    let value = unreserved
        .named(&wanted.name)
        .find(|one| one.terms == wanted.terms)
        .filter(|one| !indivisible || one.value == wanted.value)
        .and_then(|one| intersection(&one.value, &wanted.value));
    let Some(value) = value else {
        return Ok(Resources::new());
    };
    let part = Resources::from_list([Resource {
        value,
        ..reserved.clone()
    }])?;
    unreserved.remove(&part.as_configured())?;
    Ok(part)
}

/// What two values have in common; `None` if their types differ.
fn intersection(one: &Value, other: &Value) -> Option<Value> {
    match (one, other) {
        (Value::Scalar(one), Value::Scalar(other)) => Some(Value::Scalar(*one.min(other))),
        (Value::Ranges(one), Value::Ranges(other)) => {
            let overlaps = one.iter().flat_map(|a| {
                other.iter().map(|b| Range {
                    begin: a.begin.max(b.begin),
                    end: a.end.min(b.end),
                })
            });
            let overlaps = overlaps.filter(|range| range.begin <= range.end);
            Some(Value::Ranges(overlaps.collect()))
        }
        (Value::Set(one), Value::Set(other)) => {
            let common = one.iter().filter(|item| other.contains(item));
            Some(Value::Set(common.cloned().collect()))
        }
        (Value::Scalar(_) | Value::Ranges(_) | Value::Set(_), _) => None,
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Disk, Reservation, ReservationKind, Role, Terms, Volume};

    use super::*;

    fn plain(text: &str) -> Resources {
        Resources::parse(text).unwrap()
    }

    fn terms(label: Option<&str>) -> Terms {
        let reservation = Reservation {
            kind: ReservationKind::Dynamic,
            role: Role::new("db").unwrap(),
            principal: None,
            labels: label.map(|key| (key.into(), None)).into_iter().collect(),
        };
        Terms {
            reservations: vec![reservation],
            ..Terms::default()
        }
    }

    fn reserved(text: &str, label: Option<&str>) -> Resources {
        plain(text).on_terms(|_| terms(label)).unwrap()
    }

    fn volume(text: &str, label: Option<&str>) -> Resources {
        let volume = Volume {
            id: "data".into(),
            principal: None,
            container_path: "data".into(),
            created: 1,
        };
        let disk = Some(Disk {
            source: None,
            volume: Some(volume),
        });
        let terms = Terms {
            disk,
            ..terms(label)
        };
        plain(text).on_terms(|_| terms.clone()).unwrap()
    }

    fn sum(parts: &[Resources]) -> Resources {
        Resources::from_list(parts.iter().flatten().cloned()).unwrap()
    }

    #[test]
    fn idle_reservations_are_cut_to_what_is_left() {
        let before = reserved(
            "cpus:3;gpus:1;ports:[10-19];slots:{a,b};tags:{x};ids:[1-2]",
            None,
        );
        let configured = plain("cpus:2;mem:64;ports:[15-29];slots:{b,c};tags:{y};ids:[5-6]");
        let expected = sum(&[
            reserved("cpus:2;ports:[15-19];slots:{b}", None),
            plain("mem:64;ports:[20-29];slots:{c};tags:{y};ids:[5-6]"),
        ]);
        let held = reserved("cpus:1.5", None);
        assert_eq!(
            fitted(&configured, &before, &held, FormatLevel::NEWEST),
            Ok(expected)
        );
    }

    #[test]
    fn volumes_and_their_reservations_stay_whole() {
        let home = sum(&[volume("disk:100", Some("a")), reserved("cpus:2", Some("a"))]);
        let before = sum(&[home.clone(), reserved("cpus:1;disk:10", None)]);
        let total = fitted(
            &plain("cpus:1;disk:50;mem:8"),
            &before,
            &Resources::new(),
            FormatLevel::NEWEST,
        );
        assert_eq!(total, Ok(sum(&[home, plain("mem:8")])));
    }

    #[test]
    fn running_tasks_must_fit() {
        let before = reserved("cpus:3", None);
        assert!(
            fitted(
                &plain("cpus:1"),
                &before,
                &reserved("cpus:2", None),
                FormatLevel::NEWEST
            )
            .is_err()
        );
    }
}
