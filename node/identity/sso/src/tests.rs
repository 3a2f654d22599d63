//! From a signed ID token to a stored API token, without a network.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use shoal_ledger::records::{Records, Transaction};
use shoal_pki::ClusterKey;
use shoal_pki::records::ApiTokenRecord;
use shoal_pki::token::Token;
use shoal_v1::sso::SsoRule;

use crate::error::SsoError;
use crate::id_token::{self, Expected, Identity, Key};
use crate::store::{self, Provider};
use crate::{limits, rules};

const PERSON: Expected<'static> = Expected::Person { nonce: Some("n") };
const FUTURE: u64 = 1 << 40;

fn provider() -> Provider {
    let change = json!({ "provider": { "issuer": "https://id.test", "client_id": "shoal" } });
    Provider::new(
        "corp",
        serde_json::from_value(change).unwrap(),
        &ClusterKey::generate(),
    )
    .unwrap()
}

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn merged(mut base: Value, changes: &Value) -> Value {
    let fields = base.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    base
}

fn sign(seed: u8, algorithm: &str, changes: &Value) -> String {
    let claims = json!({ "iss": "https://id.test", "aud": "shoal", "sub": "u1", "exp": FUTURE, "nonce": "n" });
    let parts = [json!({ "alg": algorithm }), merged(claims, changes)];
    let message = parts.map(|it| BASE64.encode(it.to_string())).join(".");
    format!(
        "{message}.{}",
        BASE64.encode(pair(seed).sign(message.as_bytes()))
    )
}

fn verify(token: &str, expected: Expected<'_>) -> Result<Identity, SsoError> {
    let keys = [1, 2].map(|seed| {
        let x = BASE64.encode(pair(seed).public_key());
        Key::parse(&json!({ "kty": "OKP", "crv": "Ed25519", "x": x })).unwrap()
    });
    id_token::verify(token, &keys, &provider(), expected)
}

fn commit<T>(
    records: &mut Records,
    change: impl FnOnce(&Records, &mut Transaction) -> Result<T, SsoError>,
) -> Result<T, SsoError> {
    let mut writes = Transaction::new(records);
    let result = change(records, &mut writes)?;
    assert!(records.apply(writes));
    Ok(result)
}

fn set_rule(records: &mut Records, name: &str, changes: &Value) -> Result<usize, SsoError> {
    let rule = merged(json!({ "provider": "corp", "role": "viewer" }), changes);
    let rule: SsoRule = serde_json::from_value(rule).unwrap();
    commit(records, |all, writes| {
        store::set_rule(all, writes, name, &rule)
    })
}

fn cluster() -> Records {
    let mut records = Records::default();
    commit(&mut records, |all, writes| {
        store::set_provider(all, writes, &provider())
    })
    .unwrap();
    for (name, rule) in [
        ("all", json!({ "claims": { "email": "*@a.org" } })),
        (
            "ops",
            json!({ "claims": { "realm.roles": "ops" }, "role": "admin" }),
        ),
        ("ci", json!({ "audience": "prod", "subject": "repo:a/*" })),
    ] {
        set_rule(&mut records, name, &rule).unwrap();
    }
    records
}

fn issue(records: &mut Records, rule: &str, name: &str, now: i64) -> Result<(), SsoError> {
    let token = ApiTokenRecord {
        id: Token::generate().id().to_owned(),
        name: name.to_owned(),
        sso_rule: Some(rule.to_owned()),
        created: now,
        expires: Some(now + 10),
        ..ApiTokenRecord::default()
    };
    commit(records, |all, writes| store::add_token(all, writes, &token))
}

#[test]
fn each_wrong_claim_is_refused_with_its_reason() {
    for (changes, reason) in [
        (json!({ "iss": "https://id.test/" }), "another issuer"),
        (json!({ "aud": "wiki" }), "another audience"),
        (json!({ "aud": ["shoal", "wiki"] }), "another audience"),
        (json!({ "azp": "wiki" }), "another audience"),
        (json!({ "nonce": "m" }), "nonce"),
        (json!({ "nonce": null }), "nonce"),
        (json!({ "exp": 1 }), "expired"),
        (json!({ "nbf": FUTURE }), "not valid yet"),
        (json!({ "exp": null }), "lacks"),
        (json!({ "aud": null }), "lacks"),
        (json!({ "sub": null }), "lacks"),
    ] {
        let error = verify(&sign(1, "EdDSA", &changes), PERSON).unwrap_err();
        assert!(error.to_string().contains(reason), "{changes}: {error}");
    }
}

