//! Secrets stored on an agent, which tasks refer to by name.

use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::task::Demand;

use super::*;

#[test]
fn a_task_has_the_secrets_of_its_agent_and_nothing_beside_them() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("word"), "open sesame\n").unwrap();
    let mut home = Home::new();
    let isolation = Isolation::clone(&home.isolation);
    home.isolation = Arc::new(isolation.with_secrets_dir(Some(folder.path().to_owned())));
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let mut run = |number: u64, name: &str| {
        let task = key(&format!("t{number}"), number);
        let mut assignment = assignment(&task, shell("test \"$WORD\" = 'open sesame'"));
        *Arc::make_mut(&mut assignment.spec).demands = vec![Demand::Secrets(vec![Secret {
            name: Arc::from(name),
            place: SecretPlace::Variable(Arc::from("WORD")),
        }])];
        let (fence, assignment) = (session.fence, Arc::new(assignment));
        life.say(&mut session, MasterMessage::Launch { fence, assignment });
        loop {
            let update = life.updates(&mut session, 1).remove(0);
            if update.state.is_terminal() {
                return update;
            }
        }
    };
    assert_eq!(run(1, "word").state, TaskState::Finished);
    for (number, name) in [(2, "other"), (3, "../word")] {
        let last = run(number, name);
        assert_eq!(last.reason, Some(Reason::ContainerLaunchFailed), "{name}");
        assert!(last.message.contains("cannot load secret"), "{last:?}");
    }
}
