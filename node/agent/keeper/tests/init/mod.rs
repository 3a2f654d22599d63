//! The init process of containers, outside a container.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use shoal_keeper::INIT_PROGRAM;
use shoal_keeper::protocol::End;

use crate::harness::{Keeper, ended, spec};

/// Leaves an orphan, and succeeds once its parent has been the init process and it has been reaped.
const ORPHAN: &str =
    "pid=$(sleep 1000 >/dev/null & echo $!); grep -x \"PPid:.$PPID\" /proc/$pid/status || exit 1
    kill $pid; while test -e /proc/$pid; do :; done";
const SIGNAL: &str = "trap 'exit 7' USR1; kill -USR1 $PPID; while :; do :; done";

#[test]
fn it_forwards_signals_reaps_orphans_and_exits_as_its_child_does() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let file = |name: &str, content: &[u8], mode| {
        let path = keeper.home().join(name);
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        path.display().to_string()
    };
    let init = file("init", INIT_PROGRAM, 0o755);
    let (script, data) = (file("script", b"exit $1", 0o755), file("data", b"", 0o644));
    let cases: [(&[&str], u8); 8] = [
        (&["true"], 0),
        (&["sh", "-c", "exit 3"], 3),
        (&["sh", "-c", "kill -9 $$"], 137),
        (&["sh", "-c", SIGNAL], 7),
        (&["sh", "-c", ORPHAN], 0),
        (&[&script, "5"], 5),
        (&[&data], 126),
        (&["no-such-program"], 127),
    ];
    for (number, (command, code)) in cases.into_iter().enumerate() {
        let (key, mut spec) = (number.to_string(), spec(&keeper, &init, &[]));
        let words = ["init", "--"].iter().chain(command);
        spec.arguments = words.map(ToString::to_string).collect();
        keeper.spawn(&mut client, &key, &spec);
        assert_eq!(ended(&mut client, &key), End::Code(code), "{command:?}");
    }
}
