//! Tasks in an image that is built from this machine's programs.

use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::Image;
use shoal_api::named::NamedMount;
use shoal_api::task::Demand;
use shoal_client::exec::Outcome;
use shoal_images::{Place, Sources};

use super::isolation::{isolated, launch, run_in, until};
use super::*;

/// Puts an image into a directory, as `docker save` writes it. The program `capable` gets `cap_net_bind_service=ep`.
fn save(folder: &Path, capable: Option<&str>) {
    let programs = [
        "/bin/sh",
        "/bin/cat",
        "/bin/grep",
        "/bin/sleep",
        "/bin/stat",
        "/bin/sync",
    ];
    let needed = std::process::Command::new("ldd").args(programs).output();
    let needed = String::from_utf8(needed.unwrap().stdout).unwrap();
    let words = needed.split_whitespace();
    let libraries = words.filter(|word| word.starts_with('/') && !word.ends_with(':'));
    let files: BTreeSet<&str> = libraries.chain(programs).collect();
    let archive = |files: Vec<(&str, Vec<u8>)>| {
        let mut archive = tar::Builder::new(Vec::new());
        for (path, bytes) in files {
            if capable == Some(path) {
                let value = [0x0200_0001, 1 << 10, 0, 0, 0]
                    .map(u32::to_le_bytes)
                    .concat();
                let record = ("SCHILY.xattr.security.capability", &value[..]);
                archive.append_pax_extensions([record]).unwrap();
            }
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o755);
            header.set_size(bytes.len() as u64);
            let path = path.trim_start_matches('/');
            archive.append_data(&mut header, path, &*bytes).unwrap();
        }
        archive.into_inner().unwrap()
    };
    let mut files: Vec<(&str, Vec<u8>)> = files
        .into_iter()
        .map(|file| (file, fs::read(file).unwrap()))
        .collect();
    files.push((
        "/etc/passwd",
        b"web:x:33:34::/:/bin/sh\nshop-app:x:35:36::/:/bin/sh\nshop-root:x:0:0::/:/bin/sh\n"
            .to_vec(),
    ));
    let layer = archive(files);
    let sum = digest(&SHA256, &layer);
    let sum: String = sum.as_ref().iter().map(|b| format!("{b:02x}")).collect();
    let config = json!({
        "config": {
            "User": "web",
            "Env": ["PATH=/bin", "GREETING=hello"],
            "WorkingDir": "/work",
            "Entrypoint": ["sh", "-c"],
        },
        "rootfs": { "type": "layers", "diff_ids": vec![format!("sha256:{sum}"); 2] },
    });
    // Duplicate layers are common, because each build step without changes makes an empty one.
    let manifest = json!([{ "Config": "c", "RepoTags": ["shop:1"], "Layers": ["l", "l"] }]);
    let text = |document: Value| document.to_string().into_bytes();
    let whole = [
        ("c", text(config)),
        ("l", layer),
        ("manifest.json", text(manifest)),
    ];
    fs::write(folder.join("shop.tar"), archive(whole.to_vec())).unwrap();
}

/// Makes that image available to an agent.
pub fn provide(home: &mut Home) {
    save(home.dir.path(), None);
    let sources = Sources {
        places: vec![Place::Directory(home.dir.path().to_owned())],
        ..Sources::default()
    };
    let isolation = Isolation::clone(&home.isolation).with_images(Some(sources));
    home.isolation = Arc::new(isolation);
}

fn start(life: &Life, session: &mut Session, task: &TaskKey, image: &str, line: &str) {
    let arguments = vec![Arc::from(line)];
    let demand = Demand::Image(Image::named(image));
    launch(life, session, task, Command::Image { arguments }, &[demand]);
}

