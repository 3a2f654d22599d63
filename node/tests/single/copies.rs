//! A copy of a running node's data directory is refused until it is reset.

use std::process::Command;

use crate::process::{Place, run};

#[test]
fn a_copy_is_refused_until_it_is_reset_and_the_original_stays() {
    let original = Place::new("one", "roles = [\"master\"]\nbootstrap_expect = 1\n");
    let mut node = original.start();
    node.until(&["leading=true"]);
    // The copy has no seeds and remembers no member.
    let copy = Place::new("two", "roles = [\"master\"]\n");
    let mut copying = Command::new("cp");
    copying.arg("-a").arg(original.data()).arg(copy.data());
    node.end();
    assert!(copying.status().expect("cp runs").success());
    let mut node = original.start().started();
    let is_refused = || {
        let (code, _, error) = run(&mut copy.shoal(&["node"]));
        assert_eq!(code, Some(1), "{error}");
        let address = format!("{}:7946", original.ip);
        assert!(
            error.contains(&address) && error.contains("shoal reset"),
            "{error}"
        );
    };
    is_refused();
    assert!(node.lives());
    // A restart of the original must not hand its identity to the copy.
    node.end();
    is_refused();

    let data = copy.data().display().to_string();
    let (code, _, error) = run(&mut copy.shoal(&["reset", &data]));
    assert_eq!(code, Some(0), "{error}");
    let mut new = copy.start();
    new.until(&["node started", "generation=1"]);
    new.end();
}
