//! Asks an ACME server when a certificate should be renewed (RFC 9773). The request needs no account.

use std::time::{Duration, SystemTime};

use http::Method;
use instant_acme::{CertificateIdentifier, Error, RenewalInfo};
use serde_json::Value;
use shoal_controllers::certificates::{Advice, Validity};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_proxy::setup::Acme;
use tokio::time::timeout;

use crate::transport::{Transport, other, requested_pause};
use crate::{limits, pem};

/// The name of the first certificate of a chain. `None` if it lacks the identifier of its issuer's key.
pub(crate) fn identifier(chain: &str) -> Option<CertificateIdentifier<'static>> {
    let chain = pem::certificates(chain).ok()?;
    Some(
        CertificateIdentifier::try_from(chain.first()?)
            .ok()?
            .into_owned(),
    )
}

/// A failure leaves the time of the renewal as it is.
pub(crate) async fn ask(acme: &Acme, chain: &str) -> Advice {
    let result = timeout(limits::INQUIRY, fetch(acme, chain)).await;
    result.unwrap_or(Err(Error::Timeout(None))).unwrap_or_else(|error| {
        tracing::warn!(directory = acme.directory, %error, "cannot read the renewal information of a certificate");
        counter(&catalogue::INGRESS_ISSUANCES, &["acme", "renewal_info_failed"]).increment(1);
        Advice { window: None, pause: limits::INQUIRY_RETRY }
    })
}

async fn fetch(acme: &Acme, chain: &str) -> Result<Advice, Error> {
    let transport = Transport::new(acme);
    let get = async |url: String| {
        let (head, body) = transport
            .exchange(Method::GET, &url, Default::default(), Default::default())
            .await?;
        match head.status.is_success() {
            true => Ok((head.headers, body)),
            false => Err(other(format!("{url} answers {}", head.status))),
        }
    };
    let directory: Value = serde_json::from_slice(&get(acme.directory.clone()).await?.1)?;
    let Some((base, id)) = directory["renewalInfo"].as_str().zip(identifier(chain)) else {
        return Ok(Advice {
            window: None,
            pause: Duration::MAX,
        });
    };
    let (headers, body) = get(format!("{}/{id}", base.trim_end_matches('/'))).await?;
    let window = serde_json::from_slice::<RenewalInfo>(&body)?.suggested_window;
    Ok(Advice {
        window: Some(Validity {
            start: window.start.unix_timestamp(),
            end: window.end.unix_timestamp(),
        }),
        pause: requested_pause(&headers, SystemTime::now()).unwrap_or(limits::INQUIRY_RETRY),
    })
}