/// Runs tasks in turn, until one gets layers that were mounted in advance. No task may see the
/// previous one's writes.
fn follow(home: &Home, life: &mut Life, session: &mut Session) {
    let line = "set -e; test ! -e /tmp/new; echo x > /tmp/new; grep ' / / ' /proc/self/mountinfo";
    for number in 10..30 {
        // The mount exists for only a second, which a slow machine may miss.
        until("layers are stacked", || {
            let mut left = fs::read_dir(home.data().join("images/new")).unwrap();
            // Skips the layers of the last task, which are about to be removed.
            left.any(|folder| {
                let has = |name| folder.as_ref().unwrap().path().join(name).exists();
                !has("changes/tmp") && !has("work/work") && has("work/ahead")
            })
        });
        let name = format!("next{number}");
        start(life, session, &key(&name, number), "shop:1", line);
        let last = life.updates(session, 3).remove(2);
        assert_eq!(last.state, TaskState::Finished, "{last:?}");
        let mount = fs::read_to_string(home.runs(&name).join("latest/stdout")).unwrap();
        assert!(mount.contains("nosuid,nodev"), "{mount}");
        if mount.contains("workdir=work/ahead") {
            return;
        }
    }
    panic!("no layers are stacked ahead");
}

#[test]
fn a_task_sees_the_files_of_its_image_and_changes_its_own() {
    let everything = [
        "namespaces",
        "namespaces/user",
        "linux/nnp",
        "linux/seccomp",
        "linux/landlock",
        "filesystem/linux",
    ];
    let everything = everything.map(|word| Isolator::parse(word).unwrap());
    for isolators in [&[Isolator::Images][..], &everything] {
        let Some(mut home) = isolated(isolators) else {
            return;
        };
        provide(&mut home);
        let mut life = Life::start(&home, 1);
        let mut session = life.session();
        let line = format!(
            "set -e; test \"$GREETING $PWD\" = 'hello /work'; grep '^Uid:.33' /proc/self/status\n\
             test ! -e {}; echo x > /tmp/new; if (echo x > /bin/new) 2> /dev/null; then exit 9; fi\n\
             set -- /sys/fs/cgroup/*; test -e $1\n\
             if grep ' /dev/null ' /proc/self/mountinfo; then exit 8; fi; test -c /dev/null\n\
             if grep '/null /proc/[^ ]* rw' /proc/self/mountinfo; then exit 7; fi\n\
             cd /mnt/mesos/sandbox; test $MESOS_SANDBOX = $PWD; echo x > seen; exec sleep 1000",
            home.dir.path().display()
        );
        let task = key("t", 1);
        start(&life, &mut session, &task, "shop:1", &line);
        let states: Vec<TaskState> = life
            .updates(&mut session, 2)
            .iter()
            .map(|update| update.state)
            .collect();
        assert_eq!(states, [TaskState::Staging, TaskState::Running]);
        until("it has seen all", || {
            home.runs("t").join("latest/seen").exists()
        });
        let entered = async {
            let line = "echo $GREETING $PWD; cat /tmp/new";
            let window = &life.executor.window;
            tokio::time::timeout(PATIENCE, run_in(window, &task, line)).await
        };
        let entered = life.runtime.block_on(entered).unwrap();
        assert_eq!(entered, ("hello /work\nx\n".to_owned(), Outcome::Code(0)));
        let images = home.data().join("images");
        let layers: Vec<PathBuf> = (fs::read_dir(images.join("layers")).unwrap())
            .map(|entry| entry.unwrap().path())
            .collect();
        assert!(
            layers.len() == 1 && !layers[0].join("tmp").exists(),
            "{layers:?}"
        );
        let mut roots = fs::read_dir(images.join("roots")).unwrap();
        let is_stacked = roots.any(|root| root.unwrap().path().join("work").exists());
        let (fence, grace) = (session.fence, Some(Duration::ZERO));
        life.say(&mut session, MasterMessage::Kill { fence, task, grace });
        assert_eq!(life.updates(&mut session, 1)[0].state, TaskState::Killed);
        until("its files are gone", || {
            fs::read_dir(images.join("roots")).unwrap().next().is_none()
        });
        if is_stacked {
            follow(&home, &mut life, &mut session);
        }
        start(&life, &mut session, &key("none", 2), "shop:2", "");
        let last = life.updates(&mut session, 2).remove(1);
        assert_eq!(last.reason, Some(Reason::ContainerLaunchFailed), "{last:?}");
        assert!(last.message.contains("pull image 'shop:2'"), "{last:?}");
    }
}

