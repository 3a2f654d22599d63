//! The cluster that a command talks to, as the global flags and the environment select it.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use shoal_host::control_socket::{ControlSocket, PACKAGED_DATA};
use shoal_host::failure::{Exit, Failure};
use shoal_host::text;
use shoal_pki::certificate::pem;

use crate::access::{Access, Active, Secret};
use crate::client::{self, Client};
use crate::context::{Context, parse_token};
use crate::contexts::{Contexts, Located, NODE_FILE};
use crate::limits::CONTEXT_BYTES;
use crate::transport::{Endpoint, Scheme};
use crate::verifier::Anchors;

/// The address of a command without `--addr` and without a context.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:5050";
/// The environment variable with an API token.
pub const TOKEN_VARIABLE: &str = "SHOAL_TOKEN";

static OF_PROCESS: OnceLock<Target> = OnceLock::new();

/// The global flags. No file is read before a client is built.
#[derive(Clone, Default)]
pub struct Target {
    /// `--addr` or `SHOAL_ADDR`.
    pub addresses: Option<String>,
    /// `--context` or `SHOAL_CONTEXT`.
    pub context: Option<String>,
    /// `--ca-file` or `SHOAL_CA_FILE`.
    pub ca_file: Option<PathBuf>,
    /// `--token-file`.
    pub token_file: Option<PathBuf>,
    /// `SHOAL_TOKEN`.
    pub token: Option<String>,
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Target({:?}, {:?})", self.addresses, self.context)
    }
}

/// The client for one master with this CA and this token, whatever the flags and the contexts say. `source` names
/// the token in errors.
///
/// # Errors
/// The address or the CA is invalid.
pub fn master_client(
    address: &str,
    ca: &str,
    token: &str,
    source: &str,
) -> Result<Client, Failure> {
    let anchors = Anchors::parse(ca);
    let anchors = anchors.map_err(|why| Failure::new(Exit::Failed, format!("the CA {why}"), ""))?;
    let access = Access {
        ca_file: Some(anchors),
        login: Some(Secret::token(token, source.to_owned())),
        ..Access::default()
    };
    Ok(Client::with(
        client::endpoints(&format!("https://{address}"))?,
        access,
    ))
}

/// The client that signs in or out with exactly this context, which need not be saved. Its request bodies hold
/// secrets, so it accepts only the servers that would get the context's token.
///
/// # Errors
/// The context is invalid, or an address does not use TLS.
pub fn sign_in_client(located: &Located, context: &Context) -> Result<Client, Failure> {
    let active = Active::signing_in(located.clone(), context.clone())?;
    let endpoints = active.endpoints.clone();
    if endpoints.iter().any(|it| it.scheme != Scheme::Https) {
        let hint = "pass --addr https://HOST:PORT";
        return Err(Failure::new(Exit::Usage, "signing in needs TLS", hint));
    }
    let access = Access {
        context: Some(active),
        ..Access::default()
    };
    Ok(Client::with(endpoints, access))
}

/// The socket of a running agent that is not a master. A task keeps the other defaults, because the socket refuses it.
fn packaged_socket() -> Option<Vec<Endpoint>> {
    let socket = ControlSocket::open(Path::new(PACKAGED_DATA)).ok()?;
    let is_default = !socket.master_marker().exists()
        && std::env::var_os("MESOS_SANDBOX").is_none()
        && socket.is_listening();
    is_default.then(|| vec![Endpoint::socket(PACKAGED_DATA)])
}

