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
use shoal_v1::sso::RuleTest;

use crate::error::SsoError;
use crate::pattern::is_email;
use crate::store::{Flow, Provider};
use crate::{limits, signature};

/// The error that newer keys may resolve.
pub(crate) const UNKNOWN_KEY: SsoError =
    SsoError::Token("its signature matches no key of the provider");
const MALFORMED: SsoError = SsoError::Token("it is malformed");
const WRONG_AUDIENCE: SsoError = SsoError::Token("it is for another audience");
pub(crate) const WRONG_ISSUER: SsoError = SsoError::Token("it is from another issuer");

/// Claims that say nothing about a person or a pipeline. `_claim_sources` can hold an access token.
const TOKEN_CLAIMS: [&str; 10] = [
    "_claim_sources",
    "aio",
    "at_hash",
    "c_hash",
    "exp",
    "iat",
    "jti",
    "nbf",
    "nonce",
    "sid",
];

/// The verified claims of a person or a pipeline.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(crate) provider: Provider,
    pub(crate) is_pipeline: bool,
    /// As they arrived.
    pub(crate) claims: Value,
}

impl Identity {
    /// Claims that an admin supplies to test rules. No token may be issued for them.
    pub fn assumed(provider: Provider, test: RuleTest) -> Identity {
        Identity {
            provider,
            is_pipeline: test.pipeline,
            claims: Value::Object(test.claims),
        }
    }

    /// Adds the claims that the ID token lacks. Source: OpenID Connect Core 1.0, section 5.3.2.
    pub(crate) fn complete(&mut self, mut userinfo: Map<String, Value>) -> Result<(), SsoError> {
        if userinfo.get("sub") != self.claims.get("sub") {
            return Err(SsoError::Token(
                "the UserInfo endpoint describes another person",
            ));
        }
        // `email_verified` describes only the address beside it.
        match self.claims.get("email") {
            Some(own) if userinfo.get("email") != Some(own) => {
                _ = userinfo.remove("email_verified")
            }
            Some(_) => {}
            None => {
                self.claims["email_verified"] =
                    userinfo.remove("email_verified").unwrap_or_default()
            }
        }
        for (name, value) in userinfo {
            if self.claims[&name].is_null() {
                self.claims[name] = value;
            }
        }
        Ok(())
    }

    /// Whether `email` does not count. Many providers let people enter any address.
    pub(crate) fn has_unverified_email(&self) -> bool {
        let verified = &self.claims["email_verified"];
        let is_trusted = self.provider.settings.trust_unverified_email && !self.is_pipeline;
        self.claims.get("email").is_some()
            && !(*verified == true || *verified == "true" || is_trusted)
    }

    /// The form in which a value of a claim, or a pattern for it, is compared.
    pub(crate) fn normalized(&self, claim: &str, text: &str) -> String {
        match self.provider.settings.ignore_email_case && is_email(claim) {
            true => text.to_ascii_lowercase(),
            false => text.to_owned(),
        }
    }

    /// The claims as JSON, without those that only protect the token.
    pub fn audited_claims(&self) -> String {
        let mut all = self.claims.as_object().cloned().unwrap_or_default();
        all.retain(|name, _| !TOKEN_CLAIMS.contains(&name.as_str()));
        let mut sizes = Vec::from_iter(
            all.iter()
                .map(|(name, it)| (name.len() + it.to_string().len(), name.clone())),
        );
        sizes.sort();
        let mut bytes = 0;
        for (size, name) in sizes {
            bytes += size + r#""":,"#.len();
            if bytes >= limits::AUDITED_CLAIMS_BYTES {
                all.remove(&name);
            }
        }
        Value::Object(all).to_string()
    }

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

    /// The value of a claim, or the items of a list. Dots reach into objects, and so does a JSON pointer, unless a
    /// claim has that whole name.
    pub(crate) fn values(&self, claim: &str) -> Vec<String> {
        if is_email(claim) && self.has_unverified_email() {
            return Vec::new();
        }
        let nested = || match claim.starts_with('/') {
            true => self.claims.pointer(claim).unwrap_or(&Value::Null),
            false => (claim.split('.')).fold(&self.claims, |value, key| &value[key]),
        };
        let items = match self.claims.get(claim).unwrap_or_else(nested) {
            Value::Array(items) => items.as_slice(),
            single => std::slice::from_ref(single),
        };
        let text = |item: &Value| match item {
            Value::String(text) => Some(self.normalized(claim, text)),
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
    let client = provider.client_id(match expected {
        Expected::Person { nonce: None } => Flow::Device,
        Expected::Person { .. } | Expected::Pipeline(_) => Flow::Code,
    });
    let mut validation = Validation::new(header.alg);
    validation.leeway = limits::CLOCK_LEEWAY.as_secs();
    validation.validate_nbf = true;
    validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
    validation.set_issuer(&[&provider.settings.issuer]);
    match expected {
        Expected::Person { .. } => validation.set_audience(&[client]),
        Expected::Pipeline(audiences) => validation.set_audience(audiences),
    }
    let claims = decode(
        token,
        keys.iter().filter(|it| it.fits(&header)),
        &validation,
    )?;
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
            if (party.is_some() || audiences.len() > 1) && party != Some(client) =>
        {
            Err(WRONG_AUDIENCE)
        }
        // A person's ID token must not work as a bearer credential.
        Expected::Pipeline(_) if provider.settings.clients().any(|it| audiences.contains(it)) => {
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
