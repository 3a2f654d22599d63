//! Selects the offered resources for an instance with a role: those reserved for the role first, then unreserved ones.
//!
//! The fit ignores reservations. Their terms are applied to its result.

use shoal_api::reservation::{Accepts, Holding};
use shoal_api::{Amount, InstanceId, Range, Resource, Resources, ServiceSpec, Value};

use super::reservations::is_home;
use crate::placement::Needs;

/// The ports and the resources that an instance would take from `free`.
pub(crate) fn fit(
    free: &Resources,
    spec: &ServiceSpec,
    instance: InstanceId,
) -> Option<(Vec<u16>, Resources)> {
    let fit = Needs::service(spec).fit(free, instance)?;
    Some((fit.ports, fit.resources))
}

/// Whether instances may take a resource.
pub(crate) fn is_open(resource: &Resource, holding: &Holding) -> bool {
    let Some(terms) = &resource.terms else {
        return holding.accepts != Accepts::Reserved;
    };
    let is_bare = terms.disk.is_none() && !terms.revocable && terms.provider.is_none();
    let is_theirs = is_bare && terms.is_for(&holding.role) && !is_home(terms);
    is_theirs && holding.accepts != Accepts::Unreserved
}

/// Takes the amounts in `wanted` from `open`, with the reservation terms that they have there.
pub(crate) fn on_their_terms(wanted: &Resources, open: &Resources) -> Option<Resources> {
    let mut taken = Vec::new();
    for resource in wanted {
        let mut left = match resource.value {
            Value::Scalar(amount) => amount.0,
            Value::Ranges(_) | Value::Set(_) => 0,
        };
        // Reserved resources sort after unreserved ones.
        let all: Vec<&Resource> = open.named(&resource.name).collect();
        for have in all.into_iter().rev() {
            let value = match (&resource.value, &have.value) {
                (Value::Scalar(_), Value::Scalar(amount)) => {
                    let part = left.min(amount.0);
                    left -= part;
                    Value::Scalar(Amount(part))
                }
                (Value::Ranges(wanted), Value::Ranges(have)) => {
                    Value::Ranges(intersect(wanted, have))
                }
                (Value::Set(wanted), Value::Set(have)) => {
                    let both = wanted.iter().filter(|item| have.contains(item));
                    Value::Set(both.cloned().collect())
                }
                (Value::Scalar(_) | Value::Ranges(_) | Value::Set(_), _) => continue,
            };
            taken.push(Resource {
                value,
                ..have.clone()
            });
        }
    }
    Resources::from_list(taken).ok()
}

/// The intersection of two sets of ranges.
fn intersect(some: &[Range], others: &[Range]) -> Vec<Range> {
    let pairs = some
        .iter()
        .flat_map(|one| others.iter().map(move |other| (one, other)));
    let intersect = pairs.map(|(one, other)| Range {
        begin: one.begin.max(other.begin),
        end: one.end.min(other.end),
    });
    intersect.filter(|range| range.begin <= range.end).collect()
}

#[cfg(test)]
mod tests {
    use shoal_api::terms::Reservation;
    use shoal_api::{Role, Terms};

    use super::*;
    use crate::services::tests::spec;

    #[test]
    fn reserved_resources_are_used_first_if_the_service_accepts_them() {
        let mut free = Resources::parse("cpus:4;mem:64;ports:[31000-31009]").unwrap();
        for (role, own) in [("shop", "cpus:0.5;mem:64"), ("other", "cpus:4")] {
            let terms = Terms {
                reservations: vec![Reservation::fixed(Role::new(role).unwrap())],
                ..Terms::default()
            };
            let own = Resources::parse(own).unwrap();
            free.add(&own.on_terms(|_| terms.clone()).unwrap()).unwrap();
        }
        let instance = InstanceId {
            service: 1,
            number: 1,
        };
        let fit = |accepts| {
            let mut spec = spec(1, 1);
            spec.holding.role = Role::new("shop").unwrap();
            spec.holding.accepts = accepts;
            let (ports, taken) = fit(&free, &spec, instance)?;
            assert_eq!(ports.len(), 1);
            assert!(free.contains(&taken), "{taken} of {free}");
            let reserved = taken.filter(|resource| resource.terms.is_some());
            assert_eq!(taken.scalar("cpus"), Amount(1000));
            Some((reserved.scalar("cpus").0, reserved.scalar("mem").0))
        };
        assert_eq!(fit(Accepts::Both), Some((500, 32_000)));
        assert_eq!(fit(Accepts::Unreserved), Some((0, 0)));
        assert_eq!(fit(Accepts::Reserved), None, "there is half a cpu");
        let usable = |spec: &ServiceSpec| Needs::service(spec).usable(&free).scalar("cpus");
        for (accepts, cpus) in [
            (Accepts::Both, 4500),
            (Accepts::Unreserved, 4000),
            (Accepts::Reserved, 500),
        ] {
            let mut spec = spec(1, 1);
            spec.holding.role = Role::new("shop").unwrap();
            spec.holding.accepts = accepts;
            assert_eq!(usable(&spec), Amount(cpus));
        }
        assert_eq!(usable(&spec(1, 1)), Amount(4000));
        let far = Range { begin: 5, end: 9 };
        let near = Range { begin: 1, end: 6 };
        assert_eq!(intersect(&[near], &[far]), [Range { begin: 5, end: 6 }]);
    }
}