#[test]
fn file_capabilities_take_effect_unless_no_new_privs_is_requested() {
    let strict = [Isolator::Images, Isolator::Privileges];
    for (isolators, expected) in [(&strict[..1], "400"), (&strict[..], "000")] {
        let Some(mut home) = isolated(isolators) else {
            return;
        };
        provide(&mut home);
        save(home.dir.path(), Some("/bin/grep"));
        let mut life = Life::start(&home, 1);
        let mut session = life.session();
        // Only `grep` has the capability, and `cat` does not.
        let line = format!(
            "grep '^CapEff:.0*{expected}$' /proc/self/status && cat /proc/self/status | grep '^CapEff:.0*$'"
        );
        start(&life, &mut session, &key("t", 1), "shop:1", &line);
        let last = life.updates(&mut session, 3).remove(2);
        assert_eq!(last.state, TaskState::Finished, "{last:?}");
    }
}

#[test]
fn a_container_and_its_commands_read_their_own_limit() {
    let isolators = [
        Isolator::Images,
        Isolator::Memory,
        Isolator::Cpu,
        Isolator::Pids(40),
    ];
    let Some(mut home) = isolated(&isolators) else {
        return;
    };
    provide(&mut home);
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    // The path in /proc/self/cgroup must lead to the root of the read-only mount.
    let look = "set -e; cd /sys/fs/cgroup; line=^0::; file=memory.max\n\
                if test -d memory; then cd memory; line=:memory:; file=memory.limit_in_bytes; fi\n\
                own=$(grep $line /proc/self/cgroup); own=${own##*:}\n\
                grep -Eq \" $own([.][.])? $PWD ro,\" /proc/self/mountinfo; cat $file";
    let task = key("t", 1);
    start(
        &life,
        &mut session,
        &task,
        "shop:1",
        &format!("({look}) 2>&1; echo done; exec sleep 1000"),
    );
    life.updates(&mut session, 2);
    let output = || fs::read_to_string(home.runs("t").join("latest/stdout")).unwrap();
    until("it has looked", || output().ends_with("done\n"));
    assert_eq!(output(), "33554432\ndone\n");
    let entered = life
        .runtime
        .block_on(run_in(&life.executor.window, &task, look));
    assert_eq!(entered, ("33554432\n".to_owned(), Outcome::Code(0)));
}

#[test]
fn a_named_volume_is_filled_from_the_image_and_shared() {
    let strict = [
        "namespaces",
        "namespaces/user",
        "linux/landlock",
        "filesystem/linux",
    ];
    let strict = strict.map(|word| Isolator::parse(word).unwrap());
    let mount = |name: &str, at: &str, read_only| NamedMount {
        name: name.into(),
        at: at.into(),
        read_only,
        no_copy: false,
        created: 1,
    };
    for isolators in [&[Isolator::Images][..], &strict] {
        let Some(mut home) = isolated(isolators) else {
            return;
        };
        provide(&mut home);
        let mut life = Life::start(&home, 1);
        let mut session = life.session();
        let mut run = |number, line: &str, demands: &[Demand]| {
            let command = Command::Shell(format!("set -e; {line}").into());
            launch(
                &life,
                &mut session,
                &key(&format!("t{number}"), number),
                command,
                demands,
            );
            let last = life.updates(&mut session, 3).remove(2);
            assert_eq!(last.state, TaskState::Finished, "{last:?}");
        };
        let nested = vec![
            mount("/new", "/bin/new", false),
            mount("/programs", "/bin", false),
        ];
        let line = "test $(stat -c %u /bin).$(stat -c %u /bin/new) = 0.33; echo x > /bin/new/file";
        run(
            1,
            line,
            &[
                Demand::Image(Image::named("shop:1")),
                Demand::NamedVolumes(nested),
            ],
        );
        let plain = vec![mount("/new", "new", true), mount("/programs", "bin", false)];
        let line = "grep x new/file; rm bin/stat; if touch new/other; then exit 9; fi";
        run(2, line, &[Demand::NamedVolumes(plain)]);
    }
}
