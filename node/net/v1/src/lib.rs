//! The request and response types of `/shoal/v1`, which the server and the CLI share, and its OpenAPI document.
//!
//! The documentation of a type or a field becomes its description in that document. Times are seconds since 1970.
//!
//! # Modules
//!
//! - `openapi`: generates the OpenAPI document.
//! - `responses`: the types that all routes share.
//! - `preparation`, `apply_sets`: prepare the definitions of an apply; label and prune sets.
//!
//! Each other module has the types of one resource, such as `services`, `agents` or `volumes`.

pub mod access_log;
pub mod agents;
pub mod apply_sets;
pub mod backups;
pub mod channels;
pub mod chaos;
pub mod consequences;
pub mod deployments;
pub mod drain;
pub mod enrollments;
pub mod events;
pub mod experiments;
pub mod frameworks;
pub mod images;
pub mod ingress;
pub mod jobs;
pub mod join_tokens;
pub mod keyring;
pub mod kv;
pub mod kv_access;
pub mod lifecycle;
pub mod limits;
pub mod local;
pub mod maintenance;
pub mod member_events;
pub mod members;
pub mod mounts;
pub mod named_volumes;
pub mod networks;
pub mod offsite;
pub mod openapi;
pub mod overview;
pub mod placement;
pub mod preparation;
pub mod project_operations;
pub mod projects;
pub mod published;
pub mod quorum;
pub mod reboots;
pub mod responses;
pub mod roles;
pub mod rollouts;
pub mod runs;
pub mod scaling;
pub mod secrets;
pub mod services;
pub mod session;
pub mod sites;
pub mod sso;
pub mod status;
pub mod targets;
pub mod tasks;
pub mod teams;
pub mod timeline;
pub mod tokens;
pub mod traefik;
pub mod traffic;
pub mod upgrade;
pub mod upgrade_rollout;
pub mod usage_history;
pub mod volumes;
pub mod why;

pub use shoal_document::warning;

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shoal_host::failure::ErrorCode;

    use crate::warning::Code;

    #[test]
    fn the_reference_lists_exactly_the_codes() {
        let page = include_str!("../../../../docs/reference/codes.md");
        let rows = page.lines().filter(|it| it.starts_with("| `"));
        let listed = rows.map(|it| {
            it.rsplit_once(" | ")
                .unwrap()
                .0
                .replace(['`', '|', ' '], "")
        });
        let errors = ErrorCode::ALL.iter().map(|it| it.as_str().to_owned());
        let warnings = Code::ALL
            .iter()
            .map(|it| format!("{}{}", json!(it), json!(it.class())).replace('"', ""));
        assert_eq!(
            Vec::from_iter(listed),
            Vec::from_iter(errors.chain(warnings))
        );
    }
}
