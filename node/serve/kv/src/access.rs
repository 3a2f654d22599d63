//! What an API token may do in the store.

use shoal_auth::grant::{Grant, TokenRole};
use shoal_kv::{Caller, Scope, path};

/// Adds the permissions of a token. Only an admin without a prefix is exempt from the ACLs of nodes.
pub(crate) fn grant(caller: &mut Caller, grant: &Grant) {
    caller.is_super |= grant.role == TokenRole::Admin && grant.prefix.is_none();
    if grant.role >= TokenRole::Viewer {
        let path = grant
            .prefix
            .as_ref()
            .map_or(path::ROOT.to_owned(), ToString::to_string);
        caller.scopes.push(Scope {
            path,
            may_write: grant.role >= TokenRole::Deployer,
        });
    }
}
