//! The routes of single sign-on: signing in and out, and the settings.

use std::sync::Arc;
use std::time::Instant;

use http::StatusCode;
use serde::Serialize;
use shoal_api::Feature;
use shoal_auth::audit::request as audit;
use shoal_host::clock;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Refused, Request};
use shoal_pki::certificate::to_seconds;
use shoal_pki::records::ApiTokenRecord;
use shoal_pki::token::Token;
use shoal_serve_core::route::security::{SignInRoute, SsoRoute};
use shoal_serve_core::state::Api;
use shoal_sso::error::SsoError;
use shoal_sso::flow::{Flows, Verified};
use shoal_sso::id_token::Identity;
use shoal_sso::provider::{self, ProviderClients};
use shoal_sso::store::{self, Provider};
use shoal_sso::throttle::Throttle;
use shoal_sso::{limits, rules};
use shoal_v1::sso::{
    DeviceProgress, RuleTestResult, SignInOptions, SignedOut, SsoChanged, SsoRule, SsoSettings,
};
use shoal_v1::tokens::CreatedToken;
use shoal_v1::warning::{Code, Warning};

use super::warnings;
use super::{Call, Outcome, problem, refusal, tokens};

/// What a master keeps in memory.
#[derive(Debug, Default)]
struct Shared {
    clients: ProviderClients,
    throttle: Throttle,
}

fn shared(api: &Api) -> &Shared {
    let any = api.sso.get_or_init(|| Box::new(Shared::default()));
    any.downcast_ref().expect("only this function sets it")
}

fn applied_providers(api: &Api) -> Vec<Provider> {
    let records = api.board.watch_records().borrow().records.clone();
    store::providers(&records)
}

/// Keeps the providers' keys current, so that an outage shows before a sign-in fails.
pub async fn watch_providers(api: Arc<Api>, mut stop: Stop) {
    for result in ["ok", "invalid", "no_rule", "unavailable", "throttled"] {
        counter(&catalogue::SSO_SIGN_INS, &[result]).increment(0);
    }
    let watch = async {
        loop {
            tokio::time::sleep(limits::REFETCH).await;
            shared(&api).clients.refresh(applied_providers(&api)).await;
        }
    };
    tokio::select! {
        () = stop.wanted() => {}
        () = watch => {}
    }
}

/// A message for each provider that this master cannot use.
pub(in crate::v1) fn failures(api: &Api) -> Vec<String> {
    let failing = applied_providers(api).into_iter().filter_map(|it| {
        let error = shared(api).clients.failure(&it.name)?;
        Some(format!("single sign-on with {}: {error}", it.name))
    });
    failing.collect()
}

pub(super) async fn sso(call: &Call<'_>, route: SsoRoute) -> Outcome {
    match route {
        SsoRoute::Options => {
            let all = applied_providers(call.api).into_iter();
            let for_people = all.filter(|it| it.settings.client_id.is_some());
            let providers = for_people.map(|it| it.name).collect();
            Ok(ok(&SignInOptions { providers }))
        }
        SsoRoute::SignIn(step) => sign_in(call, step).await,
        SsoRoute::SignOut => sign_out(call).await,
        SsoRoute::Settings => {
            let view = call.view().await?;
            let providers = store::providers(&view.state.records).into_iter();
            Ok(ok(&SsoSettings {
                providers: providers.map(|it| (it.name, it.settings)).collect(),
                rules: store::rules(&view.state.records),
            }))
        }
        SsoRoute::SetProvider(name) => set_provider(call, &name).await,
        SsoRoute::TestRules(name) => test_rules(call, &name).await,
        SsoRoute::RemoveProvider(name) => {
            admit_sso_change(call, "provider", &name).await?;
            change_sso(call, Vec::new(), |all, writes| {
                store::remove_provider(all, writes, &name)
            })
            .await
        }
        SsoRoute::SetRule(name) => {
            admit_sso_change(call, "rule", &name).await?;
            let rule: SsoRule = call.json()?;
            // A rule can grant exactly what a token can have.
            tokens::record(rules::token_request(&name, &rule), &Token::generate(), 0)
                .map_err(invalid)?;
            tokens::require_level(call, &rule.role).await?;
            change_sso(call, Vec::new(), |all, writes| {
                store::set_rule(all, writes, &name, &rule)
            })
            .await
        }
        SsoRoute::RemoveRule(name) => {
            admit_sso_change(call, "rule", &name).await?;
            change_sso(call, Vec::new(), |all, writes| {
                store::remove_rule(all, writes, &name)
            })
            .await
        }
    }
}

