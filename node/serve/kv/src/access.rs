//! What an API token or a SASL user may do in the store.

use shoal_auth::grant::{Grant, TokenRole};
use shoal_kv::{Caller, Scope, path};

/// Adds the permissions of a token.
pub(crate) fn grant(caller: &mut Caller, grant: &Grant) {
    permit(
        caller,
        grant.role,
        grant.prefix.as_ref().map(ToString::to_string),
    );
}

/// Adds the permissions of a role. Only an admin without a prefix is exempt from the ACLs of nodes.
pub(crate) fn permit(caller: &mut Caller, role: TokenRole, prefix: Option<String>) {
    caller.is_super |= role == TokenRole::Admin && prefix.is_none();
    if role >= TokenRole::Viewer {
        caller.scopes.push(Scope {
            path: prefix.unwrap_or(path::ROOT.to_owned()),
            may_write: role >= TokenRole::Deployer,
        });
    }
}
