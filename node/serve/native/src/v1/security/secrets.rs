//! `/shoal/v1/secrets`: lists, reads, sets and deletes cluster secrets.

use http::StatusCode;
use http::header::{CACHE_CONTROL, HeaderValue};
use serde::Serialize;
use shoal_api::job::JobName;
use shoal_api::{Feature, FormatLevel, ServiceId};
use shoal_auth::grant::SecretUse::{List, Read, Write};
use shoal_auth::prefix::Prefix;
use shoal_certificates::inventory::{Host, Inventory, Source};
use shoal_certificates::passwords::Passwords;
use shoal_certificates::records::now;
use shoal_client::secrets::{
    InvalidName, Listing, NewValue, SecretName, SecretValue, Stored, Summary,
};
use shoal_consequences::Change;
use shoal_controllers::restarts;
use shoal_controllers::rollouts::Member;
use shoal_controllers::rollouts::record::Rollout;
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_lanes::LaneRecord;
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Request, State};
use shoal_pki::{Authority, ClusterKey};
use shoal_secrets::references::{
    self, Reference, demand_uses, ingress_uses, is_named, service_uses,
};
use shoal_secrets::store::{self, StoreError};
use shoal_serve_core::route::security::SecretRoute;
use shoal_v1::secrets::{SecretUser, SecretUsers};
use shoal_v1::warning::{Code, Kind, Warning};

use super::super::allowed;
use super::super::paging::Paging;
use super::{Call, Outcome, problem};

/// How many references the refusal of a deletion names.
const NAMED_REFERENCES: usize = 5;

pub(super) async fn secrets(call: &Call<'_>, route: SecretRoute) -> Outcome {
    let key = secrets_key(call)?;
    let name = |how, text: &str| -> Result<SecretName, Box<Reply>> {
        let name = parse(text)?;
        allowed(call.caller.may_use_secret(how, name.as_str()))?;
        Ok(name)
    };
    match route {
        SecretRoute::List => list_secrets(call).await,
        SecretRoute::Get(text) => get_secret(call, key, &name(Read, &text)?).await,
        SecretRoute::Users(text) => secret_users(call, name(List, &text)?).await,
        SecretRoute::Set(text) => set_secret(call, key, &name(Write, &text)?).await,
        SecretRoute::Delete(text) => delete_secret(call, &name(Write, &text)?).await,
    }
}

pub(super) fn secrets_key<'a>(call: &Call<'a>) -> Result<&'a ClusterKey, Box<Reply>> {
    call.api
        .dev_secrets_key
        .get()
        .map_or_else(|| Ok(super::trust(call)?.1), Ok)
}

/// Adds a new value to a transaction, if the caller may set it. Returns it with the version that a rollback restores.
pub(in crate::v1) fn write_secret(
    call: &Call<'_>,
    state: &State,
    records: &Records,
    (name, value): (&str, &SecretValue),
    transaction: &mut Transaction,
) -> Result<(Summary, Option<u64>), Box<Reply>> {
    let (key, name) = (secrets_key(call)?, parse(name)?);
    allowed(call.caller.may_use_secret(Write, name.as_str()))?;
    if Authority::of(records).is_ok_and(|authority| !authority.accepts(key)) {
        let error = "this master has the wrong cluster key, and is stopping";
        return Err(Box::new(reply::unchanged(error, "try another master")));
    }
    let stored = store::set(records, transaction, key, &name, value, clock::calendar())
        .map_err(rejection)?;
    let has_fallback = stored.version > 1 && state.level().supports(Feature::SecretFallback);
    let replaced = has_fallback.then(|| stored.version - 1);
    Ok((stored, replaced))
}

