//! The request and response types of `/shoal/v1`, which the server and the CLI share, and its OpenAPI document.
//!
//! The documentation of a type or a field becomes its description in that document. Times are seconds since 1970.

pub mod agents;
pub mod backups;
pub mod chaos;
pub mod deployments;
pub mod drain;
pub mod events;
pub mod experiments;
pub mod frameworks;
pub mod images;
pub mod ingress;
pub mod jobs;
pub mod join_tokens;
pub mod keyring;
pub mod kv;
pub mod lifecycle;
pub mod limits;
pub mod maintenance;
pub mod member_events;
pub mod members;
pub mod named_volumes;
pub mod networks;
pub mod openapi;
pub mod overview;
pub mod placement;
pub mod published;
pub mod quorum;
pub mod responses;
pub mod roles;
pub mod rollouts;
pub mod runs;
pub mod scaling;
pub mod services;
pub mod session;
pub mod sites;
pub mod status;
pub mod targets;
pub mod tasks;
pub mod teams;
pub mod timeline;
pub mod tokens;
pub mod traefik;
pub mod upgrade;
pub mod volumes;
pub mod why;