async fn set_provider(call: &Call<'_>, name: &str) -> Outcome {
    admit_sso_change(call, "provider", name).await?;
    let new = Provider::new(name, call.json()?, super::trust(call)?.1).map_err(explain)?;
    let (state, feature) = (call.view().await?.state, Feature::ProviderOptions);
    if new.settings.has_options() && !state.level().supports(feature) {
        return Err(Box::new(refusal(&Refused::NeedsLevel(feature.level()))));
    }
    let probed = provider::probe(&new).await;
    probed.map_err(|error| invalid(error.to_string()))?;
    let old = store::providers(&state.records)
        .into_iter()
        .filter(|it| it.name == name);
    let findings = old.flat_map(|it| new.dropped_secrets(&it)).map(|client| {
        let message = format!("provider {name} no longer has the secret of client {client}");
        Warning::new(Code::ClientSecretDropped, message)
            .with_remedy("unless the client is public now, set the provider again with its secret")
    });
    change_sso(call, findings.collect(), |all, writes| {
        store::set_provider(all, writes, &new)
    })
    .await
}

async fn test_rules(call: &Call<'_>, name: &str) -> Outcome {
    let records = &call.view().await?.state.records;
    let provider = store::providers(records)
        .into_iter()
        .find(|it| it.name == name);
    let provider = provider.ok_or_else(|| explain(SsoError::Unknown("provider")))?;
    let identity = Identity::assumed(provider, call.json()?);
    Ok(ok(&RuleTestResult {
        name: identity.name(),
        rule: rules::choose(records, &identity, None).ok().map(|it| it.0),
        failures: rules::failures(records, &identity, None),
    }))
}

async fn admit_sso_change(call: &Call<'_>, kind: &str, name: &str) -> Result<(), Box<Reply>> {
    super::trust(call)?;
    super::refuse_sso_token(call, "change single sign-on")?;
    tokens::check_name(kind, name).map_err(invalid)?;
    match !call
        .view()
        .await?
        .state
        .level()
        .supports(Feature::SingleSignOn)
    {
        true => Err(Box::new(refusal(&Refused::NeedsLevel(
            Feature::SingleSignOn.level(),
        )))),
        false => Ok(()),
    }
}

async fn change_sso(
    call: &Call<'_>,
    mut findings: Vec<Warning>,
    change: impl Fn(&Records, &mut Transaction) -> Result<usize, SsoError>,
) -> Outcome {
    let before = call.view().await?;
    let revoked_tokens =
        super::update_records(call, |all, writes| change(all, writes).map_err(explain)).await?;
    // The change is committed, so a failed read only omits the warnings.
    if revoked_tokens > 0
        && let Ok(after) = call.ask_for_view(Request::Read).await
    {
        let now = to_seconds(clock::calendar());
        let revoked = before
            .state
            .records
            .list::<ApiTokenRecord>()
            .filter(|(id, it)| {
                it.sso_rule.is_some()
                    && !tokens::describe(it, now).expired
                    && after.state.records.get::<ApiTokenRecord>(id).is_none()
            });
        findings.extend(warnings::revocation_warnings(
            call,
            &before,
            &revoked.map(|it| it.1.name).collect(),
        ));
    }
    Ok(ok(&SsoChanged {
        revoked_tokens,
        findings,
    }))
}

async fn sign_in(call: &Call<'_>, step: SignInRoute) -> Outcome {
    let (_, key) = super::trust(call)?;
    let Shared { clients, throttle } = shared(call.api);
    throttle
        .admit(call.caller.from.ip(), Instant::now())
        .map_err(failed)?;
    let records = call.view().await?.state.records.clone();
    let flows = Flows {
        clients,
        records: &records,
        key,
        now: to_seconds(clock::calendar()),
    };
    let verified = match step {
        SignInRoute::StartCode => {
            return Ok(ok(&flows.start_code(call.json()?).await.map_err(failed)?));
        }
        SignInRoute::StartDevice => {
            return Ok(ok(&flows
                .start_device(call.json()?)
                .await
                .map_err(failed)?));
        }
        SignInRoute::PollDevice => {
            let polled = flows.poll_device(call.json()?).await;
            let (token, slow_down) = match polled {
                Err(error) if error.is_refusal("authorization_pending") => (None, false),
                Err(error) if error.is_refusal("slow_down") => (None, true),
                Err(error) => return Err(failed(error)),
                Ok(verified) => (Some(issue_token(call, &records, verified).await?), false),
            };
            return Ok(ok(&DeviceProgress { token, slow_down }));
        }
        SignInRoute::FinishCode => flows.finish_code(call.json()?).await,
        SignInRoute::Exchange => flows.exchange(call.json()?).await,
    };
    let verified = verified.map_err(failed)?;
    Ok(ok(&issue_token(call, &records, verified).await?))
}

