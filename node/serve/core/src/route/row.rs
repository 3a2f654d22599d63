//! The columns of the route tables, and the macro that declares their rows.

use http::Method;
use shoal_auth::credentials::Realm;

use super::needs::{Need, Wanted};
use super::{Door, Endpoint};

/// One row of a route table. No column has a default.
#[derive(Debug)]
pub struct Route {
    /// The accepted methods. GET implies HEAD.
    pub methods: &'static [&'static str],
    /// The same as the value of an `Allow` header.
    pub allow: &'static str,
    /// The path and its aliases. `{name}` matches one segment, and `{name..}` one or more.
    pub(super) paths: &'static [&'static str],
    /// What a token needs. Of two entries, the first is for GET and HEAD, and the second for other methods.
    pub(super) token: &'static [Need],
    /// The ACL check that precedes the handler.
    pub acl: Wanted,
    pub(super) password: Password,
    pub(super) audit: Audit,
    pub(super) listener: Listener,
    pub(super) headers: Headers,
    /// The `endpoint` label of the HTTP metrics.
    pub label: &'static str,
    /// Builds the endpoint from the names in the path.
    pub(super) endpoint: fn([String; 2]) -> Endpoint,
}

/// The realm in which a caller authenticates with `--credentials`. Source: the realms of Mesos' endpoints.
#[derive(Clone, Copy, Debug)]
pub(super) enum Password {
    /// None: the route is public, or its handler authenticates the caller.
    Open,
    /// The read-only realm for GET and HEAD, and the read-write realm for other methods.
    Method,
    /// The read-write realm.
    Write,
    /// The realm of frameworks.
    Frameworks,
}

/// Which permitted requests enter the audit log. Refused requests always do.
#[derive(Clone, Copy, Debug)]
pub(super) enum Audit {
    /// Those with an accepted method other than GET.
    Writes,
    /// All: reading is sensitive.
    Always,
    /// Those with a query, which makes a GET a change.
    Query,
    /// None, unless the handler records one: the body decides, or the request changes nothing of note.
    Handler,
}

/// The listeners that serve a route.
#[derive(Clone, Copy, Debug)]
pub(super) enum Listener {
    Node,
    Agent,
    Both,
}

/// The optional response headers of a route.
#[derive(Clone, Copy, Debug)]
pub(super) enum Headers {
    /// Neither kind.
    Plain,
    /// CORS, for the console of another master.
    Cors,
    /// The masters and CAs, for a client that updates its context.
    Masters,
    /// Both kinds.
    All,
}

impl Route {
    /// Whether it accepts a method.
    pub fn accepts(&self, method: &Method) -> bool {
        let name = if is_read(method) {
            "GET"
        } else {
            method.as_str()
        };
        self.methods.contains(&name)
    }

    pub(crate) fn need(&self, method: &Method) -> Need {
        match is_read(method) {
            true => self.token[0],
            false => self.token[self.token.len() - 1],
        }
    }

    pub(crate) fn realm(&self, method: &Method) -> Option<Realm> {
        match self.password {
            Password::Open => None,
            Password::Method if is_read(method) => Some(Realm::ReadOnly),
            Password::Method | Password::Write => Some(Realm::ReadWrite),
            Password::Frameworks => Some(Realm::Frameworks),
        }
    }

    /// Whether the audit log records a request that is not refused.
    pub fn is_audited(&self, method: &Method, query: Option<&str>) -> bool {
        match self.audit {
            Audit::Writes => !is_read(method) && self.accepts(method),
            Audit::Always => true,
            Audit::Query => query.is_some(),
            Audit::Handler => false,
        }
    }

    pub(super) fn is_served_on(&self, door: Door) -> bool {
        match self.listener {
            Listener::Node => door == Door::Node,
            Listener::Agent => door == Door::Agent,
            Listener::Both => true,
        }
    }

    pub(crate) fn allows_cors(&self) -> bool {
        matches!(self.headers, Headers::Cors | Headers::All)
    }

    pub(crate) fn reports_masters(&self) -> bool {
        matches!(self.headers, Headers::Masters | Headers::All)
    }
}

fn is_read(method: &Method) -> bool {
    method == Method::GET || method == Method::HEAD
}

/// Declares a table of [`Route`]s. Each block starts with the function that turns its rows' values into an
/// [`Endpoint`]. The identifiers before a row's `=>` bind the names in its path.
macro_rules! routes {
    ($($handler:expr => {$(
        $method:ident $(| $other:ident)* $($path:literal)|+ $read:ident $(/ $write:ident)?
        $acl:ident $(($object:expr))? $password:ident $audit:ident $listener:ident $headers:ident
        $label:literal $($name:ident)* => $value:expr;
    )*})*) => {
        &[$($(Route {
            methods: &[stringify!($method) $(, stringify!($other))*],
            allow: concat!(stringify!($method) $(, ", ", stringify!($other))*),
            paths: &[$($path),+],
            token: &[$read $(, $write)?],
            acl: $acl $(($object))?,
            password: $crate::route::row::Password::$password,
            audit: $crate::route::row::Audit::$audit,
            listener: $crate::route::row::Listener::$listener,
            headers: $crate::route::row::Headers::$headers,
            label: $label,
            endpoint: |[$($name,)* ..]| {
                let handler: fn(_) -> Endpoint = $handler;
                handler($value)
            },
        },)*)*]
    };
}
pub(super) use routes;
