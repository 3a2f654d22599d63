//! Translates offer constraints between Mesos' messages and Shoal's types.
//!
//! Patterns use RE2's syntax without `\C`. They are compiled here to reject invalid ones, and again
//! by the allocator. Mesos rejects a pattern whose program has more than 100 steps. Shoal limits
//! the bytes of the compiled form instead, so the two limits differ slightly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::Role;
use shoal_api::constraint::{
    AttributeConstraint, ConstraintGroup, OfferConstraints, Predicate, RoleConstraints, Selector,
};
use shoal_api::limits::CONSTRAINTS_PER_FRAMEWORK;
use shoal_api::matcher::Pattern;

use crate::proto::v1::scheduler as wire;
use crate::proto::v1::scheduler::attribute_constraint as part;
use part::predicate::Predicate as WirePredicate;
use part::selector::{PseudoattributeType as Pseudo, Selector as WireSelector};
use wire::offer_constraints::role_constraints::Group;

/// The constraints of a framework with these roles.
///
/// # Errors
/// The first validation error, with Mesos' message.
pub fn read(
    constraints: wire::OfferConstraints,
    roles: &BTreeSet<Role>,
) -> Result<OfferConstraints, String> {
    let mut all = OfferConstraints::new();
    let mut count = 0;
    for (name, constraints) in constraints.role_constraints {
        let Some(role) = roles.iter().find(|role| role.as_str() == name) else {
            return Err(format!(
                "Offer constraints specify `role_constraints` for a role '{name}' not contained in \
                 the set of roles"
            ));
        };
        let mut groups = Vec::with_capacity(constraints.groups.len());
        for group in constraints.groups {
            count += group.attribute_constraints.len();
            groups.push(group_of(group, role)?);
        }
        all.push(RoleConstraints {
            role: role.clone(),
            groups,
            least: None,
        });
    }
    if count > CONSTRAINTS_PER_FRAMEWORK {
        return Err(format!(
            "Offer constraints are not valid: there are {count} of them, at most \
             {CONSTRAINTS_PER_FRAMEWORK} are supported"
        ));
    }
    Ok(all)
}

fn group_of(group: Group, role: &Role) -> Result<ConstraintGroup, String> {
    if group.attribute_constraints.is_empty() {
        return Err(format!(
            "Offer constraints are not valid: 'OfferConstraints::RoleConstraints::groups' for role \
             {role} contains an empty RoleConstraints::Group"
        ));
    }
    let one = |constraint| {
        constraint_of(constraint).map_err(|why| {
            format!(
                "Offer constraints are not valid: A role {role} has an invalid \
                 'AttributeConstraint': {why}"
            )
        })
    };
    let all = group.attribute_constraints.into_iter().map(one);
    Ok(ConstraintGroup {
        all: all.collect::<Result<_, _>>()?,
    })
}

fn constraint_of(constraint: wire::AttributeConstraint) -> Result<AttributeConstraint, String> {
    let selector = match constraint.selector.unwrap_or_default().selector {
        Some(WireSelector::AttributeName(name)) => Selector::Attribute(Arc::from(name)),
        Some(WireSelector::PseudoattributeType(kind)) => match Pseudo::try_from(kind) {
            Ok(Pseudo::Hostname) => Selector::Hostname,
            Ok(Pseudo::Region) => Selector::Region,
            Ok(Pseudo::Zone) => Selector::Zone,
            Ok(Pseudo::Unknown) | Err(_) => return Err("Unknown pseudoattribute type".to_owned()),
        },
        None => {
            return Err("Exactly one of 'AttributeConstraint::Selector::name' or \
                 'AttributeConstraint::Selector::pseudoattribute_type' must be set"
                .to_owned());
        }
    };
    let text = |text: Option<String>| Arc::from(text.unwrap_or_default());
    let regex = |text: Option<String>| {
        let regex = text.unwrap_or_default();
        Pattern::new(&regex)?;
        Ok::<_, String>(Arc::from(regex))
    };
    let predicate = match constraint.predicate.unwrap_or_default().predicate {
        Some(WirePredicate::Exists(_)) => Predicate::Exists,
        Some(WirePredicate::NotExists(_)) => Predicate::NotExists,
        Some(WirePredicate::TextEquals(equals)) => Predicate::TextEquals(text(equals.value)),
        Some(WirePredicate::TextNotEquals(other)) => Predicate::TextNotEquals(text(other.value)),
        Some(WirePredicate::TextMatches(matches)) => Predicate::TextMatches(regex(matches.regex)?),
        Some(WirePredicate::TextNotMatches(not)) => Predicate::TextNotMatches(regex(not.regex)?),
        None => return Err("Unknown predicate type".to_owned()),
    };
    Ok(AttributeConstraint {
        selector,
        predicate,
    })
}

/// Constraints as listings show them.
pub fn to_wire(constraints: &[RoleConstraints]) -> wire::OfferConstraints {
    let groups = |groups: &[ConstraintGroup]| {
        let groups = groups.iter().map(|group| Group {
            attribute_constraints: group.all.iter().map(constraint_to_wire).collect(),
        });
        wire::offer_constraints::RoleConstraints {
            groups: groups.collect(),
        }
    };
    // A role with only a minimum offer size has no constraints in Mesos' terms.
    let roles = constraints.iter().filter(|of| !of.matches_all());
    let roles = roles.map(|of| (of.role.as_str().to_owned(), groups(&of.groups)));
    wire::OfferConstraints {
        role_constraints: roles.collect::<BTreeMap<_, _>>(),
    }
}

fn constraint_to_wire(of: &AttributeConstraint) -> wire::AttributeConstraint {
    let pseudo = |kind: Pseudo| WireSelector::PseudoattributeType(kind.into());
    let selector = match &of.selector {
        Selector::Hostname => pseudo(Pseudo::Hostname),
        Selector::Region => pseudo(Pseudo::Region),
        Selector::Zone => pseudo(Pseudo::Zone),
        Selector::Attribute(name) => WireSelector::AttributeName(name.to_string()),
    };
    let predicate = match &of.predicate {
        Predicate::Exists => WirePredicate::Exists(part::predicate::Exists {}),
        Predicate::NotExists => WirePredicate::NotExists(part::predicate::NotExists {}),
        Predicate::TextEquals(text) => WirePredicate::TextEquals(part::predicate::TextEquals {
            value: Some(text.to_string()),
        }),
        Predicate::TextNotEquals(text) => {
            WirePredicate::TextNotEquals(part::predicate::TextNotEquals {
                value: Some(text.to_string()),
            })
        }
        Predicate::TextMatches(text) => WirePredicate::TextMatches(part::predicate::TextMatches {
            regex: Some(text.to_string()),
        }),
        Predicate::TextNotMatches(text) => {
            WirePredicate::TextNotMatches(part::predicate::TextNotMatches {
                regex: Some(text.to_string()),
            })
        }
    };
    wire::AttributeConstraint {
        selector: Some(part::Selector {
            selector: Some(selector),
        }),
        predicate: Some(part::Predicate {
            predicate: Some(predicate),
        }),
    }
}
