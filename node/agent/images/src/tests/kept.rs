//! Kept roots, the copies of their directories, and platforms.

use super::*;

fn label(instance: u64, role: Role) -> Label {
    Label {
        owner: "/web 1".to_owned(),
        index: 0,
        config: 1,
        instance,
        role,
    }
}

#[test]
fn kept_roots_are_collected_by_count_and_age_unless_they_are_needed() {
    if !is_root() {
        return;
    }
    let (agent, _directories) = with_image();
    let id = |number: u64| ContainerId(number.into());
    for number in 0..5 {
        agent
            .provide(&Image::named("a:1"), id(number), None, &Cancel::default())
            .unwrap();
        let role = if number == 0 {
            Role::Source
        } else {
            Role::None
        };
        agent.keep_new(id(number), &label(number, role)).unwrap();
        assert_eq!(agent.release(id(number)), None);
    }
    agent.set_live([id(1)].into_iter());
    let start = Instant::now();
    let left_after = |time| {
        agent.collect_kept(Duration::ZERO, start + time);
        Vec::from_iter((0..5).filter(|it| agent.kept(id(*it)).is_some()))
    };
    assert_eq!(left_after(Duration::ZERO), [0, 1, 2, 3, 4]);
    assert_eq!(left_after(limits::ROOT_GRACE), [0, 1, 3, 4]);
    assert_eq!(left_after(limits::KEPT_ROOT_GRACE), [0, 1]);
    assert_eq!(left_after(limits::CARRY_SOURCE_KEPT), [1]);
}

#[test]
fn a_new_root_needs_one_file_and_a_torn_one_is_recognized() {
    if !is_root() {
        return;
    }
    let (agent, _directories) = with_image();
    let (image, directory) = (Image::named("a:1"), agent.root_directory(TASK));
    let root = agent
        .provide(&image, TASK, None, &Cancel::default())
        .unwrap();
    if root.stacked == 0 {
        return shoal_testkit::skip("needs overlayfs");
    }
    agent.pin_health(&image, TASK).unwrap();
    agent.keep_new(TASK, &label(1, Role::None)).unwrap();
    fs::write(directory.join("health.json"), [0; 9]).unwrap();
    agent.health_of_task(TASK).unwrap();
    let kept = agent.kept(TASK).unwrap();
    assert_eq!((&kept.root, &kept.label), (&root, &label(1, Role::None)));
    assert!(kept.is_complete());

    fs::remove_file(directory.join("0")).unwrap();
    assert!(!kept.is_complete());
    fs::write(directory.join("kept.json"), [0; 9]).unwrap();
    assert!(!crate::root::kept::is_kept(&directory));
}

/// Runs a script in the overlay of a root.
fn mounted(root: &Path, options: &str, script: &str) -> String {
    let mount = format!(
        "mount -t overlay -o lowerdir=0:1,upperdir=changes,workdir=work,{options} overlay root"
    );
    let mut command = std::process::Command::new("unshare");
    command.current_dir(root).args([
        "-m",
        "sh",
        "-ec",
        &format!("{mount}; cd root/var/site; {script}"),
    ]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_directory_is_copied_out_and_back_as_the_container_sees_it() {
    const LIST: &str = "find . -printf '%p %y %m %U:%G %T@ %l\\n' -type f -printf '%p %n\\n' -exec cksum {} \\; | sort";
    const CHANGE: &str = "rm gone; mv a moved; rm -r b; mkdir b; echo new > .wh.same; ln .wh.same hard; chown 7:8 owned .
        ln -s /etc link; mkfifo pipe; truncate -s 1M sparse; echo end >> sparse; chmod 2770 moved";
    if !is_root() {
        return;
    }
    let (agent, [home, images]) = with_image();
    let paths = ["gone", "same", "owned", "a/file", "b/file"].map(|it| format!("var/site/{it}"));
    let mut entries = Vec::from_iter(paths.iter().map(|it| (&**it, FILE, "old")));
    entries.push(("site", EntryType::Symlink, "/var/site"));
    let image = saved(
        "b:1",
        &[layer(&entries)],
        &json!({ "Volumes": { "/site": {} } }),
    );
    fs::write(images.path().join("b.tar"), image).unwrap();
    for options in [
        "redirect_dir=off,metacopy=off",
        "redirect_dir=on,metacopy=on",
    ] {
        let (cancel, volume) = (Cancel::default(), home.path().join(options));
        if agent
            .provide(&Image::named("b:1"), TASK, None, &cancel)
            .unwrap()
            .stacked
            == 0
        {
            return shoal_testkit::skip("needs overlayfs");
        }
        agent.keep_new(TASK, &label(1, Role::Source)).unwrap();
        let kept = agent.kept(TASK).unwrap();
        let directory = |path| agent.volume_directory(&kept, path).unwrap();
        assert!(directory("/var").is_none() && !directory("/site").unwrap().is_changed());
        let run = |script: &str| {
            mounted(
                &agent.root_directory(TASK),
                options,
                &format!("{script}; {LIST}"),
            )
        };
        let seen = run(CHANGE);
        fs::create_dir(&volume).unwrap();
        directory("/site").unwrap().copy(&volume, &cancel).unwrap();
        assert_eq!(run(&format!("cd {}", volume.display())), seen);
        assert!(fs::metadata(volume.join("sparse")).unwrap().blocks() < 1024);

        let seen = run(&format!(
            "cd {}; rm same hard; echo later > b/more",
            volume.display()
        ));
        agent
            .replace_directory(&kept, "/site", &volume, &cancel)
            .unwrap();
        assert_eq!(run(":"), seen);
    }
}

#[test]
fn each_platform_is_pulled_and_cached_by_itself() {
    if !is_root() {
        return;
    }
    let (agent, [_home, images]) = with_image();
    let native = shoal_agent::image::Platform::parse("linux").to_string();
    let architecture = native.split('/').nth(1).unwrap();
    let (directory, variants) = (images.path().join("multi:1"), ["v2", "v3"]);
    fs::create_dir_all(directory.join("blobs/sha256")).unwrap();
    let manifests = variants.map(|variant| {
        let (mut index, blobs) = parts(
            &[layer(&[("a", FILE, variant)])],
            &json!({ "User": variant }),
        );
        for (digest, bytes) in blobs {
            fs::write(
                directory.join("blobs").join(digest.replace(':', "/")),
                bytes,
            )
            .unwrap();
        }
        index["manifests"][0]["platform"] =
            json!({ "os": "linux", "architecture": architecture, "variant": variant });
        index["manifests"][0].take()
    });
    fs::write(
        directory.join("index.json"),
        json!({ "manifests": manifests }).to_string(),
    )
    .unwrap();
    let user = |platform: &str| {
        let image = Image::named("multi:1").for_platform(Some(platform));
        agent
            .provide(&image, TASK, None, &Cancel::default())
            .map(|it| it.process.user.unwrap())
    };
    let users = || variants.map(|it| user(&format!("linux/{architecture}/{it}")).unwrap());
    assert_eq!(users(), variants);
    fs::remove_dir_all(directory).unwrap();
    agent
        .prune(Duration::ZERO, &["multi:1".to_owned()].into())
        .unwrap();
    assert_eq!(users(), variants);
    assert!(user("windows/amd64").unwrap_err().contains("no emulator"));
    agent.release(TASK);
    agent.prune(Duration::ZERO, &BTreeSet::new()).unwrap();
    assert!(layers::names(&agent.home.join("known")).is_empty());
}
