//! Limits on the logs, the disk usage and the ports of tasks.

use std::os::unix::fs::MetadataExt as _;

use shoal_agent_shell::settings::isolation::Isolator;
use shoal_agent_shell::settings::storage::{LogKind, MachineLog};
use shoal_api::task::{Demand, Uri};

use super::isolation::until;
use super::*;

/// Launches a task that has some disk.
pub fn launch(life: &Life, session: &mut Session, key: &TaskKey, line: &str, resources: &str) {
    let mut assignment = assignment(key, shell(line));
    let mut spec = TaskSpec::clone(&assignment.spec);
    spec.resources = Resources::parse(resources).unwrap();
    assignment.spec = Arc::new(spec);
    let fence = session.fence;
    let assignment = Arc::new(assignment);
    life.say(session, MasterMessage::Launch { fence, assignment });
}

#[test]
fn who_floods_its_log_keeps_the_end_of_it() {
    let mut home = Home::new();
    home.storage.log_bytes = Some(1 << 20);
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let task = key("flood", 1);
    let line = "yes | head -c 100000000; echo; echo the end; exec sleep 1000";
    life.launch(&mut session, &task, shell(line));
    life.updates(&mut session, 2);
    let log = home.runs("flood").join("latest/stdout");
    until("all is written and little is kept", || {
        let found = fs::metadata(&log).unwrap();
        found.len() == 100_000_009 && found.blocks() * 512 <= 1 << 20
    });
    // A read from offset 0 returns the oldest retained output, and its offset.
    let piece = life.read(&mut session, &task, "stdout");
    assert_eq!((piece.bytes.len(), piece.size), (10_000, 100_000_009));
    assert!(piece.offset > 98_900_000 && piece.offset < 99_100_000);
    assert!(piece.bytes.iter().all(|byte| b"y\n".contains(byte)));
    assert!(fs::read(&log).unwrap().ends_with(b"y\n\nthe end\n"));
    assert_eq!(life.executor.status.borrow().running, 1);
}

#[test]
fn the_log_of_who_floods_it_and_ends_is_cut_too() {
    let mut home = Home::new();
    home.storage.log_bytes = Some(1 << 20);
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let line = "yes | head -c 5000000";
    for number in [1, 2] {
        life.launch(&mut session, &key("flood", number), shell(line));
        life.updates(&mut session, 3);
    }
    let log = home.runs("flood").join("latest/stdout");
    until("little is kept", || {
        fs::metadata(&log).unwrap().blocks() * 512 <= 1 << 20
    });
}

#[test]
fn the_log_of_the_machine_has_what_short_and_long_tasks_write() {
    let mut home = Home::new();
    let socket = home.dir.path().join("log");
    let log = std::os::unix::net::UnixDatagram::bind(&socket).unwrap();
    log.set_read_timeout(Some(PATIENCE)).unwrap();
    let kind = LogKind::Syslog;
    home.storage.machine_log = Some(MachineLog { kind, socket });
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let heard = || {
        let mut bytes = [0; 100];
        let length = log.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..length]).into_owned()
    };
    life.launch(&mut session, &key("short", 1), shell("printf over"));
    assert_eq!(heard(), "<14>short: over");
    let line = "echo begun >&2; exec sleep 1000";
    life.launch(&mut session, &key("long", 2), shell(line));
    assert_eq!(heard(), "<11>long: begun");
}

