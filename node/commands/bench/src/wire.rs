//! Measures the hot calls and events in both encodings, with the functions that a node uses:
//! decoding ACCEPT, and encoding OFFERS and UPDATE.

use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Instant as Clock;

use bytes::Bytes;
use serde_json::{Value, json};
use shoal_api::call::{AgentName, Call};
use shoal_api::notice::{Notice, TaskStatus};
use shoal_api::offer::{Offer, Offered};
use shoal_api::{
    AgentId, AgentInfo, FrameworkId, HostPort, Name, NodeId, OfferId, Origin, Resources, Role,
    Source, StreamId, TaskState, Timestamp, UpdateId,
};
use shoal_host::failure::Failure;
use shoal_mesos::call::{Admitted, Head, Request, Standing, receive};
use shoal_mesos::codec::Codec;
use shoal_mesos::event::{Audience, Surroundings, record};
use shoal_mesos::master::Master;
use shoal_mesos::proto::v1::scheduler::Call as WireCall;
use shoal_mesos::resources::Dialect;

use crate::Measured;
use crate::figure::{Figure, median};
use crate::flags::WireFlags;
use crate::guest::failed;

const STREAM: StreamId = StreamId(7);
/// The framework id in the calls.
pub(super) const FRAMEWORK: &str = "01234567-0000-0000-0000-000000000000-0000";
/// The role in which offers are made.
pub(super) const ROLE: &str = "role-0";
/// The origin of the generated ids.
pub(super) const ORIGIN: Origin = Origin(0x0123_4567 << 96);

/// Runs the measurement.
///
/// # Errors
/// A test call cannot be decoded.
pub(super) fn run(flags: &WireFlags) -> Result<Measured, Failure> {
    let mut figures = Vec::new();
    let json = accept_text(
        AgentId {
            origin: ORIGIN,
            number: 1,
        },
        0..flags.tasks,
        None,
    );
    let call: WireCall = Codec::Json.decode(&json).map_err(failed)?;
    let protobuf = Codec::Protobuf.encode(&call);
    accept(Codec::Json, &json)?;
    accept(Codec::Protobuf, &protobuf)?;
    let read = turns(flags, |which| {
        let call = match which {
            Which::Json => accept(Codec::Json, &json),
            Which::Protobuf => accept(Codec::Protobuf, &protobuf),
            Which::Generic => {
                black_box(serde_json::from_slice::<Value>(&json).ok());
                return;
            }
        };
        black_box(call.ok());
    });
    figures.extend(read.figures("wire.accept_json", "wire.accept_protobuf"));
    for (names, notice) in [
        (
            ["wire.offers_json", "wire.offers_protobuf"],
            offers(flags.offers),
        ),
        (["wire.update_json", "wire.update_protobuf"], update()),
    ] {
        let text = written(&notice, Codec::Json);
        let body = &text[text
            .iter()
            .position(|byte| *byte == b'\n')
            .map_or(0, |at| at + 1)..];
        let generic: Value = serde_json::from_slice(body).map_err(failed)?;
        let wrote = turns(flags, |which| {
            let bytes = match which {
                Which::Json => written(&notice, Codec::Json),
                Which::Protobuf => written(&notice, Codec::Protobuf),
                Which::Generic => Bytes::from(generic.to_string()),
            };
            black_box(bytes);
        });
        figures.extend(wrote.figures(names[0], names[1]));
    }
    Ok(Measured {
        figures,
        setup: vec![format!(
            "decodes and validates an ACCEPT of {} tasks ({} bytes as JSON, {} as protobuf); encodes OFFERS with {} \
             offers, and an UPDATE; {} rounds of each, on one thread",
            flags.tasks,
            json.len(),
            protobuf.len(),
            flags.offers,
            flags.rounds
        )],
    })
}

/// An encoding, or generic JSON without knowledge of the messages as the reference.
#[derive(Clone, Copy)]
enum Which {
    Json,
    Protobuf,
    Generic,
}

/// The microseconds per message in each round.
#[derive(Default)]
struct Turns {
    json: Vec<f64>,
    protobuf: Vec<f64>,
    generic: Vec<f64>,
}

/// Runs the variants in turn, so that other load on the machine affects them equally.
fn turns(flags: &WireFlags, mut work: impl FnMut(Which)) -> Turns {
    let mut turns = Turns::default();
    for _ in 0..flags.rounds {
        for (which, into) in [
            (Which::Json, &mut turns.json),
            (Which::Protobuf, &mut turns.protobuf),
            (Which::Generic, &mut turns.generic),
        ] {
            let started = Clock::now();
            for _ in 0..flags.turn {
                work(which);
            }
            into.push(started.elapsed().as_secs_f64() * 1e6 / f64::from(flags.turn));
        }
    }
    turns
}

impl Turns {
    fn figures(&self, json: &'static str, protobuf: &'static str) -> [Figure; 2] {
        let as_json = median(&self.json);
        [
            Figure::new(json, as_json, "us").beside(
                "the same document with untyped serde_json",
                median(&self.generic),
            ),
            Figure::new(protobuf, median(&self.protobuf), "us").beside("as JSON", as_json),
        ]
    }
}