async fn list_secrets(call: &Call<'_>) -> Outcome {
    let prefix = call.parameter("prefix").unwrap_or_default();
    let prefix = Some(prefix.trim_end_matches('/')).filter(|prefix| !prefix.is_empty());
    let prefix = prefix.map(parse).transpose()?;
    let paging = Paging::of(call.query)?;
    let is_wanted = |name: &SecretName| {
        prefix.as_ref().is_none_or(|it| name.is_under(it))
            && call.caller.may_use_secret(List, name.as_str()).is_ok()
            && paging.matches(&[name.as_str()])
    };
    let view = call.view().await?;
    let secrets = store::list(&view.state.records).filter(|secret| is_wanted(&secret.name));
    let (secrets, total) = paging.page(secrets);
    Ok(document(&Listing { secrets, total }))
}

/// A secret that does not exist can have users too.
async fn secret_users(call: &Call<'_>, name: SecretName) -> Outcome {
    let (paging, prefix) = (Paging::of(call.query)?, call.caller.prefix().cloned());
    call.written(call.view().await?, move |view| {
        let all = users(&view.state, &name).into_iter();
        let (visible, hidden): (Vec<_>, Vec<_>) =
            all.partition(|it| is_visible(it, prefix.as_ref()));
        let named = visible.iter().map(describe);
        let (users, total) = paging.page(named.filter(|it| paging.matches(&[&it.name])));
        SecretUsers {
            users,
            total,
            hidden: hidden.len(),
        }
    })
    .await
}

async fn get_secret(call: &Call<'_>, key: &ClusterKey, name: &SecretName) -> Outcome {
    let version = call.parameter("version").map(|text| text.parse());
    let version = version.transpose().map_err(|_| {
        let hint = "omit it for the latest version";
        problem(StatusCode::BAD_REQUEST, "version is not a number", hint)
    })?;
    let view = call.view().await?;
    let revealed = store::get(&view.state.records, key, name, version);
    Ok(document(&revealed.map_err(rejection)?))
}

