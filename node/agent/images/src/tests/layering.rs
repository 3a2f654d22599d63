//! What a layer takes from the layers below it, its attributes and its compression.

use super::*;

/// Appends an entry with a mode, an owner and extended attributes.
fn append(
    archive: &mut tar::Builder<Vec<u8>>,
    (path, kind, content): Entry<'_>,
    (mode, uid): (u32, u64),
    attributes: &[(&str, &[u8])],
) {
    let keys: Vec<String> = (attributes.iter())
        .map(|(name, _)| format!("SCHILY.xattr.{name}"))
        .collect();
    let records = keys.iter().zip(attributes);
    archive
        .append_pax_extensions(records.map(|(key, (_, value))| (key.as_str(), *value)))
        .unwrap();
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(uid);
    header.set_size(content.len() as u64);
    archive
        .append_data(&mut header, path, content.as_bytes())
        .unwrap();
}

fn capability(permitted: u32) -> Vec<u8> {
    [0x0200_0001, permitted, 0, 0, 0]
        .map(u32::to_le_bytes)
        .concat()
}

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; 64];
    let length = rustix::fs::lgetxattr(path, name, &mut value[..]).ok()?;
    Some(value[..length].to_vec())
}

/// Pulls an image with these layers into `home`, and copies its files to `home/NAME`.
fn flatten(
    home: &Path,
    name: &str,
    layers: &[Vec<u8>],
) -> Result<(PathBuf, CapabilitySet), String> {
    fs::write(
        home.join(format!("{name}:1.tar")),
        saved("", layers, &Value::Null),
    )
    .unwrap();
    let agent = agent(home, home);
    let root = agent.provide(
        &Image::named(&format!("{name}:1")),
        TASK,
        None,
        &Cancel::default(),
    )?;
    let paths: Vec<PathBuf> = root
        .layers
        .iter()
        .map(|one| agent.layers.path(one))
        .collect();
    let files = home.join(name);
    fs::create_dir(&files).unwrap();
    copy(&paths, &files, &Allowance::new(home, Cancel::default())).unwrap();
    Ok((files, agent.file_capabilities(&root)))
}

#[test]
fn files_keep_grantable_capabilities_and_user_attributes() {
    if !is_root() {
        return;
    }
    // DAC_OVERRIDE and FOWNER make the byte of a newline.
    let (granted, sys_admin) = (0x40a, 1 << 21);
    let mut archive = tar::Builder::new(Vec::new());
    append(&mut archive, ("first", FILE, "odd length"), (0o644, 0), &[]);
    let (long, value) = ("n".repeat(150), capability(granted | sys_admin));
    let attributes = [("user.note", &b"a\nb"[..]), ("security.capability", &value)];
    append(&mut archive, (&long, FILE, "x"), (0o755, 9), &attributes);
    append(
        &mut archive,
        ("admin", FILE, "x"),
        (0o755, 0),
        &[("security.capability", &capability(sys_admin))],
    );
    append(
        &mut archive,
        ("etc", DIRECTORY, ""),
        (0o755, 0),
        &[(whiteout::OPAQUE, b"y")],
    );
    let layers = [
        layer(&[("etc/kept", FILE, "")]),
        archive.into_inner().unwrap(),
    ];
    let home = tempfile::tempdir().unwrap();
    let (files, all) = flatten(home.path(), "a", &layers).unwrap();
    assert_eq!(all, CapabilitySet(granted.into()));
    assert_eq!(
        attribute(&files.join(&long), "security.capability"),
        Some(capability(granted))
    );
    assert_eq!(attribute(&files.join(&long), "user.note").unwrap(), b"a\nb");
    assert_eq!(attribute(&files.join("admin"), "security.capability"), None);
    assert!(files.join("etc/kept").exists());
}

