//! Validation of offer operations, independent of which resources are free. The order of the checks and the messages
//! follow Mesos where it has them.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::operation::Change;
use shoal_api::{
    Amount, Capability, DiskKind, FrameworkInfo, Principal, Reservation, ReservationKind, Resource,
    Resources, Role, Terms,
};

use crate::model::notices;

/// The origin of an operation.
pub(crate) enum Caller<'a> {
    /// A framework, with resources allocated to a role.
    Framework {
        info: &'a FrameworkInfo,
        role: &'a Role,
    },
    /// An operator, with its principal if known.
    Operator(Option<&'a Principal>),
}

impl Caller<'_> {
    fn principal(&self) -> Option<&Principal> {
        match self {
            Caller::Framework { info, .. } => info.principal.as_ref(),
            Caller::Operator(principal) => *principal,
        }
    }

    /// Formats a resource as Mesos does for this kind of caller.
    fn display(&self, resource: &Resource) -> String {
        match self {
            Caller::Framework { role, .. } => notices::allocated_one(resource, role),
            Caller::Operator(_) => resource.to_string(),
        }
    }
}

/// Validates an operation on an agent whose resources are `total`, and returns the first error.
pub(crate) fn check(change: &Change, caller: &Caller<'_>, total: &Resources) -> Result<(), String> {
    let (Change::Reserve(all)
    | Change::Unreserve(all)
    | Change::Create(all)
    | Change::Destroy(all)
    | Change::Grow { volume: all, .. }
    | Change::Shrink { volume: all, .. }
    | Change::Exchange { target: all, .. }) = change;
    if all.is_empty() && !matches!(change, Change::Exchange { .. }) {
        return Err("No resources specified".to_owned());
    }
    let provided = |r: &Resource| r.terms.as_ref().is_some_and(|t| t.provider.is_some());
    if all.iter().any(provided) {
        return Err("Resource providers are not supported".to_owned());
    }
    match change {
        Change::Reserve(all) => all.iter().try_for_each(|r| check_reserve(r, caller)),
        Change::Unreserve(all) => all
            .iter()
            .try_for_each(|r| reserved(r, caller, "unreserve").map(|_| ())),
        Change::Create(all) => check_create(all, caller, total),
        Change::Destroy(all) => all
            .iter()
            .try_for_each(|r| check_volume(r, caller).map(|_| ())),
        Change::Grow { volume, addition } => check_grow(volume, addition, caller),
        Change::Shrink { volume, subtract } => check_shrink(volume, *subtract, caller),
        Change::Exchange { source, target } => {
            check_exchange(source, target)?;
            target.iter().try_for_each(|r| check_reserve(r, caller))
        }
    }
}

/// The topmost dynamic reservation of a resource, which must not be a volume. `verb` is for the error message.
fn reserved<'a>(
    resource: &'a Resource,
    caller: &Caller<'_>,
    verb: &str,
) -> Result<&'a Reservation, String> {
    let terms = resource.terms.as_deref().filter(|terms| terms.is_dynamic());
    let Some((terms, top)) = terms.and_then(|terms| Some((terms, terms.reservations.last()?)))
    else {
        return Err(format!(
            "Resource {} is not dynamically reserved",
            caller.display(resource)
        ));
    };
    if terms.volume().is_some() {
        return Err(format!(
            "A dynamically reserved persistent volume {} cannot be {verb}d directly. Please destroy the \
             persistent volume first then {verb} the resource",
            caller.display(resource)
        ));
    }
    Ok(top)
}