#[test]
fn only_a_published_key_with_its_algorithm_signs() {
    assert!(verify(&sign(2, "EdDSA", &json!({})), PERSON).is_ok());
    for (seed, algorithm, reason) in [
        (3, "EdDSA", "no key"),
        (1, "ES256", "no key"),
        (1, "HS256", "algorithm"),
        (1, "none", "algorithm"),
    ] {
        let error = verify(&sign(seed, algorithm, &json!({})), PERSON).unwrap_err();
        assert!(error.to_string().contains(reason), "{algorithm}: {error}");
    }
}

#[test]
fn a_person_needs_a_rule_and_an_email_needs_verification() {
    let records = cluster();
    let person = |claims: Value| verify(&sign(1, "EdDSA", &claims), PERSON).unwrap();
    let rule =
        |it: &Identity, wanted: Option<&str>| rules::choose(&records, it, wanted).map(|it| it.0);
    let ann = person(
        json!({ "email": "ann@a.org", "email_verified": true, "realm": { "roles": ["dev", "ops"] } }),
    );
    assert_eq!(ann.name(), "corp:ann@a.org");
    assert_eq!(rule(&ann, None).unwrap(), "ops");
    assert_eq!(rule(&ann, Some("all")).unwrap(), "all");
    assert!(rule(&ann, Some("ci")).is_err());
    for verified in [json!(false), json!("false"), Value::Null] {
        let other = person(json!({ "email": "ann@a.org", "email_verified": verified }));
        let error = rule(&other, None).unwrap_err().to_string();
        let start = "no rule gives access to corp:u1: the claim `email` is not verified";
        assert!(
            error.starts_with(start) && !error.contains("a.org"),
            "{error}"
        );
    }
    let odd = person(json!({ "sub": "é\n".repeat(200) })).name();
    assert!(odd.len() < 200 && !odd.contains('\n'));
}