#[test]
fn implied_directories_are_those_of_each_image() {
    if !is_root() {
        return;
    }
    let base = |metadata| {
        let mut archive = tar::Builder::new(Vec::new());
        for path in ["srv", "srv/data", "gone", "again", "hidden/in"] {
            append(&mut archive, (path, DIRECTORY, ""), metadata, &[]);
        }
        archive.into_inner().unwrap()
    };
    let middle = layer(&[(".wh.gone", FILE, ""), ("hidden/.wh..wh..opq", FILE, "")]);
    let top = [
        "srv/data/new/a",
        "gone/a",
        ".wh.again",
        "again/a",
        "hidden/in/a",
    ];
    let top = layer(&top.map(|path| (path, FILE, "")));
    let home = tempfile::tempdir().unwrap();
    for (name, own) in [("a", (0o1777, 0)), ("b", (0o2750, 70))] {
        let (files, _) =
            flatten(home.path(), name, &[base(own), middle.clone(), top.clone()]).unwrap();
        let metadata = |path: &str| {
            let metadata = fs::metadata(files.join(path)).unwrap();
            (metadata.mode() & 0o7777, u64::from(metadata.uid()))
        };
        assert_eq!(["srv", "srv/data"].map(metadata), [own; 2]);
        assert_eq!(
            ["srv/data/new", "gone", "again", "hidden/in"].map(metadata),
            [(0o755, 0); 4]
        );
    }
}

#[test]
fn a_hard_link_reaches_into_lower_layers() {
    if !is_root() {
        return;
    }
    let base = layer(&[
        ("usr/bin/box", FILE, "old"),
        ("bin", EntryType::Symlink, "/usr/bin"),
        ("loop", EntryType::Symlink, "loop"),
        ("gone", FILE, ""),
    ]);
    let middle = layer(&[("usr/bin/box", FILE, "new"), (".wh.gone", FILE, "")]);
    let home = tempfile::tempdir().unwrap();
    let linked = |name, target| {
        let top = ["ls", "cat", "usr/bin/box"].map(|path| (path, EntryType::Link, target));
        flatten(
            home.path(),
            name,
            &[base.clone(), middle.clone(), layer(&top)],
        )
    };
    let (files, _) = linked("a", "./bin/box").unwrap();
    assert_eq!(fs::read_to_string(files.join("ls")).unwrap(), "new");
    let metadata = fs::metadata(files.join("usr/bin/box")).unwrap();
    assert_eq!((metadata.nlink(), metadata.uid()), (3, 5));
    assert!(files.join("bin").is_symlink());
    for target in ["gone", "loop/a", "usr"] {
        let why = linked("b", target).unwrap_err();
        assert!(why.contains("is not a file of the image"), "{why}");
    }
}

#[test]
fn zstd_layers_may_have_several_frames_and_skippable_ones() {
    if !is_root() {
        return;
    }
    let plain = layer(&[("a", FILE, "1"), ("b", FILE, "2")]);
    let skippable = vec![0x53, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7];
    let frame = |part| zstd::encode_all(part, 1).unwrap();
    let packed = [
        skippable.clone(),
        frame(&plain[..700]),
        frame(&plain[700..]),
        skippable,
    ]
    .concat();
    let (home, digest) = (tempfile::tempdir().unwrap(), digest_of(&packed));
    let expected = Expected {
        packed: Some((&digest, packed.len() as u64)),
        plain: &digest_of(&plain),
    };
    let files = unpacked(home.path(), &packed, expected).unwrap();
    assert_eq!(fs::read_to_string(files.join("b")).unwrap(), "2");
    assert!(unpacked(home.path(), &packed[..40], expected).is_err());
}

#[test]
fn an_image_unpacked_by_the_first_release_needs_no_pull() {
    let home = tempfile::tempdir().unwrap();
    let (agent, layer) = (agent(home.path(), home.path()), digest_of(b"layer"));
    agent.layers.make().unwrap();
    fs::create_dir(agent.layers.path(layer.hexadecimal())).unwrap();
    let record = json!({ "name": "old:1", "layers": [layer], "process": {} });
    let path = agent.record_path(&ImageName::parse("old:1").unwrap());
    fs::create_dir(path.parent().unwrap()).unwrap();
    fs::write(path, record.to_string()).unwrap();
    let root = agent.provide(&Image::named("old:1"), TASK, None, &Cancel::default());
    assert_eq!(root.unwrap().layers, [layer.hexadecimal()]);
}

#[test]
fn an_archive_gives_only_the_image_that_it_names() {
    if !is_root() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let image = saved("docker.io/library/web:1", &[layer(&[])], &Value::Null);
    fs::write(home.path().join("web.tar"), &image).unwrap();
    fs::write(home.path().join("db.tar"), &image).unwrap();
    let agent = agent(home.path(), home.path());
    let is_found = |name| {
        agent
            .provide(&Image::named(name), TASK, None, &Cancel::default())
            .is_ok()
    };
    let found = ["web:1", "library/web:1", "web:2", "db:1"].map(is_found);
    assert_eq!(found, [true, true, false, false]);
}
