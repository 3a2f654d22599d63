//! One attempt to place or complete an order at an ACME server (RFC 8555).

use http::Method;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Error, Identifier, NewOrder,
    Order, OrderStatus, Problem, RetryPolicy,
};
use rcgen::{CertificateParams, DistinguishedName};
use shoal_api::HostPort;
use shoal_controllers::certificates::{Challenge, EncryptedKey, OpenOrder, Outcome};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::client::{self, Client, Options, Proxies};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_pki::ClusterKey;
use shoal_proxy::setup::Acme;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::account::{Registrar, has_type};
use crate::dns01::Solver;
use crate::records::{PrivateKey, verify};
use crate::rfc2136::Action;
use crate::transport::{Transport, other};
use crate::{limits, renewal_info};

const POLL: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(limits::ACME_POLL);

#[derive(Debug)]
pub(crate) struct Attempt {
    pub key: ClusterKey,
    pub acme: Acme,
    pub host: String,
    /// The host's order in the ledger. Without one, the attempt only places an order.
    pub order: Option<OpenOrder>,
    /// The HTTP ports of the agents that must answer the challenge.
    pub agents: Vec<HostPort>,
    /// Absent for the HTTP-01 challenge.
    pub solver: Option<Solver>,
    /// The chain of the host's certificate, if this server has issued it.
    pub current: Option<String>,
    /// Whether the attempt only asks when to renew that certificate.
    pub is_inquiry: bool,
}

impl Attempt {
    /// A panic is reported as a failure, so that its backoff protects the server's rate limit.
    pub async fn run(self, mailbox: Mailbox) -> Outcome {
        let joined = JoinSet::from_iter([self.outcome(mailbox)])
            .join_next()
            .await;
        joined
            .and_then(Result::ok)
            .unwrap_or_else(|| Outcome::Failed {
                error: "the ACME client crashed; see the log of the leader".to_owned(),
                retry_after: Some(limits::ACME_RATE_LIMITED),
                ends_order: false,
            })
    }

    async fn outcome(self, mailbox: Mailbox) -> Outcome {
        if self.is_inquiry {
            let chain = self.current.as_deref().unwrap_or_default();
            return Outcome::Advised(renewal_info::ask(&self.acme, chain).await);
        }
        let (host, transport) = (&self.host, Transport::new(&self.acme));
        let propagation = self
            .solver
            .as_ref()
            .map(Solver::propagation)
            .unwrap_or_default();
        let result = timeout(
            limits::ACME_ATTEMPT + propagation,
            self.advance(&mailbox, &transport),
        )
        .await;
        if let Some((solver, value)) = self.txt_record()
            && let Err(error) = solver.change(Action::Delete, host, value).await
        {
            tracing::warn!(
                host,
                error,
                "cannot delete the record of a DNS-01 challenge"
            );
        }
        result
            .unwrap_or(Err(Error::Timeout(None)))
            .unwrap_or_else(|error| {
                tracing::warn!(host, %error, "cannot obtain a certificate from the ACME server");
                counter(&catalogue::INGRESS_ISSUANCES, &["acme", "failed"]).increment(1);
                Outcome::Failed {
                    error: error
                        .to_string()
                        .replacen("API error", "the ACME server reports", 1),
                    retry_after: transport.retry_after(),
                    ends_order: ends_order(&error),
                }
            })
    }

    fn txt_record(&self) -> Option<(&Solver, &str)> {
        self.solver
            .as_ref()
            .zip(self.order.as_ref()?.dns_value.as_deref())
    }

    fn challenge_type(&self) -> ChallengeType {
        match self.solver {
            Some(_) => ChallengeType::Dns01,
            None => ChallengeType::Http01,
        }
    }