#[test]
fn only_a_providers_new_settings_change_who_matches() {
    let ann = json!({ "sub": "u1", "email": "Ann@A.org", "realm": { "a.b": ["ops"] } });
    let test = |settings: Value, claim: &str, pattern: &str| {
        let (mut records, mut provider) = (Records::default(), provider());
        provider.settings =
            serde_json::from_value(merged(json!(provider.settings), &settings)).unwrap();
        commit(&mut records, |all, writes| {
            store::set_provider(all, writes, &provider)
        })
        .unwrap();
        set_rule(&mut records, "a", &json!({ "claims": { claim: pattern } })).unwrap();
        let identity = Identity::assumed(
            provider,
            serde_json::from_value(json!({ "claims": ann })).unwrap(),
        );
        let failure = rules::failures(&records, &identity, None)
            .remove("a")
            .unwrap();
        assert_eq!(
            failure.is_none(),
            rules::choose(&records, &identity, None).is_ok()
        );
        failure.unwrap_or_else(|| identity.name())
    };
    let trusting = json!({ "trust_unverified_email": true });
    let both = merged(trusting.clone(), &json!({ "ignore_email_case": true }));
    for (settings, claim, pattern, expected) in [
        (json!({}), "email", "*", "is not verified"),
        (json!({}), "/email", "*", "is not verified"),
        (trusting.clone(), "email", "*@A.org", "corp:Ann@A.org"),
        (
            trusting,
            "email",
            "*@a.org",
            "needs email=*@a.org, but `email` has another value",
        ),
        (both, "email", "*@a.ORG", "corp:ann@a.org"),
        (json!({}), "realm.a.b", "ops", "is missing"),
        (json!({}), "/realm/a.b", "ops", "corp:u1"),
    ] {
        let found = test(settings, claim, pattern);
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn userinfo_adds_claims_but_verifies_no_other_address() {
    let completed = |own: Value, userinfo: Value| {
        let mut identity = verify(&sign(1, "EdDSA", &own), PERSON).unwrap();
        let userinfo = merged(json!({ "sub": "u1", "groups": ["b"] }), &userinfo);
        identity
            .complete(serde_json::from_value(userinfo).unwrap())
            .ok()?;
        Some(format!(
            "{} {}",
            identity.name(),
            identity.values("groups")[0]
        ))
    };
    let verified = json!({ "email": "b@a.org", "email_verified": true });
    for (own, userinfo, expected) in [
        (json!({}), verified.clone(), Some("corp:b@a.org b")),
        (
            json!({ "email": "b@a.org" }),
            verified.clone(),
            Some("corp:b@a.org b"),
        ),
        (
            json!({ "email": "a@a.org", "groups": "a" }),
            verified,
            Some("corp:u1 a"),
        ),
        (
            json!({ "email_verified": true }),
            json!({ "email": "b@a.org" }),
            Some("corp:u1 b"),
        ),
        (json!({}), json!({ "sub": "u2" }), None),
    ] {
        assert_eq!(completed(own, userinfo).as_deref(), expected);
    }
}

#[test]
fn a_pattern_in_the_owners_name_is_refused_unless_an_id_is_required() {
    for (subject, claims, is_refused) in [
        ("repo:acme*/shop*", json!({}), true),
        ("repo*acme/shop", json!({}), true),
        ("project_path:acme*", json!({ "project_id": "*" }), true),
        ("repo:acme*/shop*", json!({ "repository_id": "1" }), false),
        ("repo:acme@*/shop@*", json!({}), false),
        ("repo:acme/*", json!({}), false),
    ] {
        let rule = json!({ "audience": "prod", "subject": subject, "claims": claims });
        let result = set_rule(&mut cluster(), "new", &rule);
        assert_eq!(result.is_err(), is_refused, "{subject}");
    }
}

#[test]
fn a_pattern_in_a_mail_domain_is_refused() {
    for (claims, is_refused) in [
        (json!({ "email": "*a.org" }), true),
        (json!({ "email": "*@a.*" }), true),
        (json!({ "email": "*@*a.org" }), true),
        (json!({ "hd": "*a.org" }), true),
        (json!({ "preferred_username": "*a.org" }), true),
        (json!({ "preferred_username": "dev-*" }), false),
        (json!({ "email": "dev-*@a.org" }), false),
        (json!({ "email": "*@*.a.org" }), false),
    ] {
        let result = set_rule(&mut cluster(), "new", &json!({ "claims": claims }));
        assert_eq!(result.is_err(), is_refused, "{claims}");
    }
}

#[test]
fn a_pipeline_needs_the_audience_and_the_subject_of_one_rule() {
    let (records, audiences) = (cluster(), ["prod", "test"].map(String::from));
    for (claims, expected) in [
        (json!({ "aud": "prod", "sub": "repo:a/web" }), true),
        (json!({ "aud": "test", "sub": "repo:a/web" }), false),
        (json!({ "aud": "prod", "sub": "repo:b/web" }), false),
        (
            json!({ "aud": ["prod", "shoal"], "sub": "repo:a/web" }),
            false,
        ),
        (json!({ "aud": "prod", "realm": { "roles": "ops" } }), false),
    ] {
        let identity = verify(&sign(1, "EdDSA", &claims), Expected::Pipeline(&audiences));
        let rule = identity.and_then(|it| rules::choose(&records, &it, None));
        assert_eq!(rule.is_ok(), expected, "{claims}");
    }
}

#[test]
fn a_rule_that_is_too_broad_is_refused() {
    for rule in [
        json!({}),
        json!({ "audience": "prod" }),
        json!({ "audience": "prod", "subject": "*:main" }),
        json!({ "audience": "prod", "subject": "repo:*" }),
        json!({ "audience": "shoal", "subject": "u1" }),
        json!({ "subject": "u1", "ttl_seconds": 86_401 }),
    ] {
        assert!(set_rule(&mut cluster(), "new", &rule).is_err(), "{rule}");
    }
}

#[test]
fn tokens_end_with_their_rule_or_provider() {
    let records = &mut cluster();
    for rule in ["all", "ops", "ci"] {
        issue(records, rule, "ann", 0).unwrap();
    }
    let unchanged = json!({ "claims": { "email": "*@a.org" } });
    assert_eq!(set_rule(records, "all", &unchanged), Ok(0));
    assert_eq!(set_rule(records, "all", &json!({ "subject": "u2" })), Ok(1));
    assert_eq!(
        commit(records, |all, writes| store::remove_rule(
            all, writes, "ops"
        )),
        Ok(1)
    );
    assert_eq!(
        commit(records, |all, writes| store::remove_provider(
            all, writes, "corp"
        )),
        Ok(1)
    );
    assert_eq!(records.list::<ApiTokenRecord>().count(), 0);
    assert!(store::rules(records).is_empty());
}

#[test]
fn tokens_are_bounded_and_expired_ones_are_deleted() {
    let records = &mut cluster();
    for _ in 0..=limits::TOKENS_PER_NAME {
        issue(records, "ci", "main", 0).unwrap();
    }
    for branch in limits::TOKENS_PER_NAME..limits::TOKENS_PER_RULE {
        issue(records, "ci", &branch.to_string(), 0).unwrap();
    }
    assert!(issue(records, "ci", "next", 0).is_err());
    issue(records, "ops", "ann", 5).unwrap();
    issue(records, "ci", "next", 10).unwrap();
    assert_eq!(records.list::<ApiTokenRecord>().count(), 2);
}
