//! Builds the isolation of an agent's tasks from its configuration.

use std::sync::Arc;

use shoal_agent_shell::runtime::Isolation;
use shoal_config::node::NodeConfig;
use shoal_host::failure::{Exit, Failure};

/// A node without an agent gets the default.
pub(crate) fn isolation(config: &NodeConfig) -> Result<Arc<Isolation>, Failure> {
    if !config.roles.agent {
        return Ok(Arc::default());
    }
    let given = &config.isolation;
    let listed = given.isolators.as_deref().unwrap_or_default();
    let named = Vec::from_iter(listed.iter().map(|it| it.isolator));
    let isolation = match listed.is_empty() || listed.iter().any(|it| it.is_added) {
        true => Isolation::adding(&named),
        false => Isolation::of(Some(&named)),
    };
    let isolation = isolation.map(|isolation| {
        let isolation = match given.ignores_users {
            true => isolation.ignoring_users(),
            false => isolation,
        };
        let isolation = isolation.with_capabilities(given.capabilities);
        let isolation = isolation.with_sandbox_access(given.sandbox_access);
        let isolation = isolation.with_core_limit(given.core_bytes);
        let isolation = isolation.with_host_paths(given.host_paths.clone());
        let isolation = isolation.with_host_access(given.host_access.clone());
        let isolation = isolation.with_secrets_dir(given.secrets.clone());
        let isolation = isolation.with_seccomp_profiles(given.seccomp_profiles.clone());
        let isolation = isolation.with_networks(given.networks.clone());
        let isolation = isolation.with_docker(given.daemon.clone());
        isolation.with_images(given.images.clone())
    });
    let isolation = isolation.map_err(|why| {
        let hint =
            "remove it from isolation, or unset isolation to use the isolators that are available";
        Failure::new(Exit::Failed, why, hint)
    })?;
    let isolation = isolation.with_default_user(given.default_user.as_ref());
    let hint = "run the agent as root, or remove default_user";
    let isolation = isolation.map_err(|why| Failure::new(Exit::Failed, why, hint))?;
    let equipped = isolation.with_gpus(&given.gpus).map(Arc::new);
    equipped.map_err(|why| {
        let hint = "list only devices that this machine has; see docs/how-to/gpus.md";
        Failure::new(Exit::Failed, why, hint)
    })
}
