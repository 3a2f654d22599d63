//! Task groups without a custom executor, for which the agent acts as the default executor.

use shoal_api::executor::{Group, Host};
use shoal_api::task::{Demand, SharedFolder, Uri};
use shoal_api::{
    Amount, Disk, ExecutorId, Reservation, ReservationKind, Resource, Terms, Value, Volume,
};

use super::*;

/// Launches a task group under an executor with these resources. Each task has a name, a shell
/// command and demands. The executor's launch index precedes theirs. Returns the executor.
pub fn launch_group(
    life: &Life,
    session: &mut Session,
    (launch, resources): (u64, Resources),
    tasks: &[(&str, &str, Demand)],
) -> TaskKey {
    let name = ExecutorId::new("pod").unwrap();
    let executor = TaskKey {
        task: TaskId::of_executor(&name, AGENT),
        ..key("any", launch)
    };
    let mut stand_in = assignment(&executor, shell(""));
    let spec = Arc::make_mut(&mut stand_in.spec);
    (spec.command, spec.resources) = (None, resources);
    let host = Demand::Host(Host {
        executor: name,
        launch: executor.launch,
        group: Some(Group {
            first: LaunchIndex(launch + 1),
            tasks: tasks.len() as u32,
        }),
    });
    let members = (launch + 1..).zip(tasks);
    let members = members.map(|(launch, (name, line, demand))| {
        let mut member = assignment(&key(name, launch), shell(line));
        *Arc::make_mut(&mut member.spec).demands = vec![demand.clone(), host.clone()];
        member
    });
    for assignment in std::iter::once(stand_in).chain(members) {
        let (fence, assignment) = (session.fence, Arc::new(assignment));
        life.say(session, MasterMessage::Launch { fence, assignment });
    }
    executor
}

/// Waits until a group of one task and its executor have ended.
fn finishes(life: &Life, session: &mut Session, executor: &TaskKey, task: &TaskKey) {
    let updates = life.updates(session, 6);
    for key in [executor, task] {
        let own = updates.iter().filter(|update| update.task == *key);
        let states: Vec<TaskState> = own.map(|update| update.state).collect();
        let well = [TaskState::Starting, TaskState::Running, TaskState::Finished];
        assert_eq!(states, well, "{updates:?}");
    }
}

/// Mesos' TaskWithFileURI of the default executor.
#[test]
fn a_task_of_a_group_has_its_files() {
    let home = Home::new();
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let note = home.dir.path().join("note");
    fs::write(&note, "for the task").unwrap();
    let file = Uri {
        value: Arc::from(format!("file://{}", note.display())),
        file: Arc::from("below/note"),
        executable: false,
        extract: true,
    };
    let line = "test \"$(cat below/note)\" = 'for the task'";
    let reader = ("reader", line, Demand::Uris(vec![file]));
    let executor = launch_group(&life, &mut session, (7, Resources::new()), &[reader]);
    finishes(&life, &mut session, &executor, &key("reader", 8));
}

/// As in a pod, the executor owns the volume, and each task mounts it at its own path.
#[test]
fn a_volume_of_an_executor_is_there_for_its_tasks_and_outlives_them() {
    let home = Home::new();
    let mut life = Life::with(&home, 1, "cpus:4;mem:1024;disk:64").unwrap();
    let mut session = life.session();
    let terms = Terms {
        reservations: vec![Reservation {
            kind: ReservationKind::Dynamic,
            ..Reservation::fixed(Role::new("data").unwrap())
        }],
        disk: Some(Disk {
            source: None,
            volume: Some(Volume {
                id: Arc::from("v"),
                principal: None,
                container_path: Arc::from("pages"),
                created: 3,
            }),
        }),
        ..Terms::default()
    };
    let disk = Resource::on(Arc::from("disk"), Value::Scalar(Amount(8_000)), terms);
    let volume = Resources::from_list([disk]).unwrap();
    for (launch, line, at) in [
        (31, "echo kept > out/page", "out"),
        (41, "test $(cat in/page) = kept", "in"),
    ] {
        let shared = Demand::Shared(vec![SharedFolder {
            path: Arc::from("pages"),
            at: Arc::from(at),
        }]);
        let (held, tasks) = ((launch, volume.clone()), [("t", line, shared)]);
        let executor = launch_group(&life, &mut session, held, &tasks);
        finishes(&life, &mut session, &executor, &key("t", launch + 1));
    }
    let folder = home.data().join("volumes/roles/data/v/3");
    assert_eq!(fs::read_to_string(folder.join("page")).unwrap(), "kept\n");
}
