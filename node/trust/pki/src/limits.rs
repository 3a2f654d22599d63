//! Lifetimes and sizes of certificates and tokens.

use std::time::Duration;

const DAY: u64 = 24 * 60 * 60;

/// How long a node's certificate is valid.
pub const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * DAY);
/// How long a CA certificate is valid.
pub const CA_LIFETIME: Duration = Duration::from_secs(3_650 * DAY);
/// Host names and addresses in one certificate.
pub const CERTIFICATE_HOSTS: usize = 32;
/// Characters in the name of a site.
pub const SITE_CHARACTERS: usize = 63;
/// How long the admin token of `shoal cluster init` and `shoal cluster restore` is valid.
pub const ADMIN_TOKEN_LIFETIME: Duration = Duration::from_secs(365 * DAY);