    async fn advance(&self, mailbox: &Mailbox, transport: &Transport) -> Result<Outcome, Error> {
        let (key, acme) = (&self.key, &self.acme);
        let account = Registrar {
            key,
            acme,
            mailbox,
            transport,
        }
        .account()
        .await?;
        let Some(open) = self.order.clone() else {
            return self.place(&account, transport).await.map(Outcome::Placed);
        };
        let mut order = account.order(open.url.clone()).await?;
        if order.state().status == OrderStatus::Pending {
            if let Some(challenge) = &open.challenge {
                // A master may have no route to an agent that the ACME server reaches.
                let _ = timeout(limits::CHALLENGE_WAIT, self.await_agents(challenge)).await;
            }
            if let Some((solver, value)) = self.txt_record() {
                solver
                    .change(Action::Add, &self.host, value)
                    .await
                    .map_err(other)?;
                sleep(solver.propagation()).await;
            }
            request_validation(&mut order, self.challenge_type()).await?;
            order.poll_ready(&POLL).await?;
        }
        match order.state().status {
            OrderStatus::Invalid => return Err(rejection(&mut order).await),
            OrderStatus::Ready => {
                let mut params = CertificateParams::new([self.host.clone()]).map_err(other)?;
                params.distinguished_name = DistinguishedName::new();
                let pair = open.key.pair(&self.key, &self.host).map_err(other)?;
                let request = params.serialize_request(&pair).map_err(other)?;
                order.finalize_csr(request.der()).await?;
            }
            OrderStatus::Pending | OrderStatus::Processing | OrderStatus::Valid => {}
        }
        let (chain, directory) = (
            order.poll_certificate(&POLL).await?,
            self.acme.directory.clone(),
        );
        let issued = verify(&self.key, &self.host, chain, open.key, Some(directory))
            .map_err(|why| permanent(&why))?;
        tracing::info!(
            host = self.host,
            "obtained a certificate from the ACME server"
        );
        counter(&catalogue::INGRESS_ISSUANCES, &["acme", "issued"]).increment(1);
        Ok(Outcome::Issued(issued))
    }

    async fn place(&self, account: &Account, transport: &Transport) -> Result<OpenOrder, Error> {
        let names = [Identifier::Dns(self.host.clone())];
        let replacing = match self.current.as_deref().and_then(renewal_info::identifier) {
            Some(id) => account.new_order(&NewOrder::new(&names).replaces(id)).await,
            None => Err(Error::Unsupported("no certificate is replaced")),
        };
        let mut order = match replacing {
            // The server has no renewal information, or knows that certificate under another account or as replaced.
            Err(_) if transport.retry_after().is_none() => {
                account.new_order(&NewOrder::new(&names)).await?
            }
            placed => placed?,
        };
        let mut open = OpenOrder {
            url: order.url().to_owned(),
            key: EncryptedKey::generate(&self.key, &self.host).map_err(other)?,
            challenge: None,
            dns_value: None,
        };
        if let Some(mut authorization) = order.authorizations().next().await.transpose()?
            && authorization.status == AuthorizationStatus::Pending
        {
            let challenge = authorization.challenge(self.challenge_type());
            let challenge = challenge.ok_or_else(|| {
                other("the ACME server does not offer the issuer's type of challenge")
            })?;
            let answer = challenge.key_authorization();
            if self.solver.is_some() {
                open.dns_value = Some(answer.dns_value());
            } else {
                open.challenge = Some(Challenge {
                    token: challenge.token.clone(),
                    key_authorization: answer.as_str().to_owned(),
                });
            }
        }
        Ok(open)
    }

    async fn await_agents(&self, challenge: &Challenge) {
        for agent in &self.agents {
            let url = format!(
                "http://{agent}/.well-known/acme-challenge/{}",
                shoal_http::query::encode(&challenge.token)
            );
            while fetch(&url)
                .await
                .is_none_or(|body| body != challenge.key_authorization.as_bytes())
            {
                sleep(limits::PAUSE).await;
            }
        }
    }
}

async fn fetch(url: &str) -> Option<Vec<u8>> {
    let client = Client::new(Options {
        proxies: Proxies::default(),
        ..Options::default()
    })
    .ok()?;
    let response = client
        .send(client.request(Method::GET, client::url(url).ok()?))
        .await;
    client::body(response.ok()?, limits::CHAIN_BYTES).await.ok()
}

async fn request_validation(order: &mut Order, kind: ChallengeType) -> Result<(), Error> {
    if let Some(mut authorization) = order.authorizations().next().await.transpose()?
        && let Some(mut challenge) = authorization.challenge(kind)
        && challenge.status == ChallengeStatus::Pending
    {
        challenge.set_ready().await?;
    }
    Ok(())
}

/// Why an order is invalid. Some servers give the reason only in its challenge.
async fn rejection(order: &mut Order) -> Error {
    let mut authorizations = order.authorizations();
    let authorization = authorizations.next().await.and_then(Result::ok);
    let problem = authorization.and_then(|it| it.challenges.iter().find_map(|it| it.error.clone()));
    let detail = problem.and_then(|problem| problem.detail);
    permanent(detail.as_deref().unwrap_or("the order is invalid"))
}

fn permanent(detail: &str) -> Error {
    Error::Api(Problem {
        r#type: None,
        detail: Some(detail.to_owned()),
        status: None,
        subproblems: Vec::new(),
    })
}

/// After other errors the next attempt resumes the order, whose certificate may exist already.
fn ends_order(error: &Error) -> bool {
    let Error::Api(problem) = error else {
        return false;
    };
    !has_type(error, "badNonce") && !matches!(problem.status, Some(429 | 500..))
}