#[test]
fn who_takes_more_than_its_disk_fails_and_says_so() {
    let mut home = Home::new();
    home.storage.enforces_quota = true;
    let mut life = Life::with(&home, 1, "cpus:4;mem:1024;disk:100").unwrap();
    let mut session = life.session();
    let some = "cpus:0.1;mem:8;disk:10";
    let (modest, free) = (key("modest", 1), key("free", 2));
    let fill = |megabytes: u32| format!("head -c {megabytes}000000 /dev/zero > x; exec sleep 1000");
    launch(&life, &mut session, &modest, &fill(5), some);
    life.updates(&mut session, 2);
    // A task without a disk resource has no quota.
    launch(&life, &mut session, &free, &fill(20), "cpus:0.1;mem:8");
    life.updates(&mut session, 2);
    let hidden = "head -c 20000000 /dev/zero > x; exec 3< x; rm x; exec sleep 1000";
    for (launched, line) in [(3, fill(20)), (4, hidden.to_owned())] {
        let filler = key("filler", launched);
        launch(&life, &mut session, &filler, &line, some);
        let last = life.updates(&mut session, 3).remove(2);
        assert_eq!((&last.task, last.state), (&filler, TaskState::Failed));
        let reason = last.reason.map(Reason::as_str);
        assert_eq!(reason, Some("REASON_CONTAINER_LIMITATION_DISK"));
        let (begin, end) = ("Disk usage (", ") exceeds quota (10MB)");
        assert!(
            last.message.starts_with(begin) && last.message.ends_with(end),
            "{}",
            last.message
        );
    }
    assert_eq!(life.executor.status.borrow().running, 2);
}

#[test]
fn what_is_fetched_beyond_the_quota_fails_its_task_and_goes() {
    let mut home = Home::new();
    home.storage.enforces_quota = true;
    let bomb = home.dir.path().join("bomb.gz");
    let mut pack = std::process::Command::new("sh");
    pack.args(["-c", "head -c 30000000 /dev/zero | gzip > $0"]);
    assert!(pack.arg(&bomb).status().unwrap().success());
    let mut life = Life::with(&home, 1, "cpus:4;mem:1024;disk:100").unwrap();
    let mut session = life.session();
    let mut assignment = assignment(&key("bomb", 1), shell("true"));
    let spec = Arc::make_mut(&mut assignment.spec);
    spec.resources = Resources::parse("cpus:0.1;mem:8;disk:10").unwrap();
    *spec.demands = vec![Demand::Uris(vec![Uri {
        value: Arc::from(bomb.to_str().unwrap()),
        file: Arc::from("bomb.gz"),
        executable: false,
        extract: true,
    }])];
    let (fence, assignment) = (session.fence, Arc::new(assignment));
    life.say(&mut session, MasterMessage::Launch { fence, assignment });
    let last = life.updates(&mut session, 2).remove(1);
    assert_eq!(last.reason, Some(Reason::ContainerLaunchFailed), "{last:?}");
    assert!(
        last.message.contains("exceeds the task's quota (10MB)"),
        "{last:?}"
    );
    let left = fs::read_dir(home.runs("bomb").join("latest")).unwrap();
    assert_eq!(left.count(), 0);
}

#[test]
fn who_listens_on_a_port_of_others_fails_and_says_so() {
    if !shoal_testkit::require_tool("python3") {
        return;
    }
    let mut home = Home::new();
    home.isolation = Arc::new(Isolation::of(Some(&[Isolator::Ports])).unwrap());
    let mut life = Life::with(&home, 1, "cpus:4;mem:1024;ports:[1024-65535]").unwrap();
    let mut session = life.session();
    let listen = "exec python3 -c 'import socket, time; \
                  s = socket.create_server((\"127.0.0.1\", 0)); time.sleep(1000)'";
    let (honest, other) = (key("honest", 1), key("other", 2));
    let some = "cpus:0.1;mem:8;ports:[1024-65535]";
    launch(&life, &mut session, &honest, listen, some);
    life.updates(&mut session, 2);
    launch(&life, &mut session, &other, listen, "cpus:0.1;mem:8");
    let last = life.updates(&mut session, 3).remove(2);
    assert_eq!((&last.task, last.state), (&other, TaskState::Failed));
    let reason = last.reason.map(Reason::as_str);
    assert_eq!(reason, Some("REASON_CONTAINER_LIMITATION"));
    let begin = "The task listens on port ";
    assert!(last.message.starts_with(begin), "{}", last.message);
    assert_eq!(life.executor.status.borrow().running, 1);
}
