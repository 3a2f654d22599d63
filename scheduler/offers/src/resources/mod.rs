//! Arithmetic on resources, independent of the state.

mod conversion;
mod quantities;
mod quota;
mod shrink;

use shoal_api::{Resource, Resources, Role};

pub(crate) use conversion::*;
pub use quantities::Quantities;
pub(crate) use quota::*;
pub(crate) use shrink::fitted;

/// Whether offering or allocating a resource consumes no quota. Reserved resources count whether or not they are
/// used, and revocable ones never count. Source: Mesos.
pub(crate) fn is_uncharged(resource: &Resource) -> bool {
    let terms = resource.terms.as_ref();
    terms.is_some_and(|terms| terms.revocable || terms.role().is_some())
}

/// Whether all the resources can be allocated to the role.
pub(crate) fn is_for(resources: &Resources, role: &Role) -> bool {
    let fits = |r: &Resource| r.terms.as_ref().is_none_or(|terms| terms.is_for(role));
    resources.iter().all(fits)
}
