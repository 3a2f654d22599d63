//! The keeper on a kernel that lacks the system calls and flags added after Linux 5.4.

use std::fs;

use shoal_keeper::protocol::{Confinement, End, Fixture, Mount, Request, Seclusion, State};

use crate::harness::{Keeper, ended, shell};

/// Installs a seccomp filter for the calling thread and its children.
fn imitate_linux_5_4() {
    let step = |code: u64, yes: u64, no: u64, value: u64| code << 48 | yes << 40 | no << 32 | value;
    let load = |offset| step(0x20, 0, 0, offset);
    let fail = |errno: i32| step(6, 0, 0, 0x5_0000 | u64::from(errno.unsigned_abs()));
    let filter = vec![
        load(0),
        // `close_range` is the first of the later calls.
        step(0x35, 0, 1, libc::SYS_close_range.unsigned_abs()),
        fail(libc::ENOSYS),
        // `pidfd_open` took no flags.
        step(0x15, 0, 3, libc::SYS_pidfd_open.unsigned_abs()),
        load(24),
        step(0x15, 1, 0, 0),
        fail(libc::EINVAL),
        step(6, 0, 0, 0x7fff_0000),
    ];
    let seclusion = Seclusion {
        filter,
        ..Seclusion::default()
    };
    shoal_keeper::drop_privileges(None, true, &seclusion, None).unwrap();
}

#[test]
fn volumes_are_read_only_throughout_and_tasks_outlive_their_keeper() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("needs root");
    }
    imitate_linux_5_4();
    let mut keeper = Keeper::start();
    let work = keeper.dir().canonicalize().unwrap();
    let path = |name: &str| work.join(name).display().to_string();
    for name in ["source/sub mount", "view"] {
        fs::create_dir_all(path(name)).unwrap();
    }
    let mount = |target: String, kind: &str, flags: libc::c_ulong| Mount {
        source: "none".into(),
        target,
        kind: kind.into(),
        flags: flags.try_into().unwrap(),
        options: String::new(),
    };
    let private = Some(vec![
        mount("/".into(), "", libc::MS_PRIVATE | libc::MS_REC),
        mount(path("source/sub mount"), "tmpfs", libc::MS_NOEXEC),
    ]);
    let fixtures = vec![Fixture::Bind {
        source: path("source"),
        target: path("view"),
        read_only: true,
    }];
    let line = "touch 'source/sub mount/a' && ! touch view/b && ! touch 'view/sub mount/b' \
                && grep -q 'view/sub.040mount ro,nosuid,noexec' /proc/self/mountinfo";
    let mut client = keeper.subscribe();
    let request = Request::Seclude {
        key: "mounts".into(),
        spec: Box::new(shell(&keeper, line)),
        confinement: Confinement {
            private,
            ..Confinement::default()
        },
        seclusion: Box::new(Seclusion {
            fixtures,
            ..Seclusion::default()
        }),
    };
    client.ask(&request).unwrap();
    assert_eq!(ended(&mut client, "mounts"), End::Code(0));

    keeper.spawn(&mut client, "runs", &shell(&keeper, "exec sleep 1000"));
    keeper.kill("KILL");
    keeper.wait();
    let keeper = keeper.restart();
    let runs = keeper.list(&mut keeper.subscribe()).remove(1);
    assert!(matches!(runs.state, State::Running { .. }), "{runs:?}");
}