/// Checks that the caller may add the topmost reservation.
fn check_reserve(resource: &Resource, caller: &Caller<'_>) -> Result<(), String> {
    let top = reserved(resource, caller, "reserve")?;
    if let Some(principal) = caller.principal() {
        let Some(own) = &top.principal else {
            return Err(format!(
                "A reserve operation was attempted by principal '{principal}', but there is a reserved \
                 resource in the request with no principal set"
            ));
        };
        if own != principal {
            return Err(format!(
                "A reserve operation was attempted by authenticated principal '{principal}', which does not \
                 match a reserved resource in the request with principal '{own}'"
            ));
        }
    }
    let Caller::Framework { info, role } = caller else {
        return Ok(());
    };
    if top.role != **role {
        return Err(format!(
            "A reserve operation was attempted for a resource with role '{}', but the resource was allocated \
             to role '{role}'",
            top.role
        ));
    }
    if !info.roles.contains(role) {
        let roles: Vec<&str> = info.roles.iter().map(Role::as_str).collect();
        return Err(format!(
            "A reserve operation was attempted for a resource allocated to role '{role}', but the framework \
             only has roles '{{ {} }}'",
            roles.join(", ")
        ));
    }
    Ok(())
}

/// Validates a reservation update: `source` and `target` may differ only in dynamic reservations.
fn check_exchange(source: &Resources, target: &Resources) -> Result<(), String> {
    for (all, name) in [(source, "source"), (target, "resources")] {
        let mut stacks = all.iter().map(stack);
        let Some(first) = stacks.next() else {
            return Err(format!("Invalid {name}: Resource cannot be empty"));
        };
        if stacks.any(|other| other != first) {
            return Err(format!(
                "Invalid {name}: Mixed reservations are not supported: {all}"
            ));
        }
    }
    let bare = |all: &Resources| {
        let without = all.on_terms(|r| Terms {
            reservations: Vec::new(),
            ..r.terms.as_deref().cloned().unwrap_or_default()
        });
        without.map_err(|error| error.to_string())
    };
    let (from, to) = (bare(source)?, bare(target)?);
    if from != to {
        return Err(format!(
            "Source and target resources should refer to identical resource quantities: {from} vs. {to}"
        ));
    }
    let fixed = |all: &Resources| -> BTreeSet<Reservation> {
        let all = all.iter().flat_map(stack);
        let fixed = all.filter(|one| one.kind == ReservationKind::Static);
        fixed.cloned().collect()
    };
    if fixed(source) != fixed(target) {
        return Err("Static reservations are the agent's, and stay as they are".to_owned());
    }
    Ok(())
}

fn stack(resource: &Resource) -> &[Reservation] {
    let terms = resource.terms.as_deref();
    terms.map_or(&[][..], |terms| &terms.reservations)
}

/// The terms of a resource, which must be a persistent volume.
fn volume_terms<'a>(resource: &'a Resource, caller: &Caller<'_>) -> Result<&'a Terms, String> {
    let terms = resource.terms.as_deref();
    let Some(terms) = terms.filter(|terms| terms.disk.is_some()) else {
        return Err(format!(
            "Resource {} does not have DiskInfo",
            caller.display(resource)
        ));
    };
    if terms.volume().is_none() {
        return Err("'persistence' is not set in DiskInfo".to_owned());
    }
    Ok(terms)
}

/// The terms of a resource, which must be a persistent volume on a reserved, usable disk.
fn check_volume<'a>(resource: &'a Resource, caller: &Caller<'_>) -> Result<&'a Terms, String> {
    let terms = volume_terms(resource, caller);
    let terms = terms.map_err(|why| format!("Not a persistent volume: {why}"))?;
    if terms.reservations.is_empty() {
        return Err(
            "Invalid resources: Invalid DiskInfo: Persistent volumes cannot be created from unreserved \
             resources"
                .to_owned(),
        );
    }
    let source = terms.disk.as_ref().and_then(|disk| disk.source.as_ref());
    let usable = source.is_none_or(|source| match source.kind {
        DiskKind::Path | DiskKind::Mount => source.root.is_some(),
        DiskKind::Block | DiskKind::Raw => false,
    });
    if !usable {
        return Err(format!(
            "Persistent volume {} is on a disk without a root",
            caller.display(resource)
        ));
    }
    Ok(terms)
}