async fn issue_token(
    call: &Call<'_>,
    earlier: &Records,
    (identity, wanted): Verified,
) -> Result<CreatedToken, Box<Reply>> {
    let (token, now) = (Token::generate(), to_seconds(clock::calendar()));
    audit::identify(&format!("token:{}", identity.name()));
    audit::keep();
    // Any customer of a public provider has a valid ID token, and must not delay the writers of records.
    if let Err(error) = rules::choose(earlier, &identity, wanted.as_deref()) {
        let failures = rules::failures(earlier, &identity, wanted.as_deref()).into_iter();
        let failures = failures.filter_map(|(rule, why)| Some(format!("; rule {rule} {}", why?)));
        let (name, claims) = (identity.name(), identity.audited_claims());
        audit::deny(&format!(
            "no rule gives access to {name}; claims: {claims}{}",
            String::from_iter(failures)
        ));
        return Err(failed(error));
    }
    let issued = super::update_records(call, |records, writes| {
        let (name, rule) = rules::choose(records, &identity, wanted.as_deref()).map_err(failed)?;
        audit::name_object(&name);
        let mut record =
            tokens::record(rules::token_request(&name, &rule), &token, now).map_err(invalid)?;
        record.name = identity.name();
        record.sso_rule = Some(name);
        store::add_token(records, writes, &record).map_err(failed)?;
        Ok(tokens::describe(&record, now))
    });
    let info = issued.await?;
    counter(&catalogue::SSO_SIGN_INS, &["ok"]).increment(1);
    Ok(CreatedToken {
        info,
        token: token.api_text(),
    })
}

async fn sign_out(call: &Call<'_>) -> Outcome {
    let Some(grant) = call.caller.grant.as_ref().filter(|it| it.is_sso) else {
        return Ok(ok(&SignedOut::default()));
    };
    let findings =
        warnings::framework_warnings(call, &call.stale().await?, &[grant.name.to_string()].into());
    super::update_records(call, |_, writes| {
        writes.delete::<ApiTokenRecord>(&grant.id);
        Ok(())
    })
    .await?;
    Ok(ok(&SignedOut {
        revoked: true,
        findings,
    }))
}

fn ok(document: &impl Serialize) -> Reply {
    reply::json(StatusCode::OK, document)
}

fn invalid(why: String) -> Box<Reply> {
    explain(SsoError::Invalid(why))
}

/// Counts and audits a failed sign-in.
fn failed(error: SsoError) -> Box<Reply> {
    let result = match error {
        SsoError::Invalid(_)
        | SsoError::Unknown(_)
        | SsoError::Token(_)
        | SsoError::Refused { .. } => "invalid",
        SsoError::NoRule { .. } => "no_rule",
        SsoError::Unavailable(_) => "unavailable",
        SsoError::Busy(_) => "throttled",
    };
    counter(&catalogue::SSO_SIGN_INS, &[result]).increment(1);
    audit::deny(&error.to_string());
    explain(error)
}

fn explain(error: SsoError) -> Box<Reply> {
    const SETTINGS: &str = "an admin can check `shoal sso provider list` and `shoal sso rule list`";
    let (status, hint) = match error {
        SsoError::Invalid(_) => (StatusCode::BAD_REQUEST, ""),
        SsoError::Unknown(_) => (StatusCode::NOT_FOUND, SETTINGS),
        _ if error.is_refusal("invalid_client") || error.is_refusal("unauthorized_client") => (
            StatusCode::UNAUTHORIZED,
            "ask an admin to check the client secret; if only `shoal login` fails, pass `--flow code`, or ask for a `--cli-client-id`",
        ),
        _ if error.is_refusal("access_denied") || error.is_refusal("expired_token") => (
            StatusCode::UNAUTHORIZED,
            "sign in again, and confirm the request at the provider",
        ),
        SsoError::Token(_) | SsoError::Refused { .. } => (StatusCode::UNAUTHORIZED, SETTINGS),
        SsoError::NoRule { .. } => (
            StatusCode::FORBIDDEN,
            "ask an admin for access: `shoal audit --refused` shows your claims, and `shoal sso rule set` adds a rule",
        ),
        SsoError::Unavailable(_) => (StatusCode::BAD_GATEWAY, "existing tokens still work"),
        SsoError::Busy(_) => (StatusCode::TOO_MANY_REQUESTS, "try again later"),
    };
    problem(status, error.to_string(), hint)
}
