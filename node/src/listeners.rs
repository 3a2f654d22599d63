//! Binds a node's HTTP and DNS ports, and serves them.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::{Request, StatusCode};
use shoal_config::node::NodeConfig;
use shoal_host::failure::{Exit, Failure};
use shoal_host::socket_owner::Accepted;
use shoal_host::stop::{self, Stopper};
use shoal_http::reply;
use shoal_http::server::{self, Encrypted, Ends, Https, Listener};
use shoal_pki::TrustStore;
use shoal_serve_core::authentication::TokenOptional;
use shoal_serve_core::identity;
use shoal_serve_core::route::{self, Door, Endpoint, Own};
use shoal_serve_core::state::Api;
use shoal_serve_kv::zookeeper::{self, Port};
use shoal_serve_native::dns;
use tokio::net::TcpListener;

use crate::dispatch;

/// Ports that are bound and not served yet.
#[derive(Debug)]
pub struct Listeners {
    http: Vec<(Door, Vec<Listener>)>,
    dns: Option<dns::Sockets>,
    serf: Option<TcpListener>,
    /// The ZooKeeper port, which is served once the master has started.
    pub zookeeper: Option<Port>,
}

impl Listeners {
    /// Binds the ports. With a trust store, all HTTP ports except `plain_http` use TLS.
    pub async fn bind(
        config: &NodeConfig,
        trust: Option<&TrustStore>,
    ) -> Result<Listeners, Failure> {
        let https = trust.map(|trust| Https::new(trust, config.https_certificate.clone()));
        let https = https.transpose().map_err(|error| {
            let error = format!("cannot use the node's key for HTTPS: {error}");
            Failure::new(Exit::Failed, error, "")
        })?;
        let zookeeper = bind_zookeeper(config, https.as_ref())?;
        let listen =
            |flag, address, https| bind(flag, address).map(|socket| Listener { socket, https });
        let mut api = Vec::new();
        for address in std::iter::once(&config.http.bind).chain(&config.other_http) {
            api.push(listen("--http", *address, https.clone())?);
        }
        if let Some(address) = config.plain.http {
            api.push(listen("--plain-http", address, None)?);
        }
        let mut http = vec![(Door::Node, api)];
        if config.roles.agent {
            let bridge = config.isolation.networks.subnet;
            let on_bridge =
                move |from| matches!(from, IpAddr::V4(from) if bridge.is_on_bridge(from));
            let https = https.map(|https| {
                https.exempting(move |ends, request| is_local_executor(ends, on_bridge, request))
            });
            let listener = listen("--agent-http", config.agent_http.bind, https)?;
            http.push((Door::Agent, vec![listener]));
        }
        let mut dns = None;
        if let Some(address) = config.dns {
            let sockets = dns::bind(address).await;
            dns = Some(sockets.map_err(|error| cannot_listen("--dns", address, &error))?);
        }
        let serf = config
            .plain
            .serf_rpc
            .map(|address| bind("--serf-rpc", address));
        Ok(Listeners {
            serf: serf.transpose()?,
            http,
            dns,
            zookeeper,
        })
    }

    /// Starts to answer. The result stops the HTTP listeners.
    pub fn serve(self, config: &NodeConfig, api: &Arc<Api>) -> Stopper {
        let (stopper, stopped) = stop::pair();
        let tokens = (!config.require_executor_tokens).then_some(TokenOptional);
        shoal_serve_mesos::libprocess::start(api, &config.data, tokens, &stopped);
        for (door, listeners) in self.http {
            let api = Arc::clone(api);
            let trusts_executors = door == Door::Agent && !config.require_executor_tokens;
            let handler = move |from, mut request: Request<_>| {
                // Once TLS is enforced, plain requests reach the agent's port only from this machine.
                if trusts_executors && request.extensions().get::<Encrypted>().is_none() {
                    request.extensions_mut().insert(TokenOptional);
                }
                let api = Arc::clone(&api);
                async move {
                    if let Err(why) = check_local_user(&api, door, from, request.uri().path()) {
                        let hint = "it runs as root, so it admits only root and the user who started it with sudo";
                        return reply::problem(StatusCode::FORBIDDEN, why, "", hint);
                    }
                    dispatch::handle(api, door, from, request).await
                }
            };
            tokio::spawn(server::serve_all(listeners, handler, stopped.clone()));
        }
        shoal_serve_serf::start(self.serf, api, &stopped);
        if let Some(sockets) = self.dns {
            let domain = config.dns_domain.clone();
            tokio::spawn(dns::serve(sockets, domain, Arc::clone(api)));
        }
        stopper
    }
}

/// Applies `dev_user` to the current request. Monitoring and the calls of executors, which run as their tasks' users,
/// cannot start a command.
fn check_local_user(api: &Api, door: Door, from: SocketAddr, path: &str) -> Result<(), String> {
    let Some(user) = api.policy.local_user else {
        return Ok(());
    };
    let is_open = matches!(
        route::route(door, path).map(|it| it.endpoint),
        Some(
            Endpoint::Health
                | Endpoint::Metrics
                | Endpoint::Own(Own::Executor)
                | Endpoint::Driver(Door::Agent)
        )
    );
    if is_open {
        return Ok(());
    }
    let to = server::local_address().ok_or("the connection has no local address")?;
    Accepted { from, to }.check_owner(user)
}