fn check_create(all: &Resources, caller: &Caller<'_>, total: &Resources) -> Result<(), String> {
    let named = |terms: &Terms| Some((terms.role()?.clone(), Arc::clone(&terms.volume()?.id)));
    let of = |r: &Resource| r.terms.as_deref().and_then(named);
    let mut known: Vec<_> = total.iter().filter_map(of).collect();
    for resource in all {
        let name = named(check_volume(resource, caller)?);
        let name = name.expect("a volume has a role and an id");
        if known.contains(&name) {
            return Err(format!("Persistence ID '{}' is not unique", name.1));
        }
        known.push(name);
    }
    all.iter().try_for_each(|r| check_creator(r, caller))
}

/// Checks that the caller may create this volume.
fn check_creator(resource: &Resource, caller: &Caller<'_>) -> Result<(), String> {
    let terms = check_volume(resource, caller)?;
    if let Caller::Framework { info, .. } = caller
        && terms.shared
        && !info.can(Capability::SharedResources)
    {
        let id = info.id.as_ref().map_or("", |id| id.as_str());
        return Err(format!(
            "Create volume operation for '{}' has been attempted by framework '{id}' with no SHARED_RESOURCES \
             capability",
            caller.display(resource)
        ));
    }
    let Some(principal) = caller.principal() else {
        return Ok(());
    };
    let volume = terms.volume().expect("it was checked");
    match &volume.principal {
        Some(own) if own == principal => Ok(()),
        Some(own) => Err(format!(
            "Create volume operation attempted by authenticated principal '{principal}', which does not match a \
             volume in the operation with principal '{own}' set in 'disk.persistence'"
        )),
        None => Err(format!(
            "Create volume operation attempted by principal '{principal}', but there is a volume in the \
             operation with no principal set in 'disk.persistence'"
        )),
    }
}

/// The terms of the single volume to resize. `field` is for the error message.
fn check_resized<'a>(
    volume: &'a Resources,
    field: &str,
    caller: &Caller<'_>,
) -> Result<&'a Terms, String> {
    let mut all = volume.iter();
    let (Some(one), None) = (all.next(), all.next()) else {
        return Err("Exactly one volume is expected".to_owned());
    };
    let terms = volume_terms(one, caller);
    terms.map_err(|why| format!("Invalid persistent volume in the '{field}' field: {why}"))
}

fn check_grow(volume: &Resources, addition: &Resources, caller: &Caller<'_>) -> Result<(), String> {
    if addition.is_empty() {
        return Err("The size of 'GrowVolume.addition' field must be greater than zero".to_owned());
    }
    let terms = check_resized(volume, "GrowVolume.volume", caller)?;
    if terms.shared {
        return Err("Growing a shared persistent volume is not supported".to_owned());
    }
    let bare = terms.without_volume();
    let fits = |r: &Resource| &*r.name == "disk" && r.terms.as_deref() == Some(&bare);
    if addition.len() != 1 || !addition.iter().all(fits) || bare.is_whole() {
        return Err(
            "Incompatible resources in the 'GrowVolume.volume' and 'GrowVolume.addition' fields"
                .to_owned(),
        );
    }
    Ok(())
}

fn check_shrink(volume: &Resources, subtract: Amount, caller: &Caller<'_>) -> Result<(), String> {
    if subtract.0 <= 0 {
        return Err("Value of 'ShrinkVolume.subtract' must be greater than zero".to_owned());
    }
    if subtract >= volume.scalar("disk") {
        return Err(
            "Value of 'ShrinkVolume.subtract' must be smaller than the size of 'ShrinkVolume.volume'"
                .to_owned(),
        );
    }
    let terms = check_resized(volume, "ShrinkVolume.volume", caller)?;
    if terms.without_volume().is_whole() {
        return Err("Shrinking a volume on a MOUNT disk is not supported".to_owned());
    }
    if terms.shared {
        return Err("Shrinking a shared persistent volume is not supported".to_owned());
    }
    Ok(())
}