/// The JSON of an ACCEPT with a LAUNCH of tasks on an agent, as a framework writes it.
pub(super) fn accept_text(
    agent: AgentId,
    tasks: std::ops::Range<u32>,
    offer: Option<OfferId>,
) -> Vec<u8> {
    let offer = offer.unwrap_or(OfferId {
        origin: ORIGIN,
        number: 3,
    });
    let scalar = |name: &str, value: f64| {
        json!({ "name": name, "type": "SCALAR", "scalar": { "value": value },
            "allocation_info": { "role": ROLE } })
    };
    let task = |number: u32| {
        json!({
            "name": format!("web.{number}"),
            "task_id": { "value": format!("web.{number}.7f3c") },
            "agent_id": { "value": agent.to_string() },
            "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
            "command": {
                "value": "exec ./server --port $PORT",
                "environment": { "variables": [
                    { "name": "PORT", "value": "31000" },
                    { "name": "STAGE", "value": "production" },
                ] },
            },
            "labels": { "labels": [{ "key": "team", "value": "road" }] },
        })
    };
    let tasks: Vec<Value> = tasks.map(task).collect();
    json!({
        "framework_id": { "value": FRAMEWORK },
        "type": "ACCEPT",
        "accept": {
            "offer_ids": [{ "value": offer.to_string() }],
            "operations": [{ "type": "LAUNCH", "launch": { "task_infos": tasks } }],
            "filters": { "refuse_seconds": 5.0 },
        },
    })
    .to_string()
    .into_bytes()
}

/// Reads and validates an ACCEPT.
pub(super) fn accept(codec: Codec, body: &[u8]) -> Result<Call, Failure> {
    let stream = STREAM.to_string();
    let head = Head {
        method: "POST",
        content_type: Some(codec.media_type()),
        accept: None,
        stream: Some(&stream),
        principal: None,
    };
    let standing = Standing {
        principal: None,
        stream: Some(STREAM),
    };
    match receive(&head, body).map_err(failed)? {
        Request::Call(received) => match received.admit(Some(&standing), None).map_err(failed)? {
            Admitted::Call(call) => Ok(call.call),
            Admitted::Nothing => Err(failed("the ACCEPT was decoded as an empty call")),
        },
        Request::Subscribe { .. } => Err(failed("the ACCEPT was decoded as SUBSCRIBE")),
    }
}

fn written(notice: &Notice, codec: Codec) -> Bytes {
    let dialect = Dialect {
        allocation_info: true,
        reservations: true,
    };
    let record = record(notice, Audience { codec, dialect }, &Around::new());
    record.expect("offers and updates are told to every framework")
}

/// The additional data that events need.
struct Around(Master);

impl Around {
    fn new() -> Around {
        Around(Master {
            id: Arc::from("01234567"),
            http: HostPort::new("10.0.0.1", 5050),
            domain: None,
        })
    }
}

impl Surroundings for Around {
    fn master(&self) -> &Master {
        &self.0
    }

    fn address_of(&self, _: &AgentId) -> Option<IpAddr> {
        Some(IpAddr::V4(Ipv4Addr::LOCALHOST))
    }
}

fn offers(count: u32) -> Notice {
    let resources = "cpus:16;mem:65536;disk:500000;ports:[31000-32000]";
    let resources = Resources::parse(resources).expect("the text is well formed");
    let offer = |number: u32| {
        let name = format!("node-{number}");
        let agent = AgentId {
            origin: ORIGIN,
            number: number.into(),
        };
        let info = AgentInfo {
            node: NodeId(number.into()),
            name: Name::new(&name).expect("the name is well formed"),
            http: HostPort::new(&format!("{name}.example"), 5051),
            resources: resources.clone(),
            attributes: Vec::new(),
            version: Arc::from(env!("CARGO_PKG_VERSION")),
        };
        let offer = Offer {
            id: OfferId {
                origin: ORIGIN,
                number: number.into(),
            },
            framework: FrameworkId::new(FRAMEWORK).expect("the id is well formed"),
            agent,
            role: Role::new(ROLE).expect("the role is well formed"),
            resources: resources.clone(),
        };
        Offered {
            offer: Arc::new(offer),
            agent: Arc::new(info),
            unavailability: None,
            executors: Vec::new(),
        }
    };
    Notice::Offers((0..count).map(offer).collect())
}

fn update() -> Notice {
    Notice::Update(TaskStatus {
        task: Arc::from("web.1.7f3c"),
        agent: Some(AgentName::Id(AgentId {
            origin: ORIGIN,
            number: 1,
        })),
        state: TaskState::Running,
        source: Source::Executor,
        reason: None,
        message: Arc::from(""),
        timestamp: Timestamp::from_nanos(1_700_000_000_123_456_789),
        update: Some(UpdateId(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef)),
        unreachable_since: None,
        exit: None,
        container: None,
        findings: shoal_api::check::Findings::default(),
        within: None,
        networks: Vec::new(),
    })
}