async fn set_secret(call: &Call<'_>, key: &ClusterKey, name: &SecretName) -> Outcome {
    // The parser's message is dropped, because it may quote the value.
    let NewValue { value } = serde_json::from_slice(call.body).map_err(|_| {
        let why = format!("the body does not contain a value for secret {name}");
        problem(StatusCode::BAD_REQUEST, why, r#"send {"value": "BASE64"}"#)
    })?;
    let view = call.ask_for_view(Request::Read).await?;
    let change = Change {
        secrets: [(name.to_string(), true)].into(),
        ..Change::default()
    };
    let mut warnings = call.check(&view, change).await?;
    let stored = super::update_records(call, |records, transaction| {
        let (stored, replaced) = write_secret(
            call,
            &view.state,
            records,
            (name.as_str(), &value),
            transaction,
        )?;
        restarts::request(
            &view.state.services,
            records,
            (name.as_str(), replaced),
            transaction,
        );
        Ok(stored)
    });
    let summary = stored.await?;
    let open = unprotected(&view.state.records, name);
    warnings.extend(open.map(|it| Warning::new(Code::NotEnforced, it).about(Kind::Secret, name)));
    warnings.extend(hiding_files(call, &view.state, name));
    let is_for_ingress = view
        .state
        .services
        .services()
        .any(|(_, row)| ingress_uses(&row.spec, name));
    // The secret is stored, so a failed read does not fail the request.
    if is_for_ingress && let Ok(after) = call.ask_for_view(Request::Read).await {
        warnings.extend(ingress_warnings(call, &after.state, key, name));
    }
    Ok(document(&Stored {
        summary,
        warnings: shoal_v1::warning::messages(&warnings),
        findings: warnings,
    }))
}

/// Warns of the agents that have reported a file of this name.
fn hiding_files(call: &Call<'_>, state: &State, name: &SecretName) -> Option<Warning> {
    let reports = call.api.routes.secret_files.by_node();
    let agents = reports.iter().filter_map(|(node, files)| {
        let row = state.offers.agent(state.offers.agent_of(*node)?)?;
        Some((row.info.name.as_str(), &files[..]))
    });
    Some(Warning::new(Code::SecretHidden, hidden_on(agents, name)?).about(Kind::Secret, name))
}

/// Why visible hosts and routes cannot use the latest version of a secret.
fn ingress_warnings(
    call: &Call<'_>,
    state: &State,
    key: &ClusterKey,
    name: &SecretName,
) -> Vec<Warning> {
    let (sight, passwords) = (call.sight(), Passwords::of(state, Some(key)));
    let inventory = Inventory::of(state, Some(key), now());
    let hosts = shoal_status::ingress::hosts(inventory.as_ref(), state, &sight);
    let certificates = hosts.iter().filter_map(|it| {
        let message = rejected_certificate(it, name)?;
        Some(Warning::new(Code::CertificateMissing, message).about(Kind::Route, &it.name))
    });
    let services = state.services.services();
    let visible = services.filter(|(id, row)| sight.service(id, &row.spec));
    let routes = visible.filter_map(|(id, row)| {
        let files = references::password_files(&row.spec);
        let mut own = files.iter().filter(|it| is_name(it, name));
        let why = own.find_map(|it| passwords.error(&row.spec, it))?;
        let message = format!("a route of {id} answers 503: {why}");
        Some(Warning::new(Code::RouteUnavailable, message).about_service(id))
    });
    routes.chain(certificates).collect()
}

async fn delete_secret(call: &Call<'_>, name: &SecretName) -> Outcome {
    let view = call.ask_for_view(Request::Read).await?;
    let users = match call.parameter("force").as_deref() == Some("true") {
        true => Vec::new(),
        false => users(&view.state, name),
    };
    let delete = |records: &Records, transaction: &mut Transaction| {
        let deleted = store::delete(records, transaction, name).map_err(rejection)?;
        match users.is_empty() {
            true => Ok(deleted),
            false => Err(in_use(name, &users, call.caller.prefix())),
        }
    };
    delete(
        &view.state.records,
        &mut Transaction::new(&view.state.records),
    )?;
    let change = Change {
        secrets: [(name.to_string(), false)].into(),
        ..Change::default()
    };
    let mut warnings = call
        .review
        .analyze(call.api, call.caller, &view, change)
        .await?;
    warnings.extend(hiding_files(call, &view.state, name));
    let warnings = call.review.conclude(warnings)?;
    let summary = super::update_records(call, delete).await?;
    Ok(document(&Stored {
        summary,
        warnings: shoal_v1::warning::messages(&warnings),
        findings: warnings,
    }))
}

/// What refers to a secret. A lane without an agent and a definition without a site exist only as records.
fn users(state: &State, name: &SecretName) -> Vec<Reference> {
    let mut found = references::to(state, name);
    if found.is_empty() {
        for (lane, record) in state.records.list::<LaneRecord>() {
            let mut demands = record.spec().into_iter().flat_map(|it| it.demands);
            if demands.any(|it| demand_uses(&it, name)) {
                found.push(Reference::Lane(lane.to_owned()));
            }
        }
        let rollouts = state.records.list::<Rollout>();
        found.extend(rollouts.filter_map(|(_, it)| rollout_reference(&it, name)));
    }
    found
}

/// The service or the job with `sites`, if one of its samples refers to the secret.
fn rollout_reference(rollout: &Rollout, name: &SecretName) -> Option<Reference> {
    let wanted = rollout.target.read().filter(|_| !rollout.is_removing)?;
    wanted.samples().ok()?.iter().find_map(|sample| {
        match Member::read(sample, FormatLevel::NEWEST, clock::calendar()).ok()? {
            Member::Service(it) if service_uses(&it.spec, name) => {
                ServiceId::new(&wanted.name).ok().map(Reference::Service)
            }
            Member::Job(it) if it.spec.secrets.iter().any(|it| is_named(it, name)) => {
                JobName::new(&wanted.name).ok().map(Reference::Job)
            }
            Member::Service(_) | Member::Job(_) => None,
        }
    })
}

fn hidden_on<'a>(
    agents: impl Iterator<Item = (&'a str, &'a [String])>,
    name: &SecretName,
) -> Option<String> {
    let mut hiding = agents.filter(|(_, files)| files.iter().any(|it| it == name.as_str()));
    let (agent, _) = hiding.next()?;
    let others = match hiding.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Some(format!(
        "tasks on {agent}{others} still read {name} from a file in `secrets_dir`; delete the \
         file, and restart them"
    ))
}