/// Binds the ZooKeeper ports, if this node is a master that has any.
fn bind_zookeeper(config: &NodeConfig, https: Option<&Https>) -> Result<Option<Port>, Failure> {
    let (kv, mut listeners) = (&config.kv, Vec::new());
    for (flag, address, tls_key) in [
        (
            "--zookeeper",
            kv.zookeeper,
            kv.uses_tls.then_some("zookeeper_tls"),
        ),
        (
            "--zookeeper-tls-address",
            kv.tls_address,
            Some("zookeeper_tls_address"),
        ),
    ] {
        let Some(address) = address.filter(|_| config.roles.master) else {
            continue;
        };
        if let (Some(key), None) = (tls_key, https) {
            let error = format!("`{key}` needs the certificate of a TLS cluster");
            return Err(Failure::new(
                Exit::Usage,
                error,
                format!("set `tls = true`, or remove `{key}`"),
            ));
        }
        if !(address.ip().is_loopback() || config.tls || config.insecure) {
            let error = format!(
                "`zookeeper` is {address}, but a node without TLS serves only its own machine"
            );
            let hint = "set `tls = true` or `insecure = true`, or use a loopback address";
            return Err(Failure::new(Exit::Usage, error, hint));
        }
        let socket = server::bind(address).and_then(|socket| socket.into_std());
        let socket = socket.map_err(|error| cannot_listen(flag, address, &error))?;
        listeners.push((socket, tls_key.and(https).map(Https::acceptor)));
    }
    let settings = zookeeper::Settings {
        plain: kv.zookeeper.filter(|_| !kv.uses_tls),
        secure: kv.tls_address.or(kv.zookeeper.filter(|_| kv.uses_tls)),
        anonymous: kv.anonymous.clone(),
        frame_bytes: kv.frame_bytes,
        max_session_timeout: kv.max_session_timeout,
        write_rate: kv.write_rate,
    };
    Ok((!listeners.is_empty()).then_some(Port {
        listeners,
        settings,
    }))
}

/// Whether a request is a Mesos executor's call from this machine. Executors speak plain HTTP to their agent. They
/// use the operator API for nested containers, and then always send their token.
fn is_local_executor<B>(
    ends: Ends,
    on_bridge: impl Fn(IpAddr) -> bool,
    request: &Request<B>,
) -> bool {
    let (from, to) = (ends.from.ip().to_canonical(), ends.to.ip().to_canonical());
    let endpoint = route::route(Door::Agent, request.uri().path()).map(|it| it.endpoint);
    let has_token = identity::token(request.headers()).is_some();
    let is_executor = endpoint == Some(Endpoint::Own(Own::Executor))
        || endpoint == Some(Endpoint::Driver(Door::Agent))
        || endpoint == Some(Endpoint::Own(Own::Operator)) && has_token;
    is_executor && (from.is_loopback() || from == to || on_bridge(from))
}

/// Binds a TCP port that `flag` configures.
pub fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener, Failure> {
    server::bind(address).map_err(|error| cannot_listen(flag, address, &error))
}

/// The error for a port that cannot be bound, with a hint.
pub fn cannot_listen(flag: &str, address: SocketAddr, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        io::ErrorKind::AddrNotAvailable => format!(
            "no interface of this machine has that address: set {flag} to a local one (`ip address`), and use an \
             --advertise flag for the public one"
        ),
        _ => format!("another process may be using it: set a different address with {flag}"),
    };
    let error = format!("cannot listen on {address}: {error}");
    Failure::new(Exit::Failed, error, hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_executors_on_this_machine_may_skip_tls() {
        let bridge: IpAddr = [172, 31, 128, 2].into();
        for (from, path, token, expected) in [
            ("10.0.0.1", "/api/v1/executor", false, true),
            ("127.0.0.1", "/slave(1)/api/v1/executor", true, true),
            ("172.31.128.2", "/api/v1/executor", true, true),
            ("::ffff:10.0.0.1", "/api/v1", true, true),
            ("10.0.0.2", "/api/v1/executor", true, false),
            ("10.0.0.1", "/slave(1)/mesos.internal.X", false, true),
            ("10.0.0.2", "/slave(1)/mesos.internal.X", false, false),
            ("10.0.0.1", "/api/v1", false, false),
            ("10.0.0.1", "/state", true, false),
            ("10.0.0.1", "/files/read", true, false),
        ] {
            let ends = Ends {
                from: SocketAddr::new(from.parse().unwrap(), 40_000),
                to: "10.0.0.1:5051".parse().unwrap(),
            };
            let mut request = Request::post(path);
            if token {
                request = request.header("authorization", "Bearer t");
            }
            let found = is_local_executor(ends, |it| it == bridge, &request.body(()).unwrap());
            assert_eq!(found, expected, "{from} {path}");
        }
    }
}
