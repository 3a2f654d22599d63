//! The calls of Mesos frameworks that only this world makes.

use std::sync::Arc;

use shoal_api::call::{Call, Filters};
use shoal_api::constraint::{
    AttributeConstraint, ConstraintGroup, OfferConstraints, Predicate, RoleConstraints, Selector,
};
use shoal_api::offer::Offer;
use shoal_api::operation::{Change, Operation, Step};
use shoal_api::{
    Amount, FrameworkInfo, Reservation, ReservationKind, Resource, Resources, Role, Terms, Value,
};

/// Offer constraints that every agent meets.
pub(in crate::cluster) fn any_host(info: &FrameworkInfo) -> OfferConstraints {
    let has_hostname = AttributeConstraint {
        selector: Selector::Hostname,
        predicate: Predicate::Exists,
    };
    let of_role = |role: &Role| RoleConstraints {
        role: role.clone(),
        groups: vec![ConstraintGroup {
            all: vec![has_hostname.clone()],
        }],
        least: None,
    };
    info.roles.iter().map(of_role).collect()
}

/// Uses an offer for two operations that cancel each other.
pub(in crate::cluster) fn reserve_and_unreserve(offer: &Offer, filters: Filters) -> Call {
    let terms = Terms {
        reservations: vec![Reservation {
            kind: ReservationKind::Dynamic,
            ..Reservation::fixed(offer.role.clone())
        }],
        ..Terms::default()
    };
    let disk = Resource::on(Arc::from("disk"), Value::Scalar(Amount(1_000)), terms);
    let disk = Resources::from_list([disk]).expect("one resource is valid");
    let step = |name, change| {
        Step::Operation(Operation {
            id: Some(Arc::from(format!("{name}-{}", offer.id))),
            change: Ok(change),
            allocated: None,
        })
    };
    Call::Operate {
        offers: vec![Ok(offer.id)],
        steps: vec![
            step("reserve", Change::Reserve(disk.clone())),
            step("unreserve", Change::Unreserve(disk)),
        ],
        filters,
    }
}
