//! Operator calls about agents: reservations, drain grace periods in every form, and a drained
//! agent against its recording.

use std::time::Duration;

use shoal_api::Timestamp;
use shoal_api::operation::Change;
use shoal_mesos::call::Head;
use shoal_mesos::codec::Codec;
use shoal_mesos::listing::DrainEntry;
use shoal_mesos::operator::{change, show, to_master};
use shoal_mesos::proto::v1::master::Call;

fn read(body: &str) -> Result<Call, String> {
    let head = Head {
        method: "POST",
        content_type: Some("application/json"),
        ..Head::default()
    };
    let asked = to_master(&head, body.as_bytes()).map_err(|refusal| refusal.to_string())?;
    Ok(asked.call)
}

/// What a RESERVE_RESOURCES with these lists asks for.
fn reserve(lists: &str) -> Result<Change, String> {
    let call = read(&format!(
        r#"{{"type":"RESERVE_RESOURCES","reserve_resources":{{"agent_id":{{"value":"x-S1"}},{lists}}}}}"#
    ));
    let (agent, change) = change(call.expect("it is a call"))?;
    assert_eq!(agent, "x-S1");
    Ok(change)
}

#[test]
fn reservations_are_made_or_take_the_place_of_others() {
    let cpus = |value: &str, more: &str| {
        format!(r#"{{"name":"cpus","type":"SCALAR","scalar":{{"value":{value}}}{more}}}"#)
    };
    let web = r#","reservations":[{"type":"DYNAMIC","role":"web"}]"#;
    let allocated = format!(r#","allocation_info":{{"role":"web"}}{web}"#);
    let (plain, web) = (cpus("1", ""), cpus("1", web));
    let made = reserve(&format!(r#""resources":[{web}]"#));
    assert!(matches!(made, Ok(Change::Reserve(_))), "{made:?}");
    let exchanged = reserve(&format!(r#""source":[{plain}],"resources":[{web}]"#));
    let Ok(Change::Exchange { source, target }) = exchanged else {
        panic!("{exchanged:?}");
    };
    assert_eq!(source.to_string(), "cpus:1");
    assert_eq!(target.to_string(), "cpus(reservations: [(DYNAMIC,web)]):1");
    let bad = reserve(&format!(
        r#""source":[{}],"resources":[{web}]"#,
        cpus("-1", "")
    ));
    let text = "Resource 'cpus:-1' is invalid: Invalid scalar resource: value <= 0";
    assert_eq!(bad, Err(text.to_owned()));
    let bad = reserve(&format!(r#""resources":[{}]"#, cpus("1", &allocated))).unwrap_err();
    let text =
        "Invalid RESERVE operation: A reserve operation was attempted with an allocated resource";
    assert!(bad.starts_with(text), "{bad}");
}

fn drain(period: &str) -> Result<(i64, i32), String> {
    let call = read(&format!(
        r#"{{"type":"DRAIN_AGENT","drain_agent":{{"agent_id":{{"value":"x-S1"}},"max_grace_period":{period}}}}}"#
    ))?;
    let period = call.drain_agent.expect("it is there").max_grace_period;
    let period = period.expect("it is there");
    Ok((period.seconds(), period.nanos()))
}

#[test]
fn a_grace_period_is_a_text_or_an_object() {
    assert_eq!(drain(r#""600s""#), Ok((600, 0)));
    assert_eq!(drain(r#""10mins""#), Ok((600, 0)));
    assert_eq!(drain(r#""1.5secs""#), Ok((1, 500_000_000)));
    assert_eq!(drain(r#"{"seconds":600}"#), Ok((600, 0)));
    assert_eq!(drain(r#"{"seconds":1,"nanos":7}"#), Ok((1, 7)));
    // Like Mesos, it skips unknown fields.
    assert_eq!(drain(r#"{"nanoseconds":2000000000}"#), Ok((0, 0)));
    for bad in [r#""soon""#, r#""-5s""#, "5", "[]", "true"] {
        assert!(drain(bad).is_err(), "{bad}");
    }
    let why = drain(r#""-5s""#).unwrap_err();
    assert!(why.ends_with("'-5s' is negative"), "{why}");
}

/// The bytes of a `google.protobuf.Duration` are those of a grace period.
#[test]
fn a_grace_period_is_a_duration_on_the_wire() {
    let duration = [0x08, 0xd8, 0x04, 0x10, 0x07];
    let agent = [0x0a, 0x04, b'x', b'-', b'S', b'1'];
    let inner = [&[0x0a, 6][..], &agent, &[0x12, 5], &duration].concat();
    let call = [&[0x08, 37][..], &[0xaa, 0x01, inner.len() as u8], &inner].concat();
    let call: Call = Codec::Protobuf.decode(&call).expect("it is a call");
    let drain = call.drain_agent.expect("it is there");
    let period = drain.max_grace_period.expect("it is there");
    assert_eq!((period.seconds(), period.nanos()), (600, 7));
}

#[test]
fn a_drained_agent_looks_as_the_recorded_one() {
    let entry = DrainEntry {
        is_over: true,
        grace: Some(Duration::ZERO),
        mark_gone: false,
        since: Timestamp::from_nanos(1_795_336_484_000_000_000),
    };
    let shown = Codec::Json.encode(&show::drain(&entry));
    let recorded =
        r#"{"state":"DRAINED","config":{"max_grace_period":{"nanoseconds":0},"mark_gone":false}}"#;
    assert_eq!(shown, recorded);
    let open = DrainEntry {
        is_over: false,
        grace: None,
        mark_gone: true,
        ..entry
    };
    let shown = Codec::Json.encode(&show::drain(&open));
    assert_eq!(shown, r#"{"state":"DRAINING","config":{"mark_gone":true}}"#);
}
