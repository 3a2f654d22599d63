//! Tests with seeded random resources in every Mesos format: they round-trip, and the old and new
//! formats agree.

use std::sync::Arc;

use shoal_api::resource::{Amount, Range, Value};
use shoal_api::terms::Labels;
use shoal_api::{
    Disk, DiskKind, DiskSource, Principal, Prng, Reservation, ReservationKind, Resource, Resources,
    Role, Terms, Volume,
};
use shoal_mesos::codec::Codec;
use shoal_mesos::proto::v1;
use shoal_mesos::resources::{Dialect, from_wire, of_nobody, to_wire};

fn labels(rng: &mut Prng) -> Labels {
    let value = rng.chance(500).then(|| Arc::from("v"));
    let label = (Arc::from("k"), value);
    rng.chance(300).then_some(label).into_iter().collect()
}

fn principal(rng: &mut Prng) -> Option<Principal> {
    rng.chance(500)
        .then(|| Principal::new("op").expect("a name"))
}

/// A stack of `height` reservations. Only the bottom one can be static.
fn reservations(rng: &mut Prng, height: u64) -> Vec<Reservation> {
    let roles = ["web", "web/front", "web/front/a"];
    let stack = roles.iter().take(height as usize).enumerate();
    let stack = stack.map(|(at, role)| {
        let fixed = Reservation::fixed(Role::new(role).expect("a role"));
        if at == 0 && rng.chance(500) {
            return fixed;
        }
        Reservation {
            kind: ReservationKind::Dynamic,
            principal: principal(rng),
            labels: labels(rng),
            ..fixed
        }
    });
    stack.collect()
}

fn disk(rng: &mut Prng, reserved: bool) -> Option<Disk> {
    let kinds = [
        DiskKind::Path,
        DiskKind::Mount,
        DiskKind::Block,
        DiskKind::Raw,
    ];
    let kind = kinds[rng.below(4) as usize];
    let rooted = matches!(kind, DiskKind::Path | DiskKind::Mount);
    let text = |rng: &mut Prng, text: &str| rng.chance(300).then(|| Arc::from(text));
    let source = rng.chance(500).then(|| DiskSource {
        kind,
        root: rooted.then(|| Arc::from("/mnt/a")),
        id: text(rng, "i"),
        metadata: labels(rng),
        profile: text(rng, "p"),
        vendor: text(rng, "v"),
    });
    let volume = (reserved && rng.chance(500)).then(|| Volume {
        id: Arc::from("v"),
        principal: principal(rng),
        container_path: Arc::from("data"),
        created: 0,
    });
    let disk = Disk { source, volume };
    (disk != Disk::default()).then_some(disk)
}

fn value(rng: &mut Prng) -> (&'static str, Value) {
    match rng.below(5) {
        0 => ("cpus", Value::Scalar(Amount(1 + rng.below(9_999) as i64))),
        1 => (
            "gpus",
            Value::Scalar(Amount(1_000 * (1 + rng.below(8) as i64))),
        ),
        2 => {
            let begin = rng.below(100);
            let end = begin + rng.below(100);
            ("ports", Value::Ranges(vec![Range { begin, end }]))
        }
        3 => ("words", Value::Set(vec![Arc::from("a"), Arc::from("b")])),
        _ => (
            "disk",
            Value::Scalar(Amount(1_000 + rng.below(9_000) as i64)),
        ),
    }
}

fn one(rng: &mut Prng, most: u64) -> Resources {
    let (name, value) = value(rng);
    let height = rng.below(most + 1);
    let reservations = reservations(rng, height);
    let disk = (name == "disk").then(|| disk(rng, height > 0)).flatten();
    let shared = disk.as_ref().is_some_and(|disk| disk.volume.is_some()) && rng.chance(300);
    let terms = Terms {
        revocable: height == 0 && disk.is_none() && rng.chance(200),
        reservations,
        disk,
        shared,
        provider: rng.chance(100).then(|| Arc::from("provider")),
    };
    let resource = Resource::on(Arc::from(name), value, terms);
    Resources::from_list([resource]).expect("it is valid")
}

/// Encodes and decodes resources.
fn carried(wire: &[v1::Resource], codec: Codec) -> Vec<v1::Resource> {
    wire.iter()
        .map(|resource| {
            let bytes = codec.encode(resource);
            codec.decode(&bytes).expect("what was written is read")
        })
        .collect()
}

#[test]
fn every_format_is_read_as_it_was_written() {
    let mut rng = Prng::new(43);
    for _ in 0..shoal_testkit::scaled(300, 3_000) {
        // The old form holds one reservation, and its clients are never offered more.
        for (reservations, most) in [(true, 3), (false, 1)] {
            let resources = one(&mut rng, most);
            for allocation_info in [true, false] {
                let dialect = Dialect {
                    allocation_info,
                    reservations,
                };
                let wire = to_wire(&resources, "web", dialect);
                for codec in [Codec::Json, Codec::Protobuf] {
                    let role = allocation_info.then_some("web");
                    let read = carried(&wire, codec);
                    assert_eq!(from_wire(&read), Ok((resources.clone(), role)), "{wire:?}");
                }
            }
        }
        // Listings have both forms, and can be sent back.
        let resources = one(&mut rng, 3);
        let listed = of_nobody(&resources);
        assert_eq!(from_wire(&listed), Ok((resources, None)), "{listed:?}");
    }
}

#[test]
fn the_old_form_and_the_stack_mean_the_same() {
    let mut rng = Prng::new(44);
    for _ in 0..1_000 {
        let resources = one(&mut rng, 1);
        let forms = [true, false].map(|reservations| Dialect {
            allocation_info: false,
            reservations,
        });
        let [new, old] = forms.map(|form| to_wire(&resources, "web", form));
        assert!(
            new.iter()
                .all(|r| r.role.is_none() && r.reservation.is_none())
        );
        assert!(
            old.iter()
                .all(|r| r.role.is_some() && r.reservations.is_empty())
        );
        assert_eq!(from_wire(&new), from_wire(&old));
    }
}
