//! Health checks, readiness checks and informational checks.

use serde::Serialize;
use serde::de::Error;

use super::forms::{Forms, by_forms};
use super::scalar::Duration;
use super::task::Command;

/// Adds the keys that all checks have.
macro_rules! check {
    ($(#[$meta:meta])* pub struct $name:ident { $($keys:tt)* }) => {
        table! {
            $(#[$meta])*
            pub struct $name {
                /// Sends an HTTP GET request for this path, such as `"/health"`.
                pub http: Option<String>,
                /// Whether the request uses HTTPS. Default: false.
                pub tls: bool,
                /// The name of the port to check, or a port number. It is required if there are several ports.
                pub port: Option<PortRef>,
                /// The time between two checks. Default: `"5s"`.
                pub interval: Option<Duration>,
                /// How long one check may take. Default: 80% of `interval`, and at most `"20s"`.
                pub timeout: Option<Duration>,
                /// The time before the first check. Default: `"1s"`, or `interval` if that is shorter.
                pub delay: Option<Duration>,
                $($keys)*
            }
        }
    };
}

check! {
    /// A health check. Set one of `http`, `tcp`, `command` and `image`.
    pub struct Health {
        /// Opens a TCP connection.
        pub tcp: bool,
        /// Runs a command in the task, and passes if it exits with 0. A string runs in a shell, and a list needs none.
        pub command: Option<Command>,
        /// Runs the image's `HEALTHCHECK`, which also gives the defaults of `interval`, `timeout`, `grace` and `failures`.
        /// If the image has none, the check passes.
        pub image: bool,
        /// Failures are ignored for this long after the start, or until the first success. Default: `"1m"`.
        pub grace: Option<Duration>,
        /// The instance is replaced after this many consecutive failures. With 0 it is never replaced. Default: 3.
        pub failures: Option<u32>,
        /// With `failures = 0`, an update fails after this many consecutive failures of a new instance. Default: 3, or
        /// the retries of the image's check.
        pub update_failures: Option<u32>,
        /// Whether the check connects to `::1` in place of `127.0.0.1`. Default: false.
        pub ipv6: bool,
    }
}

check! {
    /// An informational check. Set one of `http`, `tcp` and `command`.
    pub struct Check {
        /// Opens a TCP connection.
        pub tcp: bool,
        /// Runs a command in the task.
        pub command: Option<Command>,
    }
}

check! {
    /// A readiness check. It cannot be combined with `check`.
    #[schemars(extend("required" = ["http"]))]
    pub struct Ready {
        /// The HTTP status codes that mean ready. Default: `[200]`.
        pub statuses: Vec<u16>,
        /// Whether an instance that stops passing the check leaves the routes and DNS until it passes again. It is not
        /// restarted. Default: false, so only the first success counts.
        pub continuous: bool,
        /// With `continuous`, an instance is unready after this many consecutive failures. Default: 3.
        pub failures: Option<u32>,
    }
}

/// Copies the keys that another kind of check shares with [`Check`].
macro_rules! shared_keys {
    ($name:ident: $($key:ident)*) => {
        impl From<&$name> for Check {
            fn from(own: &$name) -> Check {
                let mut check = Check::default();
                $(check.$key.clone_from(&own.$key);)*
                check
            }
        }

        impl From<Check> for $name {
            fn from(check: Check) -> $name {
                $name { $($key: check.$key,)* ..$name::default() }
            }
        }
    };
}

shared_keys!(Health: http tls port interval timeout delay tcp command);
shared_keys!(Ready: http tls port interval timeout delay);

/// The port that a check connects to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum PortRef {
    /// A key of `ports`.
    Name(String),
    /// A number in the task's network.
    Number(u16),
}

impl Forms for PortRef {
    const EXPECTED: &str = "the name of a port, or a number from 1 to 65535";

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        Ok(PortRef::Name(text.to_owned()))
    }

    fn integer<E: Error>(number: i128) -> Result<Self, E> {
        let port = u16::try_from(number).ok().filter(|port| *port != 0);
        port.map(PortRef::Number)
            .ok_or_else(|| Self::invalid(number))
    }
}

by_forms!(PortRef, |_| {
    "description": "The name of a port, or a port number.",
    "type": ["string", "integer"],
});
