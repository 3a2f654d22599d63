//! Issuance, renewal and delivery on a record store without a master.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use shoal_api::{Bugs, Index, Instant, ServiceId, ServiceSpec, Term};
use shoal_client::secrets::SecretValue;
use shoal_controllers::certificates::{Certificates, Effect};
use shoal_controllers::{Input, Machine, Output};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, State, View};
use shoal_pki::ClusterKey;
use shoal_proxy::setup::grants::{Dns01, NamedIssuer, WildcardGrant};
use shoal_proxy::setup::{Acme, Settings};

use crate::delivery::{Audience, largest_of};
use crate::inventory::{Host, Inventory, Source};
use crate::issuer::{Issuer, version};
use crate::records::HostRecord;

const NOW: i64 = 1_800_000_000;
const DAY: i64 = 86_400;
const DIRECTORY: &str = "https://ca.test/dir";

struct Cluster {
    key: ClusterKey,
    records: Records,
    settings: Settings,
    services: Vec<(ServiceId, ServiceSpec)>,
    /// The names of the ACME attempts that leaders have started.
    attempts: Vec<String>,
}

impl Cluster {
    /// One service with TLS for each site and port.
    fn new(ports: &[(Option<&str>, Value)]) -> Cluster {
        let services = ports.iter().enumerate().map(|(number, (site, port))| {
            let mut service = json!({ "command": "true", "site": site, "ports": { "http": port } });
            service["ports"]["http"]["tls"] = true.into();
            shoal_workload::compile::service(
                &format!("s{number}"),
                &serde_json::from_value(service).unwrap(),
            )
            .unwrap()
        });
        let mut cluster = Cluster {
            key: ClusterKey::generate(),
            records: Records::default(),
            settings: Settings::default(),
            services: services.collect(),
            attempts: Vec::new(),
        };
        assert_eq!(cluster.maintain(NOW), 0, "the first round creates the CA");
        assert!(cluster.maintain(NOW) > 0);
        cluster
    }

    fn inventory(&self) -> Inventory {
        self.inventory_at(NOW)
    }

    fn inventory_at(&self, now: i64) -> Inventory {
        let services = self.services.iter().map(|(id, spec)| (id, spec));
        Inventory::new(
            self.settings.clone(),
            services,
            &self.records,
            Some(&self.key),
            now,
        )
    }

    fn first(&self) -> Host {
        self.inventory().hosts.remove(0)
    }

    fn write<T>(&mut self, change: impl FnOnce(&Cluster, &mut Transaction) -> T) -> T {
        let mut writes = Transaction::new(&self.records);
        let result = change(self, &mut writes);
        let stored = prost::Message::encode_to_vec(&writes);
        assert!(!String::from_utf8_lossy(&stored).contains("PRIVATE KEY"));
        assert!(self.records.apply(writes));
        result
    }

    /// The number of certificates that the first round of a leader issues.
    fn maintain(&mut self, now: i64) -> usize {
        self.lead(now, &[Duration::ZERO])
    }

    /// Wakes the controller at these times of the monotonic clock, while the calendar says `now`.
    fn lead(&mut self, now: i64, times: &[Duration]) -> usize {
        self.settings.is_enabled = true;
        self.write(|it, writes| writes.put(Settings::NAME, &it.settings));
        let mut state = State::new(Bugs::NONE);
        state.records = self.records.clone();
        let mut machine = Machine::new(Certificates::new(Issuer {
            key: Some(self.key.clone()),
            version: version(&state),
            inventory: Some(self.inventory_at(now)),
            dns_hook: None,
        }));
        let view = View {
            state: state.into(),
            index: Index(1),
            time: Instant::ZERO,
            age: Duration::ZERO,
            leader: None,
            term: Term(1),
            membership: Default::default(),
            progress: Vec::new(),
            missing: Vec::new(),
            replace_dead: Duration::ZERO,
        };
        machine.step(Instant::ZERO, Input::Leading(Some(view.term)));
        let (calendar, mut issued) = (shoal_pki::certificate::from_seconds(now), 0);
        for time in times.iter().map(|it| Instant::ZERO + *it) {
            machine.step(time, Input::Wake(Box::new(view.clone()), calendar));
            while let Some(output) = machine.poll_output() {
                if let Output::Effect(Effect::Signed(result)) = output {
                    assert_eq!(result, "issued");
                    issued += 1;
                } else if let Output::Effect(Effect::Attempt(attempt)) = output {
                    self.attempts.push(attempt.host);
                } else if let Output::Request(request) = output {
                    let mut answer = Answer::State(view.clone());
                    if let Request::ChangeRecords(changes) = request.unfenced() {
                        self.write(|_, writes| writes.append(changes));
                        answer = Answer::Done;
                    }
                    machine.step(time, Input::Answer(answer));
                }
            }
        }
        issued
    }