impl Target {
    /// Makes it the target of this process, unless there is one, and returns that target.
    pub fn install(self) -> &'static Target {
        OF_PROCESS.get_or_init(|| self)
    }

    /// The target of this process with other addresses, for a command that finds them in a file.
    pub fn at(addresses: String) -> Target {
        Target {
            addresses: Some(addresses),
            ..OF_PROCESS.get().cloned().unwrap_or_default()
        }
    }

    /// The client for `--addr`, or else for the context, or else for [`DEFAULT_ADDRESS`]. Root without a token
    /// gets the control socket of a packaged agent in a site.
    ///
    /// # Errors
    /// [`Exit::Usage`]: an address, the context, the token or the CA file is invalid.
    pub fn client(&self) -> Result<Client, Failure> {
        let given = self
            .addresses
            .as_deref()
            .map(client::endpoints)
            .transpose()?;
        let is_plain = |all: &Vec<Endpoint>| all.iter().all(|it| it.scheme != Scheme::Https);
        // A plain connection does not load the default context, so a damaged one cannot fail it.
        let located = match self.context.is_none() && given.as_ref().is_some_and(is_plain) {
            true => None,
            false => self.located()?,
        };
        let is_unchosen = self.context.is_none()
            && located
                .as_ref()
                .is_none_or(|it| it.path.ends_with(NODE_FILE));
        let access = self.access(located)?;
        let has_secret =
            access.login.is_some() || access.context.as_ref().is_some_and(Active::has_token);
        let given = given.or_else(|| (is_unchosen && !has_secret).then(packaged_socket)?);
        let endpoints = match (given, &access.context) {
            (Some(given), _) => given,
            (None, Some(context)) => context.endpoints.clone(),
            (None, None) => client::endpoints(DEFAULT_ADDRESS)?,
        };
        Ok(Client::with(endpoints, access))
    }

    /// The client for a TLS node that listens on `address` on this machine. Like a loopback address, it gets the
    /// context's token whatever its roles are.
    ///
    /// # Errors
    /// As [`Target::client`].
    pub fn local_node(&self, mut address: SocketAddr) -> Result<Client, Failure> {
        match address.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
            IpAddr::V4(_) | IpAddr::V6(_) => {}
        }
        let mut access = self.access(self.located()?)?;
        access.local_node = Some(address);
        let endpoints = client::endpoints(&format!("https://{address}"))?;
        Ok(Client::with(endpoints, access))
    }

    /// Without `--context`, selects the context beside a node's configuration file, if there is one.
    #[must_use]
    pub fn beside(&self, config: &Path) -> Target {
        let path = std::path::absolute(config).ok();
        let own = path.and_then(|path| Located::of_node(path.parent()?));
        Target {
            context: self.context.clone().or(own.map(|it| it.label)),
            ..self.clone()
        }
    }

    /// The context of `--context`, or else the default one.
    ///
    /// # Errors
    /// It does not exist.
    pub fn located(&self) -> Result<Option<Located>, Failure> {
        let contexts = Contexts::of_user();
        match &self.context {
            Some(text) => contexts.find(text).map(Some),
            None => contexts.default_context(),
        }
    }

    /// The token of `--token-file`, or else of `SHOAL_TOKEN`, and where it came from.
    ///
    /// # Errors
    /// It cannot be read, or is not a token.
    pub fn token(&self) -> Result<Option<(String, String)>, Failure> {
        let (text, source) = match (&self.token_file, &self.token) {
            (Some(file), _) if file.as_os_str() == "-" => (
                text::read(std::io::stdin(), CONTEXT_BYTES),
                "standard input".to_owned(),
            ),
            (Some(file), _) => (
                text::read_file(file, CONTEXT_BYTES),
                file.display().to_string(),
            ),
            (None, Some(token)) => (Ok(token.clone()), TOKEN_VARIABLE.to_owned()),
            (None, None) => return Ok(None),
        };
        // A token that is typed in place of the file's name must not be echoed.
        let source = match source.starts_with("shoal_api_") {
            true => "--token-file, which takes the name of a file".to_owned(),
            false => source,
        };
        let token = text.map_err(|error| error.to_string());
        match token.and_then(|text| parse_token(&text)) {
            Ok(token) => Ok(Some((token, source))),
            Err(why) => {
                let why = format!("cannot read a token from {source}: {why}");
                Err(Failure::new(Exit::Usage, why, ""))
            }
        }
    }

    /// The certificates of `--ca-file`, in PEM.
    ///
    /// # Errors
    /// The file cannot be read or has no certificate.
    pub fn ca(&self) -> Result<Option<String>, Failure> {
        let to_pem = |anchors: Anchors| anchors.certificates().iter().map(|it| pem(it)).collect();
        Ok(self.anchors()?.map(to_pem))
    }

    fn anchors(&self) -> Result<Option<Anchors>, Failure> {
        let Some(file) = &self.ca_file else {
            return Ok(None);
        };
        let text = text::read_file(file, CONTEXT_BYTES).map_err(|error| error.to_string());
        let parse = |text: String| Anchors::parse(&text).map_err(|why| format!("the file {why}"));
        text.and_then(parse).map(Some).map_err(|why| {
            let why = format!("--ca-file {}: {why}", file.display());
            Failure::new(
                Exit::Usage,
                why,
                "`shoal context show --ca` prints a cluster's CA",
            )
        })
    }

    fn access(&self, located: Option<Located>) -> Result<Access, Failure> {
        let token = self
            .token()?
            .map(|(token, source)| Secret::token(&token, source));
        Ok(Access {
            context: located.map(Active::load).transpose()?,
            ca_file: self.anchors()?,
            login: token.or_else(client::credential),
            local_node: None,
        })
    }
}
