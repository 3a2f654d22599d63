//! Decides, for each connection, how the server is verified and which secret it receives.
//!
//! A secret is a request header, and a request is sent only after the handshake that its [`Attempt`] demands. A server
//! that fails one attempt is dialled again under the next, which carries no secret of the context.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use shoal_auth::credentials::Credential;
use shoal_host::failure::Failure;
use shoal_http::client::Response;

use crate::context::{self, Context};
use crate::contexts::{GET_CONTEXT, Located};
use crate::discovery::{self, Discovery};
use crate::transport::{Endpoint, Request, Scheme, Unanswered};
use crate::verifier::{Accepted, Anchors, Verdict, Verifier};

/// The certificates and secrets of a client. The default has none.
#[derive(Debug, Default)]
pub struct Access {
    pub context: Option<Active>,
    /// From `--ca-file`. It applies to servers outside the context's cluster.
    pub ca_file: Option<Anchors>,
    /// From `--token-file`, `SHOAL_TOKEN` or `--credential`. It takes the place of the context's token.
    pub login: Option<Secret>,
    /// This machine's own node, which counts as loopback.
    pub local_node: Option<SocketAddr>,
}

/// A loaded context.
#[derive(Debug)]
pub struct Active {
    pub endpoints: Vec<Endpoint>,
    located: Located,
    context: Context,
    anchors: Option<Anchors>,
    token: Option<Secret>,
    is_refreshed: AtomicBool,
    is_signing_in: bool,
}

/// The value of an `Authorization` header.
#[derive(Clone)]
pub struct Secret {
    header: String,
    /// Where a token came from. `None` for a credential.
    source: Option<String>,
}

/// One way to connect.
struct Attempt<'a> {
    /// `None` stands for the machine's CA certificates, or for plain HTTP.
    trust: Option<(&'a Anchors, Accepted)>,
    secret: Option<&'a Secret>,
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    pub fn token(token: &str, source: String) -> Secret {
        Secret {
            header: format!("Bearer {token}"),
            source: Some(source),
        }
    }

    pub fn credential(credential: &Credential) -> Secret {
        Secret {
            header: credential.header(),
            source: None,
        }
    }
}

impl Active {
    pub fn load(located: Located) -> Result<Active, Failure> {
        let context = Context::load(&located.path)?;
        Active::new(located, context)
    }

    /// A context whose file is not refreshed, and whose refusals keep the master's hint.
    pub fn signing_in(located: Located, context: Context) -> Result<Active, Failure> {
        Ok(Active {
            is_refreshed: AtomicBool::new(true),
            is_signing_in: true,
            ..Active::new(located, context)?
        })
    }

    fn new(located: Located, context: Context) -> Result<Active, Failure> {
        let invalid = |why: String| context::invalid(&located.label, &why);
        let source = format!("context {}", located.label);
        Ok(Active {
            endpoints: context.endpoints().map_err(invalid)?,
            anchors: context.anchors().map_err(invalid)?,
            token: context.token.as_ref().map(|it| Secret::token(it, source)),
            is_refreshed: AtomicBool::new(false),
            is_signing_in: false,
            located,
            context,
        })
    }

    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    pub fn label(&self) -> &str {
        &self.located.label
    }

    fn refresh(&self, response: &Response, master: &Endpoint) {
        if let Some(discovery) = Discovery::read(response.headers())
            && !self.is_refreshed.swap(true, Ordering::Relaxed)
        {
            // A failed save is ignored: this command does not need it, and the next one retries.
            discovery.save(&self.located.path, &self.context, master);
        }
    }
}

impl Access {
    /// The certificates of `--ca-file`, or else those of the context, in PEM.
    pub fn ca(&self) -> Option<String> {
        let given = self.ca_file.as_ref().map(|it| it.certificates().iter());
        let given = given.map(|all| all.map(|it| shoal_pki::certificate::pem(it)).collect());
        given.or_else(|| self.context.as_ref()?.context.ca.clone())
    }

    /// Sends a request. For a status of 401 or 403, also returns advice about the token.
    pub fn send(
        &self,
        endpoint: &Endpoint,
        request: &Request<'_>,
        patience: Duration,
    ) -> Result<(Response, Option<String>), Unanswered> {
        let resolved = endpoint.resolve()?;
        let is_local = |it: &SocketAddr| {
            it.ip().is_loopback()
                || Some(*it) == self.local_node
                || (endpoint.scheme == Scheme::Https && source_address(*it) == Some(it.ip()))
        };
        let attempts = self.attempts(endpoint, resolved.iter().all(is_local))?;
        let listed = self.listing(endpoint);
        let mut failure = None;
        for Attempt { trust, secret } in attempts {
            let mut request = request.clone();
            let secret = secret.filter(|_| !request.is_anonymous);
            let login = secret.map(|secret| ("authorization", secret.header.clone()));
            request.headers.extend(login);
            let stale = listed.filter(|it| !it.is_refreshed.load(Ordering::Relaxed));
            if stale.is_some() && trust.is_some() && !request.is_anonymous {
                request
                    .headers
                    .push((discovery::REQUEST_HEADER, "1".to_owned()));
            }
            let verifier =
                trust.map(|(anchors, accepted)| Verifier::new(anchors.clone(), accepted));
            let tls = verifier.as_ref().map(Verifier::config);
            let sent = endpoint.send(&resolved, tls, &request, patience);
            let verdict = verifier.and_then(|verifier| verifier.verdict());
            match sent {
                Ok(response) => {
                    if let (Some(context), Some(Verdict::Master)) = (stale, verdict) {
                        context.refresh(&response, endpoint);
                    }
                    let advice = self.advice(response.status().as_u16(), secret, endpoint);
                    return Ok((response, advice));
                }
                Err(failed) if !failed.is_untrusted => return Err(failed),
                // Keep an earlier verdict about a node of the cluster, which is more informative.
                Err(_)
                    if matches!(
                        failure,
                        Some((Some(Verdict::NotMaster | Verdict::Invalid(_)), _))
                    ) => {}
                Err(failed) => failure = Some((verdict, failed)),
            }
        }
        let (verdict, failed) = failure.expect("there is at least one attempt");
        Err(untrusted(failed, verdict, listed))
    }