    /// Grants `*.shop.test`, with a DNS-01 issuer that no service may select.
    fn grant_wildcard(&mut self, prefix: &str) {
        let mut issuer = NamedIssuer::default();
        issuer.acme.directory = DIRECTORY.to_owned();
        issuer.dns = Some(Dns01 {
            zone: "shop.test".to_owned(),
            ..Dns01::default()
        });
        self.settings.issuers.insert("dns".to_owned(), issuer);
        let grant = WildcardGrant {
            issuer: Some("dns".to_owned()),
            prefixes: vec![prefix.to_owned()],
            ..WildcardGrant::default()
        };
        self.settings
            .wildcards
            .insert("*.shop.test".to_owned(), grant);
        for _ in 0..3 {
            self.maintain(NOW);
        }
    }

    fn edit(&mut self, name: &str, change: impl FnOnce(&mut HostRecord)) {
        let mut record: HostRecord = self.records.get(name).unwrap();
        change(&mut record);
        self.write(|_, writes| writes.put(name, &record));
    }

    fn set_secret(&mut self, text: &str) -> Host {
        let (name, value) = ("shop/tls".parse().unwrap(), SecretValue::new(text.into()));
        let now = shoal_pki::certificate::from_seconds(NOW);
        self.write(|it, writes| {
            shoal_secrets::store::set(&it.records, writes, &it.key, &name, &value, now).unwrap()
        });
        self.first()
    }
}

fn named(name: &str) -> Value {
    json!({ "hostnames": [name] })
}

#[test]
fn the_private_ca_issues_once_for_a_host_and_renews() {
    let mut cluster = Cluster::new(&[(None, named("A.test")), (None, named("a.test/api"))]);
    let first = cluster.first();
    assert_eq!(cluster.inventory().hosts.len(), 1);
    assert_eq!(
        [NOW, NOW + 340 * DAY].map(|now| first.state(now)),
        ["valid", "expiring"]
    );
    assert_eq!(cluster.maintain(NOW + 240 * DAY), 0);
    assert_eq!(cluster.maintain(NOW + 245 * DAY), 1);
    assert_ne!(
        cluster.first().served.unwrap().0.key_pem,
        first.served.unwrap().0.key_pem
    );
    assert_eq!(cluster.maintain(NOW), 1, "the clock was corrected");
    cluster.services.clear();
    cluster.maintain(NOW);
    assert_eq!(cluster.records.list::<HostRecord>().count(), 0);
}

#[test]
fn a_new_host_name_sends_at_most_8_kb() {
    use shoal_feed::{Publisher, Table};
    let mut inventory = Cluster::new(&[(None, named("a.test"))]).inventory();
    let (issued, _) = inventory.hosts.remove(0).served.unwrap();
    let certificate = |number: usize| shoal_ingress::config::Certificate {
        hosts: vec![format!("web{number}.test")],
        chain_pem: issued.chain_pem.replace('\n', &format!("{number}\n")),
        key_pem: issued.key_pem.replace('\n', &format!("{number}\n")),
    };
    for names in [100, 1000] {
        let (mut setup, mut publisher) = (inventory.settings.setup.clone(), Publisher::default());
        setup.config.certificates = (0..names).map(certificate).collect();
        let mut held = Table::of(&setup);
        publisher.publish(held.clone());
        setup
            .config
            .certificates
            .insert(names / 2, certificate(names));
        publisher.publish(Table::of(&setup));
        let update = publisher.update(held.version());
        let bytes = prost::Message::encoded_len(&update);
        // The other half of the budget is for the name's route.
        assert!(bytes <= 4000, "{bytes} bytes among {names} names");
        assert_eq!(held.apply(&update), Ok(()));
        assert_eq!(held, Table::of(&setup));
    }
}

