//! One attempt to obtain a certificate from an ACME server with the HTTP-01 challenge (RFC 8555).

use http::Method;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Error, Identifier, Key, NewOrder,
    Order, OrderStatus, Problem, RetryPolicy,
};
use rcgen::{CertificateParams, DistinguishedName};
use rustls::pki_types::PrivatePkcs8KeyDer;
use shoal_api::HostPort;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::client::{self, Client, Options, Proxies};
use shoal_ingress::config::Challenge;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::update;
use shoal_pki::ClusterKey;
use shoal_proxy::setup::{Acme, Settings};
use tokio::time::{sleep, timeout};

use crate::limits;
use crate::records::{AccountRecord, EncryptedKey, HostRecord, Issued, OpenOrder, now};
use crate::transport::{Transport, other};

const POLL: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(limits::ACME_POLL);

pub(crate) struct Attempt {
    pub mailbox: Mailbox,
    pub key: ClusterKey,
    pub acme: Acme,
    pub host: String,
    /// The host's order in the ledger. The attempt writes nothing once the ledger has another.
    pub order: Option<OpenOrder>,
    /// The HTTP ports of the agents that must answer the challenge.
    pub agents: Vec<HostPort>,
}

impl Attempt {
    /// Stores the certificate or the failure.
    pub async fn run(mut self) {
        let transport = Transport::new(&self.acme);
        let result = timeout(limits::ACME_ATTEMPT, self.obtain(&transport)).await;
        let (host, result) = (&self.host, result.unwrap_or(Err(Error::Timeout(None))));
        match &result {
            Ok(_) => tracing::info!(host, "obtained a certificate from the ACME server"),
            Err(error) => {
                tracing::warn!(host, %error, "cannot obtain a certificate from the ACME server")
            }
        }
        let label = if result.is_ok() { "issued" } else { "failed" };
        counter(&catalogue::INGRESS_ISSUANCES, &["acme", label]).increment(1);
        let stored = self.change(|record| match &result {
            Ok(issued) => record.succeed(issued.clone(), now()),
            Err(error) => {
                record.order.take_if(|_| ends_order(error));
                let text = error
                    .to_string()
                    .replacen("API error", "the ACME server reports", 1);
                record.fail(&text, transport.retry_after(), now());
            }
        });
        if let Err(error) = stored.await {
            tracing::warn!(host, %error, "cannot store the result of an ACME order");
            sleep(limits::ACME_BACKOFF_MIN).await;
        }
    }

    async fn obtain(&mut self, transport: &Transport) -> Result<Issued, Error> {
        let account = self.account(transport).await?;
        let (mut order, open) = match self.order.clone() {
            Some(open) => (account.order(open.url.clone()).await?, open),
            None => self.place(&account).await?,
        };
        if order.state().status == OrderStatus::Pending {
            if let Some(challenge) = &open.challenge {
                // A master may have no route to an agent that the ACME server reaches.
                let _ = timeout(limits::CHALLENGE_WAIT, self.await_agents(challenge)).await;
            }
            request_validation(&mut order).await?;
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
        Issued::new(&self.key, &self.host, chain, open.key, Some(directory))
            .map_err(|why| permanent(&why))
    }

    /// The server returns the existing account of a key, so only the key is stored.
    async fn account(&self, transport: &Transport) -> Result<Account, Error> {
        let directory = &self.acme.directory;
        let record = update(&self.mailbox, |records, writes| {
            if let Some(record) = records.get(directory) {
                return Ok::<AccountRecord, String>(record);
            }
            let record = AccountRecord {
                key: EncryptedKey::generate(&self.key, directory)?,
            };
            writes.put(directory, &record);
            Ok(record)
        });
        let record = record.await.map_err(other)?.map_err(other)?;
        let der = PrivatePkcs8KeyDer::from(
            record
                .key
                .pair(&self.key, directory)
                .map_err(other)?
                .serialize_der(),
        );
        let key = (Key::from_pkcs8_der(der.clone_key())?, der.into());
        let builder = Account::builder_with_http(Box::new(transport.clone()));
        let (account, _) = builder.create_from_key(key, directory.clone()).await?;
        if let Some(email) = &self.acme.email {
            account
                .update_contacts(&[&format!("mailto:{email}")])
                .await?;
        }
        Ok(account)
    }

    async fn place(&mut self, account: &Account) -> Result<(Order, OpenOrder), Error> {
        let names = [Identifier::Dns(self.host.clone())];
        let mut order = account.new_order(&NewOrder::new(&names)).await?;
        let mut open = OpenOrder {
            url: order.url().to_owned(),
            key: EncryptedKey::generate(&self.key, &self.host).map_err(other)?,
            challenge: None,
        };
        if let Some(mut authorization) = order.authorizations().next().await.transpose()?
            && authorization.status == AuthorizationStatus::Pending
        {
            let challenge = authorization.challenge(ChallengeType::Http01);
            let challenge =
                challenge.ok_or_else(|| other("the ACME server offers no HTTP-01 challenge"))?;
            open.challenge = Some(Challenge {
                token: challenge.token.clone(),
                key_authorization: challenge.key_authorization().as_str().to_owned(),
            });
        }
        if !self
            .change(|record| record.order = Some(open.clone()))
            .await?
        {
            return Err(other("the order is not needed any more"));
        }
        self.order = Some(open.clone());
        Ok((order, open))
    }

    /// Returns false if the settings or another leader have superseded this attempt.
    async fn change(&self, edit: impl Fn(&mut HostRecord)) -> Result<bool, Error> {
        let changed = update(&self.mailbox, |records, writes| {
            let acme = Settings::of(records).and_then(|settings| settings.acme);
            let is_current =
                |it: &HostRecord| it.order == self.order && acme.as_ref() == Some(&self.acme);
            let mut record = records.get(&self.host).filter(is_current).ok_or(())?;
            edit(&mut record);
            writes.put(&self.host, &record);
            Ok::<(), ()>(())
        });
        Ok(changed.await.map_err(other)?.is_ok())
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

async fn request_validation(order: &mut Order) -> Result<(), Error> {
    if let Some(mut authorization) = order.authorizations().next().await.transpose()?
        && let Some(mut challenge) = authorization.challenge(ChallengeType::Http01)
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
    let is_bad_nonce = problem
        .r#type
        .as_ref()
        .is_some_and(|it| it.ends_with(":badNonce"));
    !is_bad_nonce && !matches!(problem.status, Some(429 | 500..))
}