    /// Whether the context or `--ca-file` has the CA of a cluster.
    pub fn has_cluster_ca(&self) -> bool {
        let of_context = self.context.iter().flat_map(|context| &context.anchors);
        let mut all = of_context.chain(&self.ca_file);
        all.any(|anchors| anchors.domains().next().is_some())
    }

    /// The context, if the endpoint is one of its addresses.
    fn listing(&self, endpoint: &Endpoint) -> Option<&Active> {
        let context = self.context.as_ref();
        context.filter(|context| context.endpoints.contains(endpoint))
    }

    fn attempts(
        &self,
        endpoint: &Endpoint,
        is_local: bool,
    ) -> Result<Vec<Attempt<'_>>, Unanswered> {
        let login = self.login.as_ref();
        let attempt = |trust, secret| Attempt { trust, secret };
        if endpoint.scheme != Scheme::Https {
            return match login.and_then(|login| login.source.as_ref()) {
                Some(source) if endpoint.scheme == Scheme::Implicit && !is_local => {
                    let why = format!(
                        "the token from {source} was not sent, because the address has no TLS"
                    );
                    let hint = format!(
                        "use https://{endpoint}, or http://{endpoint} to send the token unencrypted"
                    );
                    Err(Unanswered::refused(why, hint))
                }
                Some(_) | None => Ok(vec![attempt(None, login)]),
            };
        }
        let masters = Accepted {
            any_node: is_local,
            named_node: false,
            named_proxy: false,
        };
        let addressed = Accepted {
            any_node: is_local || login.is_none(),
            named_node: true,
            named_proxy: true,
        };
        let mut attempts = Vec::new();
        if let Some(context) = &self.context {
            let (anchors, secret) = (context.anchors.as_ref(), login.or(context.token.as_ref()));
            if context.endpoints.contains(endpoint) {
                let listed = Accepted {
                    named_proxy: true,
                    ..masters
                };
                return Ok(vec![attempt(anchors.map(|it| (it, listed)), secret)]);
            }
            if let Some(anchors) = anchors {
                attempts.push(attempt(Some((anchors, masters)), secret));
                attempts.push(attempt(Some((anchors, addressed)), login));
            }
        }
        attempts.push(attempt(
            self.ca_file.as_ref().map(|it| (it, addressed)),
            login,
        ));
        Ok(attempts)
    }

    fn advice(&self, status: u16, sent: Option<&Secret>, endpoint: &Endpoint) -> Option<String> {
        if self.context.as_ref().is_some_and(|it| it.is_signing_in) {
            return None;
        }
        let withheld = self.context.as_ref().filter(|it| it.token.is_some());
        match (status, sent.map(|secret| &secret.source), withheld) {
            (401, Some(_), Some(active))
                if self.login.is_none() && active.context.is_signed_in() =>
            {
                Some("sign in again with `shoal login`".to_owned())
            }
            (401, Some(Some(source)), _) => Some(format!(
                "replace the token from {source}: an admin creates one with `shoal token create`, and root on a \
                 master with `shoal cluster admin-token`"
            )),
            (403, Some(Some(source)), _) => Some(format!("the token is from {source}")),
            (401, None, Some(context)) => Some(format!(
                "the token of context {} is sent only over TLS to the masters of its cluster; for {endpoint}, pass \
                 --token-file or set SHOAL_TOKEN",
                context.label()
            )),
            (401, None, None) if endpoint.scheme == Scheme::Https => Some(format!(
                "no token was sent; run `shoal login`, pass --context, --token-file or --credential, or set SHOAL_TOKEN; {GET_CONTEXT}"
            )),
            _ => None,
        }
    }
}

/// This machine's address on the route to another. Connecting a UDP socket sends nothing.
pub fn source_address(to: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match to {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Explains a rejected certificate.
fn untrusted(failed: Unanswered, verdict: Option<Verdict>, listed: Option<&Active>) -> Unanswered {
    let other_ca =
        "pass the cluster's context with --context, or its CA certificate with --ca-file";
    let (why, hint) = match (verdict, listed) {
        (Some(Verdict::NotMaster), _) => (
            "its certificate does not have the master role".to_owned(),
            "use the address of a master, or run the command on that node; if an agent has moved since it last reached a master, use its node name as the host",
        ),
        (Some(Verdict::Invalid(why)), _) => (why, "check the address and this machine's clock"),
        (Some(Verdict::UnknownCa), Some(context)) => (
            format!(
                "its certificate is not signed by the CA of context {}",
                context.label()
            ),
            "the address belongs to another cluster, or the cluster was created again; copy its current admin.toml",
        ),
        (Some(Verdict::UnknownCa), None) => (
            "its certificate is not signed by the CA in --ca-file".to_owned(),
            other_ca,
        ),
        (Some(Verdict::Master | Verdict::Other) | None, _) => (failed.why, other_ca),
    };
    Unanswered::refused(why, hint)
}

#[cfg(test)]
mod tests;