#[test]
fn an_agent_gets_only_the_keys_of_the_services_that_it_routes_to() {
    let cluster = Cluster::new(&[
        (None, named("hq")),
        (Some("a"), named("a")),
        (Some("b"), named("b")),
    ]);
    for (site, is_confined, expected) in [
        (None, false, "hq"),
        (Some("a"), true, "a"),
        (Some("b"), false, "b hq"),
        (Some("c"), true, ""),
    ] {
        let setup = Audience {
            site: site.map(Into::into),
            is_confined,
        }
        .setup(&cluster.inventory());
        let hosts: Vec<_> = setup
            .config
            .certificates
            .into_iter()
            .flat_map(|it| it.hosts)
            .collect();
        assert_eq!(hosts.join(" "), expected);
    }
}

#[test]
fn the_names_of_one_secret_share_a_copy_of_its_certificate() {
    let names = ["a.shop.test", "b.shop.test"];
    let port = json!({ "hostnames": names, "tls_secret": "shop/tls" });
    let mut cluster = Cluster::new(&[(None, port), (None, named("c.test"))]);
    let made = rcgen::generate_simple_self_signed(["*.shop.test".to_owned()]).unwrap();
    cluster.set_secret(&[made.cert.pem(), made.signing_key.serialize_pem()].concat());
    let audience = Audience {
        site: None,
        is_confined: false,
    };
    let sent = audience.setup(&cluster.inventory()).config.certificates;
    assert_eq!(sent.len(), 2);
    assert_eq!(sent[0].hosts, names);
}

#[test]
fn the_estimated_size_of_a_table_is_within_a_length_prefix_of_its_encoding() {
    let ports = [(None, named("a.test")), (Some("shop"), named("b.test"))];
    let inventory = Cluster::new(&ports).inventory();
    for (site, is_confined) in [(None, false), (Some("shop"), false), (Some("shop"), true)] {
        let site = site.map(Into::into);
        let audience = Audience { site, is_confined };
        let sent = shoal_feed::Table::of(&audience.setup(&inventory));
        let estimate = largest_of([audience].into(), &inventory);
        assert!(estimate.abs_diff(sent.bytes().len()) < 4);
    }
}

#[test]
fn a_secret_is_followed_and_a_bad_version_is_skipped() {
    let port = json!({ "hostnames": ["a.shop.test/api"], "tls_secret": "shop/tls" });
    let mut cluster = Cluster::new(&[(None, named("a.shop.test")), (None, port)]);
    assert_eq!(
        cluster.first().error.unwrap(),
        "secret /shop/tls does not exist"
    );
    let [wildcard, exact, foreign] = ["*.shop.test", "a.shop.test", "b.test"].map(|name| {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        [made.cert.pem(), made.signing_key.serialize_pem()]
    });
    for text in [wildcard.concat(), exact.concat()] {
        let host = cluster.set_secret(&text);
        assert_eq!(
            (host.state(NOW), host.served.unwrap().0.chain_pem),
            ("valid", text)
        );
    }
    for (text, why) in [
        (exact[0].clone(), "no unencrypted private key"),
        (exact[1].clone(), "no certificate"),
        (exact[0].clone() + &foreign[1], "does not match"),
        (
            foreign.concat(),
            "version 6 of secret /shop/tls has no subject alternative name",
        ),
    ] {
        let host = cluster.set_secret(&text);
        assert!(host.error.unwrap().contains(why), "{why}");
        assert_eq!(host.served.unwrap().0.chain_pem, exact.concat());
    }
}

