//! The container keys of the native format, from their definition to what the process sees.

use serde_json::{Value, json};
use shoal_agent_shell::settings::isolation::{HostAccess, HostPath, Isolator, SysctlPattern};
use shoal_api::task::Demand;
use shoal_workload::compile;

use super::isolation::isolated;
use super::*;

/// Runs each shell script with its keys, and compares the last message. A script must succeed if that is empty.
fn check(access: HostAccess, cases: &[(Value, &str, &str)]) {
    let Some(mut home) = isolated(&[Isolator::Images]) else {
        return;
    };
    images::provide(&mut home);
    fs::write(home.dir.path().join("key"), "s3cret").unwrap();
    let isolation =
        Isolation::clone(&home.isolation).with_secrets_dir(Some(home.dir.path().to_owned()));
    home.isolation = Arc::new(isolation.with_host_access(access));
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    for (number, (keys, script, expected)) in (1..).zip(cases) {
        let mut keys = keys.clone();
        keys["image"]["name"] = json!("shop:1");
        keys["entrypoint"] = json!(["sh", "-exc", script]);
        let job = compile::job(
            "a",
            &serde_json::from_value(keys).unwrap(),
            compile::VALIDATED_AT,
        )
        .unwrap();
        let (name, task) = (format!("t{number}"), job.spec.task);
        let mut assignment = assignment(&key(&name, number), task.command);
        let spec = Arc::make_mut(&mut assignment.spec);
        (spec.user, spec.demands) = (task.user, job.demands.into());
        spec.demands.extend([
            Demand::Image(task.image.unwrap()),
            Demand::Secrets(job.spec.secrets),
        ]);
        let (fence, assignment) = (session.fence, Arc::new(assignment));
        life.say(&mut session, MasterMessage::Launch { fence, assignment });
        let mut updates = std::iter::repeat_with(|| life.updates(&mut session, 1).remove(0));
        let last = updates.find(|it| it.state.is_terminal()).unwrap();
        let trace = fs::read_to_string(home.runs(&name).join("latest/stderr"));
        assert!(
            last.message.contains(expected)
                && (last.state == TaskState::Finished) == expected.is_empty(),
            "case {number}: {}: {trace:?}",
            last.message
        );
    }
}

#[test]
fn container_keys_take_effect() {
    let names =
        json!({ "hostname": "db", "extra_hosts": { "peer": "127.0.0.9" }, "working_dir": "/" });
    let files = json!({
        "user": "root", "read_only": true, "tmpfs": ["/run"], "working_dir": "/run/app",
        "volumes": [{ "path": "/run/key", "secret": "key", "mode": "0440", "owner": "shop-app" }],
        "templates": {
            "/a": { "content": "{{{ a }}", "verbatim": true, "owner": "7:8" },
            "/b": { "content": "{{ secret \"key\" }}", "mode": "0444" },
        },
    });
    let limits = json!({ "ulimits": { "nofile": 77 }, "network": "none", "sysctls": { "net.core.somaxconn": 78 } });
    let capable =
        |user| json!({ "user": user, "capabilities": { "drop": ["ALL"], "add": ["chown"] } });
    check(HostAccess::default(), &[
        (names, "test $HOSTNAME$PWD = db/; grep -x db /proc/sys/kernel/hostname; grep '0.9 peer' /etc/hosts", ""),
        (files, "test ! -w /bin; : > new; grep -xF '{{{ a }}' /a; set -- $(stat -c %a:%u:%g /run /run/key /a /b)
                 test \"$*\" = '1777:0:0 440:35:36 644:7:8 444:0:0'", ""),
        (limits, "test $(ulimit -n) = 77; grep -x 78 /proc/sys/net/core/somaxconn", ""),
        (json!({ "init_process": true, "user": "35", "read_only": true }), "test $PPID = 1; grep docker-init /proc/1/comm", ""),
        (capable("root"), "grep 'CapEff:.0*1$' /proc/self/status", ""),
        (capable("35"), "grep 'CapEff:.0*1$' /proc/self/status", ""),
        (json!({ "user": "35", "capabilities": { "drop": ["KILL"] } }), "grep 'CapBnd:.0*$' /proc/self/status", ""),
        (json!({ "user": "shop-app" }), "grep Uid:.35 /proc/self/status", ""),
        (json!({ "user": "shop-root" }), ":", "in the image it is root"),
        (json!({ "user": "shop-none" }), ":", "the image has no user"),
    ]);
}

#[test]
fn access_to_the_host_needs_the_agents_permission() {
    let device = |host, read_only| json!({ "devices": [{ "host": host, "path": "/dev/a/b", "read_only": read_only }] });
    let cases = [
        (
            device("/dev/null", false),
            "test -c /dev/a/b; : > /dev/a/b",
            "allowed_devices",
        ),
        (
            device("/dev/zero", true),
            "test -r /dev/a/b -a ! -w /dev/a/b",
            "allowed_devices",
        ),
        (
            json!({ "sysctls": { "kernel.shmmni": 79 } }),
            "grep -x 79 /proc/sys/kernel/shmmni",
            "allowed_sysctls",
        ),
        (
            json!({ "capabilities": { "add": ["IPC_LOCK"] } }),
            "grep 'CapEff:.0*4000$' /proc/self/status",
            "allow_privileged",
        ),
        (
            json!({ "image": { "privileged": true } }),
            "grep ' /sys sysfs rw' /proc/mounts",
            "allow_privileged",
        ),
    ];
    check(HostAccess::default(), &cases);
    let devices = [("/dev/nul*", false), ("/dev/zero", true)];
    let access = HostAccess {
        privileged: true,
        devices: devices
            .map(|(path, read_only)| HostPath {
                path: path.into(),
                read_only,
            })
            .into(),
        sysctls: vec![SysctlPattern("kernel.shm*".to_owned())],
    };
    let mut cases = Vec::from(cases.map(|(keys, script, _)| (keys, script, "")));
    cases.extend([
        (device("/dev/zero", false), ":", "only reading"),
        (
            json!({ "user": "35", "image": { "privileged": true } }),
            ":",
            "must run as root",
        ),
        (
            json!({ "sysctls": { "kernel.shmmni": "many" } }),
            ":",
            "`sysctls`",
        ),
    ]);
    check(access, &cases);
}