/// During a migration to TLS, any caller can launch a task that prints a secret.
fn unprotected(records: &Records, name: &SecretName) -> Option<String> {
    Authority::of(records).ok()?.permissive.then(|| {
        format!(
            "callers without a token can read secret {name} until you run `shoal cluster enforce`; rotate it afterwards"
        )
    })
}

/// A definition may omit the leading slash.
fn is_name(text: &str, name: &SecretName) -> bool {
    text.parse().as_ref() == Ok(name)
}

fn rejected_certificate(host: &Host, name: &SecretName) -> Option<String> {
    let why = host.error.as_ref()?;
    let verb = if host.is_from_source {
        "renewed"
    } else {
        "obtained"
    };
    matches!(&host.source, Source::Secret(it) if is_name(it, name))
        .then(|| format!("the certificate of {} cannot be {verb}: {why}", host.name))
}

fn parse(text: &str) -> Result<SecretName, Box<Reply>> {
    let invalid = |error: InvalidName| problem(StatusCode::BAD_REQUEST, error.to_string(), "");
    text.parse().map_err(invalid)
}

/// A token with a prefix sees only the names that its prefix covers.
fn is_visible(user: &Reference, prefix: Option<&Prefix>) -> bool {
    prefix.is_none_or(|prefix| match user {
        Reference::Service(id) => prefix.covers(id.as_str()),
        Reference::Job(job) => prefix.covers_name(job.as_str()),
        Reference::Lane(lane) => prefix.covers_name(lane),
        Reference::Run(_) | Reference::Task(_) => false,
    })
}

fn describe(user: &Reference) -> SecretUser {
    let (kind, name) = match user {
        Reference::Service(id) => ("service", id.to_string()),
        Reference::Job(job) => ("job", job.to_string()),
        Reference::Lane(lane) => ("lane", lane.clone()),
        Reference::Run(id) => ("run", id.to_string()),
        Reference::Task(id) => ("task", id.to_string()),
    };
    let kind = kind.to_owned();
    SecretUser { kind, name }
}

fn in_use(name: &SecretName, users: &[Reference], prefix: Option<&Prefix>) -> Box<Reply> {
    let visible = users.iter().filter(|it| is_visible(it, prefix));
    let named = visible.take(NAMED_REFERENCES);
    let named: Vec<String> = named.map(ToString::to_string).collect();
    let users = match (named.join(", "), users.len() - named.len()) {
        (names, 0) => names,
        (names, _) if names.is_empty() => "a service, job or task".to_owned(),
        (names, more) => format!("{names} and {more} more"),
    };
    let why = format!("secret {name} is used by {users}");
    let hint = "remove the references first, or add ?force=true; new tasks that need it then fail to start";
    problem(StatusCode::CONFLICT, why, hint)
}

fn rejection(error: StoreError) -> Box<Reply> {
    let (status, hint) = match &error {
        StoreError::NotFound(_) => (
            StatusCode::NOT_FOUND,
            "`shoal secret list` shows the secrets",
        ),
        StoreError::NoVersion { .. } => (StatusCode::NOT_FOUND, ""),
        StoreError::Empty(_) => (
            StatusCode::BAD_REQUEST,
            "check the file or the command that produces it",
        ),
        StoreError::TooLarge(_) => (
            StatusCode::PAYLOAD_TOO_LARGE,
            "put a larger file into secrets_dir on the agents",
        ),
        StoreError::Full => (StatusCode::CONFLICT, "delete secrets that are unused"),
        StoreError::Undecryptable(_) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            "compare its file tls/cluster.key with the recovery key",
        ),
    };
    problem(status, error.to_string(), hint)
}

