//! Validates ID tokens. Source: OpenID Connect Core 1.0, section 3.1.3.7.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation};
use serde::Deserialize;
use serde_json::{Map, Value};
use shoal_http::bounds::Bounds;
use shoal_pki::token::{hex, sha256};

use crate::error::SsoError;
use crate::store::Provider;
use crate::{limits, signature};

/// The error that newer keys may resolve.
pub(crate) const UNKNOWN_KEY: SsoError =
    SsoError::Token("its signature matches no key of the provider");
const MALFORMED: SsoError = SsoError::Token("it is malformed");
const WRONG_AUDIENCE: SsoError = SsoError::Token("it is for another audience");
pub(crate) const WRONG_ISSUER: SsoError = SsoError::Token("it is from another issuer");

/// The verified claims of a person or a pipeline.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(crate) provider: Provider,
    pub(crate) is_pipeline: bool,
    pub(crate) claims: Value,
}

impl Identity {
    /// `PROVIDER:NAME`, the name of its tokens. The name of another API token has no colon.
    pub fn name(&self) -> String {
        let claim = match self.is_pipeline {
            true => "sub",
            false => self
                .provider
                .settings
                .name_claim
                .as_deref()
                .unwrap_or("email"),
        };
        let mut names = self.values(claim).into_iter().chain(self.values("sub"));
        let name = names.find(|it| !it.is_empty()).unwrap_or_default();
        let mut name = name.escape_debug().to_string().replace("\\'", "'");
        if name.len() > limits::NAME_BYTES {
            let start = &name[..name.floor_char_boundary(limits::NAME_BYTES)];
            name = format!("{start}~{}", hex(&sha256(name.as_bytes())[..8]));
        }
        format!("{}:{name}", self.provider.name)
    }

    /// The value of a claim, or the items of a list. Dots reach into objects, unless a claim has that whole name.
    pub(crate) fn values(&self, claim: &str) -> Vec<String> {
        let nested = || {
            claim
                .split('.')
                .fold(&self.claims, |value, key| &value[key])
        };
        let items = match self.claims.get(claim).unwrap_or_else(nested) {
            Value::Array(items) => items.as_slice(),
            single => std::slice::from_ref(single),
        };
        let text = |item: &Value| match item {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(item.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        };
        items.iter().filter_map(text).collect()
    }
}

/// The recipient that an ID token must name.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expected<'a> {
    /// Shoal's client id. The device flow has no nonce.
    Person { nonce: Option<&'a str> },
    /// One of these audiences.
    Pipeline(&'a [String]),
}

/// A provider's signing key.
#[derive(Debug)]
pub(crate) struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    public: DecodingKey,
}

impl Key {
    /// `None` for a key of another use or an unsupported type.
    pub(crate) fn parse(jwk: &Value) -> Option<Key> {
        if jwk.get("use").is_some_and(|it| it != "sig") || jwk["kty"] == "oct" {
            return None;
        }
        Some(Key {
            id: jwk["kid"].as_str().map(str::to_owned),
            algorithm: jwk["alg"]
                .as_str()
                .map(str::parse::<Algorithm>)
                .transpose()
                .ok()?,
            public: DecodingKey::from_jwk(&Jwk::deserialize(jwk).ok()?).ok()?,
        })
    }

    fn fits(&self, header: &Header) -> bool {
        (header.kid.is_none() || header.kid == self.id)
            && self.algorithm.is_none_or(|it| it == header.alg)
            && self.public.family() == header.alg.family()
    }
}

/// The unverified issuer, which only selects a configured provider.
pub(crate) fn claimed_issuer(token: &str) -> Result<String, SsoError> {
    #[derive(Deserialize)]
    struct Claims {
        iss: String,
    }
    let claims = jsonwebtoken::dangerous::insecure_decode_claims::<Claims>(token);
    claims.map(|it| it.iss).map_err(|_| MALFORMED)
}

/// Checks a token against the keys and the system's clock.
pub(crate) fn verify(
    token: &str,
    keys: &[Key],
    provider: &Provider,
    expected: Expected<'_>,
) -> Result<Identity, SsoError> {
    let header = header(token)?;
    let client = &provider.settings.client_id;
    let mut validation = Validation::new(header.alg);
    validation.leeway = limits::CLOCK_LEEWAY.as_secs();
    validation.validate_nbf = true;
    validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
    validation.set_issuer(&[&provider.settings.issuer]);
    validation.set_audience(match expected {
        Expected::Person { .. } => client.as_slice(),
        Expected::Pipeline(audiences) => audiences,
    });
    let mut claims = decode(
        token,
        keys.iter().filter(|it| it.fits(&header)),
        &validation,
    )?;
    // Many providers let people enter any address.
    let verified = claims.get("email_verified");
    if !verified.is_some_and(|it| it.as_bool() == Some(true) || it == "true") {
        claims.remove("email");
    }
    let identity = Identity {
        provider: provider.clone(),
        is_pipeline: matches!(expected, Expected::Pipeline(_)),
        claims: Value::Object(claims),
    };
    let (audiences, party) = (identity.values("aud"), identity.claims["azp"].as_str());
    match expected {
        Expected::Person { nonce: Some(nonce) } if identity.claims["nonce"] != nonce => {
            Err(SsoError::Token("its nonce belongs to another sign-in"))
        }
        Expected::Person { .. }
            if (party.is_some() || audiences.len() > 1) && party != client.as_deref() =>
        {
            Err(WRONG_AUDIENCE)
        }
        // A person's ID token must not work as a bearer credential.
        Expected::Pipeline(_) if client.as_ref().is_some_and(|it| audiences.contains(it)) => {
            Err(WRONG_AUDIENCE)
        }
        Expected::Person { .. } | Expected::Pipeline(_) => Ok(identity),
    }
}

fn header(token: &str) -> Result<Header, SsoError> {
    let (encoded, _) = token.split_once('.').ok_or(MALFORMED)?;
    let json = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| MALFORMED)?;
    let bounds = Bounds {
        values: limits::HEADER_VALUES,
        ..Bounds::DOCUMENT
    };
    bounds.check(&json).map_err(|_| MALFORMED)?;
    let header = jsonwebtoken::decode_header(token).ok();
    let header = header.filter(|it| signature::is_supported(it.alg) && it.crit.is_none());
    header.ok_or(SsoError::Token(
        "its algorithm or its header is not supported",
    ))
}

fn decode<'a>(
    token: &str,
    keys: impl Iterator<Item = &'a Key>,
    validation: &Validation,
) -> Result<Map<String, Value>, SsoError> {
    signature::install();
    for key in keys {
        let error = match jsonwebtoken::decode::<Map<String, Value>>(token, &key.public, validation)
        {
            Ok(decoded) => return Ok(decoded.claims),
            Err(error) => error,
        };
        return Err(match error.kind() {
            ErrorKind::InvalidSignature => continue,
            ErrorKind::InvalidIssuer => WRONG_ISSUER,
            ErrorKind::InvalidAudience => WRONG_AUDIENCE,
            ErrorKind::ExpiredSignature => SsoError::Token("it has expired by the master's clock"),
            ErrorKind::ImmatureSignature => {
                SsoError::Token("it is not valid yet by the master's clock")
            }
            ErrorKind::MissingRequiredClaim(_) => {
                SsoError::Token("it lacks an issuer, an audience, a subject or an expiry")
            }
            _ => MALFORMED,
        });
    }
    Err(UNKNOWN_KEY)
}