#[test]
fn an_acme_certificate_is_ordered_once_and_outlives_its_service() {
    let mut cluster = Cluster::new(&[(None, named("example.org")), (None, named("pos.internal"))]);
    cluster.settings.acme = Some(Acme {
        directory: DIRECTORY.to_owned(),
        ..Acme::default()
    });
    assert_eq!(cluster.inventory().hosts[1].source, Source::Private);
    assert_eq!(cluster.first().state(NOW), "pending");
    let mut record = cluster.first().record;
    assert!(record.needs_order(DIRECTORY, NOW));
    let mut issued = record.issued.clone().unwrap();
    issued.directory = Some(DIRECTORY.to_owned());
    record.succeed(issued.clone(), NOW);
    assert_eq!(
        [230, 245].map(|days| record.needs_order(DIRECTORY, NOW + days * DAY)),
        [false, true]
    );
    let wrong = NOW + 1000 * DAY;
    record.succeed(issued, wrong);
    assert!(
        !record.needs_order(DIRECTORY, wrong + DAY),
        "a wrong clock orders in a loop"
    );
    assert!(
        record.needs_order(DIRECTORY, NOW + 245 * DAY),
        "a wrong clock prevents the renewal"
    );
    cluster.write(|_, writes| writes.put("example.org", &record));
    assert_eq!(cluster.first().state(NOW), "valid");
    cluster.services.clear();
    cluster.maintain(NOW);
    // A clock that is ahead for less than a day deletes nothing.
    for (days, hours, kept) in [(300, 24, 1), (400, 23, 1), (400, 24, 0)] {
        cluster.lead(NOW + days * DAY, &[0, hours].map(Duration::from_hours));
        assert_eq!(cluster.records.list::<HostRecord>().count(), kept);
    }
}

#[test]
fn failures_back_off_and_a_rate_limit_outlasts_a_requested_renewal() {
    let mut record = HostRecord::default();
    let minutes = [(); 40].map(|()| {
        record.fail("refused", None, NOW);
        (record.paused_until(NOW).unwrap() - NOW) / 60
    });
    assert_eq!(
        (&minutes[..5], minutes[39]),
        (&[1, 4, 16, 64, 256][..], 720)
    );
    for (status, header, expected) in [
        (429, "86400", Some(DAY)),
        (503, "Fri, 02 Jan 1970 00:00:00 GMT", Some(DAY)),
        (429, "soon", Some(3600)),
        (429, "18446744073709551615", Some(8 * DAY)),
        (200, "3", None),
    ] {
        let headers = HeaderMap::from_iter([(http::header::RETRY_AFTER, header.parse().unwrap())]);
        let pause: Option<Duration> = crate::transport::pause(
            StatusCode::from_u16(status).unwrap(),
            &headers,
            SystemTime::UNIX_EPOCH,
        );
        record.fail("limited", pause, NOW);
        record.request_renewal();
        assert_eq!(
            record.paused_until(NOW).map(|it| it - NOW),
            expected,
            "{header}"
        );
    }
}

#[test]
fn a_version_of_a_secret_is_served_only_while_clients_accept_it() {
    let mut cluster = Cluster::new(&[(
        None,
        json!({ "hostnames": ["a.test"], "tls_secret": "shop/tls" }),
    )]);
    let versions = [(-10, "CA"), (-100, "CA"), (-1, "(STAGING) CA"), (7, "CA")];
    for (first_day, issuer) in versions {
        let mut params = rcgen::CertificateParams::new(["a.test".to_owned()]).unwrap();
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, issuer);
        params.not_before =
            time::OffsetDateTime::from_unix_timestamp(NOW + first_day * DAY).unwrap();
        params.not_after = params.not_before + Duration::from_hours(90 * 24);
        let key = rcgen::KeyPair::generate().unwrap();
        let host =
            cluster.set_secret(&(params.self_signed(&key).unwrap().pem() + &key.serialize_pem()));
        assert_eq!(host.error.is_none(), first_day == -10);
        assert_eq!(host.served.unwrap().1.start, NOW - 10 * DAY);
    }
    let later = cluster.inventory().period.end;
    assert_eq!(later, NOW + 7 * DAY);
    let host = cluster.inventory_at(later).hosts.remove(0);
    assert_eq!((host.error, host.served.unwrap().1.start), (None, later));
}

