//! Property tests of resource arithmetic, on seeded random inputs.

use std::sync::Arc;

use crate::base::id::Role;
use crate::base::rng::Prng;
use crate::resource::terms::{
    Disk, DiskKind, DiskSource, Reservation, ReservationKind, Terms, Volume, is_below,
};
use crate::resource::{Amount, Range, Resource, Resources, Value};

fn role(text: &str) -> Role {
    Role::new(text).expect("a role")
}

fn reservations(rng: &mut Prng) -> Vec<Reservation> {
    let stack = [
        Reservation::fixed(role("web")),
        Reservation {
            kind: ReservationKind::Dynamic,
            ..Reservation::fixed(role("web/front"))
        },
    ];
    stack[..rng.below(3) as usize].to_vec()
}

fn disk(rng: &mut Prng) -> Option<Disk> {
    let kind = match rng.below(4) {
        0 => return None,
        1 => DiskKind::Path,
        2 => DiskKind::Mount,
        _ => DiskKind::Raw,
    };
    let source = DiskSource {
        kind,
        root: Some(Arc::from("/mnt/a")),
        id: None,
        metadata: Vec::new(),
        profile: None,
        vendor: None,
    };
    let volume = rng.chance(500).then(|| Volume {
        id: Arc::from(format!("v{}", rng.below(3))),
        principal: None,
        container_path: Arc::from("data"),
        created: 1,
    });
    Some(Disk {
        source: rng.chance(500).then_some(source),
        volume,
    })
}

fn random_resource(rng: &mut Prng) -> Resource {
    let mut terms = Terms {
        reservations: reservations(rng),
        ..Terms::default()
    };
    match rng.below(6) {
        0 | 1 => {
            let amount = Amount(rng.below(5_000) as i64);
            let name = if rng.chance(500) { "cpus" } else { "mem" };
            terms.revocable = terms.reservations.is_empty() && rng.chance(200);
            Resource::on(Arc::from(name), Value::Scalar(amount), terms)
        }
        2 | 3 => {
            terms.disk = disk(rng).filter(|disk| *disk != Disk::default());
            terms.shared = terms.volume().is_some() && rng.chance(300);
            let amount = Amount(1_000 * (1 + rng.below(3) as i64));
            Resource::on(Arc::from("disk"), Value::Scalar(amount), terms)
        }
        4 => {
            let begin = rng.below(40);
            let end = begin + rng.below(10);
            let value = Value::Ranges(vec![Range { begin, end }]);
            Resource::on(Arc::from("ports"), value, terms)
        }
        _ => {
            let word = Arc::from(format!("w{}", rng.below(5)));
            Resource::on(Arc::from("words"), Value::Set(vec![word]), terms)
        }
    }
}

fn random_resources(rng: &mut Prng) -> Resources {
    let mut sum = Resources::new();
    for _ in 0..rng.below(8) {
        let next = Resources::from_list([random_resource(rng)]).expect("each of them is valid");
        // An overlap or a duplicate is refused, and changes nothing.
        let before = sum.clone();
        if sum.add(&next).is_err() {
            assert_eq!(sum, before);
        }
    }
    sum
}

/// All but shared volumes.
fn consumable(resources: &Resources) -> Resources {
    resources.filter(Resource::is_consumable)
}

#[test]
fn addition_commutes_and_subtraction_inverts_it() {
    let mut rng = Prng::new(41);
    let mut sums = 0;
    for _ in 0..4_000 {
        let (a, b) = (random_resources(&mut rng), random_resources(&mut rng));
        let (mut ab, mut ba) = (a.clone(), b.clone());
        let (first, second) = (ab.add(&b), ba.add(&a));
        assert_eq!(first.is_ok(), second.is_ok(), "{a} and {b}");
        if first.is_err() {
            assert_eq!((&ab, &ba), (&a, &b), "a refused addition changes nothing");
            continue;
        }
        sums += 1;
        assert_eq!(ab, ba);
        assert!(ab.contains(&a) && ab.contains(&b));
        let mut left = ab.clone();
        left.subtract(&b).expect("it was added");
        assert_eq!(consumable(&left), consumable(&a), "{a} and {b}");
        left.add(&b).expect("it was subtracted");
        assert_eq!(left, ab, "resources are conserved");
        let again = Resources::from_list(ab.iter().cloned()).expect("a sum is valid");
        assert_eq!(again, ab, "a sum is in its normal form");
    }
    assert!(sums > 200, "{sums}");
}

#[test]
fn subtraction_fails_unless_contained() {
    let mut rng = Prng::new(42);
    for _ in 0..4_000 {
        let (a, b) = (random_resources(&mut rng), random_resources(&mut rng));
        let mut left = a.clone();
        assert_eq!(left.subtract(&b).is_ok(), a.contains(&b));
        if !a.contains(&b) {
            assert_eq!(left, a);
        }
        let mut gone = a.clone();
        gone.remove(&a).expect("a set contains itself");
        assert!(gone.is_empty());
    }
}

#[test]
fn a_volume_is_taken_whole_and_a_shared_one_stays() {
    let of = |shared: bool, amount: i64| {
        let terms = Terms {
            reservations: vec![Reservation::fixed(role("web"))],
            disk: Some(Disk {
                source: None,
                volume: Some(Volume {
                    id: Arc::from("v"),
                    principal: None,
                    container_path: Arc::from("data"),
                    created: 7,
                }),
            }),
            shared,
            ..Terms::default()
        };
        let value = Value::Scalar(Amount(amount));
        Resources::from_list([Resource::on(Arc::from("disk"), value, terms)]).expect("valid")
    };
    let mut own = of(false, 1_000);
    assert!(!own.contains(&of(false, 500)));
    assert!(own.add(&of(false, 1_000)).is_err());
    own.subtract(&of(false, 1_000))
        .expect("the whole volume is contained");
    assert!(own.is_empty());
    let mut shared = of(true, 1_000);
    shared
        .add(&of(true, 1_000))
        .expect("a shared volume can be added twice");
    shared.subtract(&of(true, 1_000)).expect("it is contained");
    assert_eq!(shared, of(true, 1_000));
    shared.remove(&of(true, 1_000)).expect("it is contained");
    assert!(shared.is_empty());
}

#[test]
fn reserved_resources_are_for_the_role_and_those_below_it() {
    let for_web = Terms {
        reservations: vec![Reservation::fixed(role("web"))],
        ..Terms::default()
    };
    assert!(for_web.is_for(&role("web")) && for_web.is_for(&role("web/front")));
    assert!(!for_web.is_for(&role("webs")) && !for_web.is_for(&role("*")));
    assert!(Terms::default().is_for(&role("db")));
    assert!(is_below(&role("a/b/c"), &role("a")) && !is_below(&role("a"), &role("a")));
}
