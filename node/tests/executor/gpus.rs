//! GPU isolation, with devices that every machine has as fake GPUs.

use shoal_agent_shell::settings::gpus::Gpu;
use shoal_agent_shell::settings::isolation::Isolator;

use super::isolation::isolated;
use super::storage::launch;
use super::*;

/// Exits with 1 if it finds the first device, 2 for the second, and 3 for both.
const LOOK: &str =
    "a=$(head -c 1 /dev/zero | wc -c); b=$(head -c 1 /dev/full | wc -c); set $((a + 2 * b))";

fn found(life: &Life, session: &mut Session, number: u64, resources: &str) -> Option<Exit> {
    let task = key(&format!("t{number}"), number);
    launch(life, session, &task, &format!("{LOOK}; exit $1"), resources);
    life.updates(session, 3).remove(2).exit
}

#[test]
fn each_task_finds_its_own_gpus_only() {
    let Some(mut home) = isolated(&[Isolator::Posix]) else {
        return;
    };
    let gpus = ["/dev/zero", "/dev/full"].map(|device| Gpu {
        devices: vec![device.to_owned()],
    });
    let isolation = Isolation::clone(&home.isolation).with_gpus(&gpus);
    home.isolation = Arc::new(isolation.unwrap());
    let resources = "cpus:4;mem:1024;gpus:2";
    let mut life = Life::with(&home, 1, resources).unwrap();
    let mut session = life.session();
    let (some, one) = ("cpus:0.1;mem:8", "cpus:0.1;mem:8;gpus:1");
    let both = "cpus:0.1;mem:8;gpus:2";
    assert_eq!(found(&life, &mut session, 1, both), Some(Exit::Code(3)));
    assert_eq!(found(&life, &mut session, 2, some), Some(Exit::Code(0)));
    let long = format!("{LOOK}; test $1 = 1 && exec sleep 1000");
    launch(&life, &mut session, &key("long", 3), &long, one);
    life.updates(&mut session, 2);
    assert_eq!(found(&life, &mut session, 4, one), Some(Exit::Code(2)));
    life.crash();
    let mut life = Life::with(&home, 2, resources).unwrap();
    let mut session = life.session();
    assert_eq!(found(&life, &mut session, 5, one), Some(Exit::Code(2)));
    assert_eq!(life.executor.status.borrow().running, 1);
}
