//! An agent of a new build finds the keeper of an older one.

use super::isolation::until;
use super::*;

#[test]
fn a_keeper_goes_on_as_the_program_of_a_new_agent() {
    let mut home = Home::new();
    let gate = gate(&home);
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let task = key("t", 1);
    let line = format!("echo begin; read x < {}; echo end; exit 4", gate.display());
    life.launch(&mut session, &task, shell(&line));
    life.updates(&mut session, 2);
    let keeper = keeper_pid(&home).as_raw_nonzero();
    life.crash();

    // Another process copies the binary. A child of a concurrent test could inherit a descriptor
    // that is open for writing, and `exec` would then fail with ETXTBSY.
    let program = home.dir.path().join("shoal");
    let copied = std::process::Command::new("cp")
        .args([&home.program, &program])
        .status();
    assert!(copied.unwrap().success());
    home.program = fs::canonicalize(&program).unwrap();
    let mut life = Life::start(&home, 2);
    until("the keeper runs the new program", || {
        fs::read_link(format!("/proc/{keeper}/exe")).is_ok_and(|runs| runs == home.program)
    });
    let mut session = life.session();
    fs::write(&gate, "go\n").unwrap();
    let last = loop {
        let update = life.updates(&mut session, 1).remove(0);
        if update.state.is_terminal() {
            break update;
        }
    };
    assert_eq!((&last.task, last.exit), (&task, Some(Exit::Code(4))));
    let piece = life.read(&mut session, &task, "stdout");
    assert_eq!(piece.bytes, "begin\nend\n");
}