fn document(document: &impl Serialize) -> Reply {
    let mut reply = reply::json(StatusCode::OK, document);
    let no_store = HeaderValue::from_static("no-store");
    reply.headers_mut().insert(CACHE_CONTROL, no_store);
    reply
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};
    use shoal_ledger::records::{Record, Transaction};
    use shoal_spec::read::Kind;
    use shoal_workload::compile;

    use super::*;

    fn name(text: &str) -> SecretName {
        text.parse().unwrap()
    }

    fn records(name: &str, record: &impl Record) -> Records {
        let mut records = Records::default();
        let mut transaction = Transaction::new(&records);
        transaction.put(name, record);
        assert!(records.apply(transaction));
        records
    }

    #[test]
    fn a_lane_without_an_agent_uses_its_secret() {
        let lane = json!({ "command": ["true"], "slots": 1, "env": { "A": { "secret": "db" } } });
        let spec = compile::lane("fast", &from_value(lane).unwrap()).unwrap();
        let mut state = State::default();
        state.records = records("fast", &LaneRecord::new(1, &spec, String::new()));
        assert_eq!(
            users(&state, &name("db")),
            [Reference::Lane("fast".to_owned())]
        );
        assert_eq!(users(&state, &name("other")), []);
    }

    #[test]
    fn a_definition_without_a_site_uses_its_secret_until_it_is_removed() {
        let env = json!({ "A": { "secret": "db" } });
        let keys = json!({ "command": "true", "sites": { "match": "shop-*" }, "env": env });
        let wanted = json!({ "kind": Kind::Service, "name": "/till", "definition": keys });
        let mut rollout = Rollout::default();
        rollout.define(wanted.to_string());
        let found = rollout_reference(&rollout, &name("db"));
        assert_eq!(found.unwrap().to_string(), "service /till");
        assert_eq!(rollout_reference(&rollout, &name("other")), None);
        rollout.is_removing = true;
        assert_eq!(rollout_reference(&rollout, &name("db")), None);
    }

    #[test]
    fn a_secret_is_unprotected_only_during_a_migration() {
        assert_eq!(unprotected(&Records::default(), &name("db")), None);
        for permissive in [true, false] {
            let authority = Authority {
                permissive,
                ..Authority::default()
            };
            let warning = unprotected(&records(Authority::NAME, &authority), &name("db"));
            assert_eq!(warning.is_some(), permissive);
        }
    }

    #[test]
    fn the_ingress_uses_certificates_and_password_files() {
        let http = json!({ "basic_auth": "/users" });
        let port =
            json!({ "hostnames": ["a.test"], "tls": true, "tls_secret": "tls", "http": http });
        let service = json!({ "command": "true", "ports": { "web": port } });
        let (_, spec) = compile::service("web", &from_value(service).unwrap()).unwrap();
        let used = ["tls", "users", "users2"].map(|it| ingress_uses(&spec, &name(it)));
        assert_eq!(used, [true, true, false]);
    }

    #[test]
    fn the_error_of_a_host_concerns_only_its_own_secret() {
        let host = Host {
            name: "a.test".to_owned(),
            subject: String::new(),
            issuer: None,
            site: None,
            service: None,
            source: Source::Secret("tls".to_owned()),
            record: Default::default(),
            served: None,
            is_from_source: true,
            error: Some("why".to_owned()),
        };
        assert_eq!(
            rejected_certificate(&host, &name("/tls")).unwrap(),
            "the certificate of a.test cannot be renewed: why"
        );
        assert_eq!(rejected_certificate(&host, &name("/tls2")), None);
    }

    #[test]
    fn only_a_file_of_the_same_name_hides_a_secret() {
        let files = ["/key", "/db"].map(str::to_owned);
        let agents = [("a", &files[..1]), ("b", &files[..]), ("c", &files[1..])];
        let warning = |secret| hidden_on(agents.into_iter(), &name(secret));
        assert!(
            warning("db")
                .unwrap()
                .contains("on b and 1 more still read /db ")
        );
        assert_eq!(warning("db/user"), None);
    }
}
