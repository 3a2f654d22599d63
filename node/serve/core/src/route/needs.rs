//! The values of the token and ACL columns of the route tables.

use shoal_auth::authorize::{Action, List, Object};
use shoal_auth::grant::TokenRole;

/// What a request needs in a TLS cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Nothing.
    Public,
    /// The token that an executor received from its agent.
    Executor,
    /// At least this role. The handler keeps a token with a prefix within that prefix.
    Scoped(TokenRole),
    /// At least this role, without a prefix: the handler shows or changes the whole cluster.
    Cluster(TokenRole),
    /// The permission to inject faults.
    Chaos,
    /// The permission to open sessions on hosts. Without a token, the request is refused in every cluster.
    Host,
    /// The signature of a master's node. No token replaces it.
    Master,
}

pub(crate) const PUBLIC: Need = Need::Public;
pub(crate) const EXECUTOR: Need = Need::Executor;
pub(crate) const CHAOS: Need = Need::Chaos;
pub(crate) const HOST: Need = Need::Host;
pub(crate) const MASTER: Need = Need::Master;
pub(crate) const ANY: Need = Need::Scoped(TokenRole::Metrics);
pub(crate) const METRICS: Need = Need::Cluster(TokenRole::Metrics);
pub(crate) const VIEW: Need = Need::Scoped(TokenRole::Viewer);
pub(crate) const VIEW_ALL: Need = Need::Cluster(TokenRole::Viewer);
/// The handler must take no definition from the request, and return none.
pub(crate) const OPERATE: Need = Need::Scoped(TokenRole::Operator);
pub(crate) const DEPLOY: Need = Need::Scoped(TokenRole::Deployer);
pub(crate) const DEPLOY_ALL: Need = Need::Cluster(TokenRole::Deployer);
pub(crate) const ADMIN: Need = Need::Cluster(TokenRole::Admin);

/// An ACL action and its object.
pub type Wanted = (Action, Object<'static>);

pub(crate) const OBSERVE: Wanted = (Action::Observe, Object::Everything);
/// On a route that also changes something, the handler checks the ACL of the change.
pub(crate) const READ: Wanted = (Action::Read, Object::Something);
pub(crate) const CALL: Wanted = (Action::Call, Object::Something);

/// The ACL must allow at least one object. The handler checks the actual one.
pub(crate) const fn some(list: List) -> Wanted {
    (Action::Ruled(list), Object::Something)
}

/// The ACL must allow every object.
pub(crate) const fn all(list: List) -> Wanted {
    (Action::Ruled(list), Object::Everything)
}

pub(crate) const fn get(path: &'static str) -> Wanted {
    (Action::Ruled(List::GetEndpoints), Object::Named(path))
}

pub(crate) const fn admin(part: &'static str) -> Wanted {
    (Action::Ruled(List::AdministerCluster), Object::Named(part))
}