#[test]
fn names_share_a_wildcard_certificate_but_a_site_gets_its_own() {
    let mut cluster = Cluster::new(&[
        (None, named("a.shop.test")),
        (None, named("b.shop.test")),
        (None, named("x.y.shop.test")),
        (Some("oslo"), named("c.shop.test")),
        (Some("oslo"), named("*.shop.test")),
    ]);
    cluster.grant_wildcard("/");
    let delivered = |site: Option<&str>| {
        let audience = Audience {
            site: site.map(Into::into),
            is_confined: site.is_some(),
        };
        let all = audience.setup(&cluster.inventory()).config.certificates;
        Vec::from_iter(all.iter().map(|it| {
            let is_wildcard = crate::pem::check("*.shop.test", &it.chain_pem, &it.key_pem).is_ok();
            format!("{} {is_wildcard}", it.hosts.join(" "))
        }))
    };
    assert_eq!(
        delivered(None),
        ["a.shop.test b.shop.test true", "x.y.shop.test false"]
    );
    assert_eq!(delivered(Some("oslo")), ["c.shop.test false"]);
}

#[test]
fn a_name_keeps_its_trusted_certificate_until_its_wildcard_has_one() {
    let mut cluster = Cluster::new(&[(None, named("a.shop.test"))]);
    let trust =
        |it: &mut HostRecord| it.issued.as_mut().unwrap().directory = Some(DIRECTORY.to_owned());
    cluster.edit("a.shop.test", trust);
    let own = cluster.first().served;
    cluster.grant_wildcard("/");
    assert_eq!(cluster.first().served, own);
    cluster.edit("*.shop.test", trust);
    assert_ne!(cluster.first().served, own);
}

#[test]
fn wildcards_and_issuers_need_a_grant() {
    let mut cluster = Cluster::new(&[(None, named("a.test")), (None, named("b.test"))]);
    cluster.grant_wildcard("/s0");
    for (service, host, issuer, expected) in [
        (0, "*.shop.test", None, Some("*.shop.test")),
        (0, "a.shop.test", Some("private"), Some("a.shop.test")),
        (0, "*.shop.test", Some("private"), None),
        (0, "*.a.shop.test", None, None),
        (0, "a.test", Some("unknown"), None),
        (1, "*.shop.test", None, None),
        (1, "a.shop.test", Some("dns"), None),
        (1, "a.shop.test", None, Some("a.shop.test")),
    ] {
        let (id, spec) = &cluster.services[service];
        let chosen = cluster.settings.choose(id, spec, host, issuer).ok();
        assert_eq!(
            chosen.map(|it| it.subject).as_deref(),
            expected,
            "{id} {host}"
        );
    }
    assert!(cluster.settings.check_issuer("dns", "myshop.test").is_err());
}

#[test]
fn an_earlier_grant_leaves_other_services_only_the_names_that_they_have() {
    let mut cluster = Cluster::new(&[(None, named("a.shop.test")), (None, named("b.shop.test"))]);
    cluster.grant_wildcard("/s0");
    let ((owner, a), (other, b)) = (&cluster.services[0], &cluster.services[1]);
    for (service, old, new, is_refused) in [
        (owner, None, a, false),
        (other, Some(b), b, false),
        (other, Some(b), a, true),
        (other, None, b, true),
    ] {
        let refusal = cluster.settings.change_refusal(service, old, new);
        assert_eq!(refusal.is_some(), is_refused, "{service}: {refusal:?}");
    }
}

#[test]
fn only_the_rate_limit_of_an_account_delays_its_other_names() {
    let mut cluster = Cluster::new(&[(Some("oslo"), named("a.shop.test"))]);
    cluster.grant_wildcard("/");
    for (error, seconds, expected) in [
        ("too many new orders", 3599, ""),
        ("too many new orders", 3600, "*.shop.test"),
        ("too many failed authorizations", 0, "*.shop.test"),
    ] {
        cluster.edit("a.shop.test", |it| {
            it.fail(error, Some(Duration::from_hours(1)), NOW)
        });
        cluster.attempts.clear();
        cluster.maintain(NOW + seconds);
        assert_eq!(cluster.attempts.concat(), expected, "{error}");
    }
}
