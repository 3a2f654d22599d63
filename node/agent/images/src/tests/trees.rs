//! Unpacks one set of ordinary and malformed archives as a layer, as a fetched file and as a volume, and compares
//! names, modes, owners, times, attributes and refusals with `trees.txt`. `SHOAL_WRITE_REFERENCE=1` rewrites that file.

use std::fmt::Write as _;

use shoal_volumes::archive::{Privileges, import};
use tar::EntryType::{Char, Directory as Dir, Fifo, Link, Regular as File, Symlink, XHeader};

use super::*;
use crate::fetch::{FetchOptions, fetch};

/// Stands for a directory beside the tree, which holds the file `file`.
const OUTSIDE: &str = "/OUTSIDE";
const ATTRIBUTES: &str = "27 SCHILY.xattr.user.a=one\n30 SCHILY.xattr.trusted.b=two\n";

#[rustfmt::skip]
const ARCHIVES: &[(&str, &[Entry<'_>])] = &[
    ("ordinary", &[("./", Dir, ""), ("d/", Dir, ""), ("d/f", File, "text"), ("s", Symlink, "d/f"), ("h", Link, "d/f")]),
    ("implied directories", &[("a/b/./c//f", File, "x"), ("a/b", Dir, ""), ("a/g", File, "y")]),
    ("attributes", &[("x", XHeader, ATTRIBUTES), ("f", File, "x"), ("x", XHeader, ATTRIBUTES), ("d", Dir, "")]),
    ("a pipe", &[("p", Fifo, "")]),
    ("a device", &[("c", Char, "")]),
    ("whiteouts", &[("d/.wh..wh..opq", File, ""), (".wh.gone", File, ""), (".wh.back", File, ""), ("back/f", File, "x")]),
    ("a file twice", &[("f", File, "old"), ("h", Link, "f"), ("f", File, "new")]),
    ("a link to itself", &[("f", File, "x"), ("f", Link, "f")]),
    ("a file over a directory", &[("d", Dir, ""), ("d", File, "x")]),
    ("a directory over a file", &[("d", File, "x"), ("d", Dir, "")]),
    ("a file below a file", &[("f", File, "x"), ("f/g", File, "x")]),
    ("a file without a name", &[(".", File, "x")]),
    ("an absolute name", &[("/OUTSIDE/new", File, "x")]),
    ("a parent", &[("../outside/new", File, "x")]),
    ("a parent inside", &[("a/b", Dir, ""), ("a/b/../f", File, "x")]),
    ("a parent as the name", &[("a/..", Dir, "")]),
    ("a reserved name", &[(".private/f", File, "x")]),
    ("through a link inside", &[("d", Dir, ""), ("s", Symlink, "d"), ("s/f", File, "x")]),
    ("through an absolute link", &[("s", Symlink, OUTSIDE), ("s/new", File, "x")]),
    ("through a relative link", &[("s", Symlink, ".."), ("s/outside/new", File, "x")]),
    ("through a loop", &[("s", Symlink, "s"), ("s/f", File, "x")]),
    ("through a replaced link", &[("a", Dir, ""), ("b", Dir, ""), ("s", Symlink, "a"), ("s/f", File, "x"), ("s", Symlink, "b"), ("s/g", File, "x")]),
    ("a file over a link", &[("s", Symlink, "/OUTSIDE/file"), ("s", File, "x")]),
    ("a directory over a link", &[("s", Symlink, OUTSIDE), ("s", Dir, "")]),
    ("a hard link outside", &[("h", Link, "../outside/file")]),
    ("a hard link through a link", &[("s", Symlink, OUTSIDE), ("h", Link, "s/file")]),
    ("a hard link to a link", &[("s", Symlink, "/OUTSIDE/file"), ("h", Link, "s")]),
    ("a hard link to a directory", &[("d", Dir, ""), ("h", Link, "d")]),
    ("a hard link to nothing", &[("h", Link, "d/none")]),
];

type Caller = fn(archive: &[u8], root: &Path) -> Result<(), String>;

fn as_layer(archive: &[u8], root: &Path) -> Result<(), String> {
    let expected = Expected {
        packed: None,
        plain: &digest_of(archive),
    };
    let tree = LayerWriter::new(root, &[], None).unwrap();
    let allowance = Allowance::new(root, Cancel::default());
    unpack(archive, expected, tree, &allowance).map_err(|error| error.to_string())
}

fn as_fetched(archive: &[u8], root: &Path) -> Result<(), String> {
    let path = root.with_file_name("a.tar");
    fs::write(&path, archive).unwrap();
    let uri = shoal_api::task::Uri {
        value: path.to_str().unwrap().into(),
        file: "a.tar".into(),
        executable: false,
        extract: true,
    };
    let identity = |uid, gid| shoal_keeper::protocol::Identity {
        uid,
        gid,
        groups: Vec::new(),
    };
    let options = FetchOptions {
        owner: Some(&identity(7, 8)),
        reader: Some(&identity(0, 0)),
        cache: None,
        kept: &[],
        quota: None,
        version: None,
        fallback: None,
    };
    let fetched = fetch(&[uri], root, options, Cancel::default());
    fs::remove_file(root.join("a.tar")).unwrap();
    fetched
}

fn as_volume(archive: &[u8], root: &Path) -> Result<(), String> {
    import(archive, root, root, Privileges::Keep).map_err(|error| error.to_string())
}

/// Appends a line for `root/name`, and for everything below it.
fn list(root: &Path, name: &Path, out: &mut String) {
    let path = root.join(name);
    let it = fs::symlink_metadata(&path).unwrap();
    let (mode, uid, gid) = (it.mode(), it.uid(), it.gid());
    write!(out, "    {} {mode:o} {uid}:{gid}", name.display()).unwrap();
    if it.mtime() == 1_000 {
        out.push_str(" dated");
    }
    if it.is_file() {
        let content = fs::read_to_string(&path).unwrap();
        write!(out, " {content:?} links={}", it.nlink()).unwrap();
    } else if it.is_symlink() {
        write!(out, " -> {}", fs::read_link(&path).unwrap().display()).unwrap();
    }
    if it.is_file() || it.is_dir() {
        let mut attributes = attributes::read(&path).unwrap();
        attributes.sort();
        for (name, value) in attributes.iter().filter(|it| it.0 != b"security.selinux") {
            write!(out, " {}={}", name.escape_ascii(), value.escape_ascii()).unwrap();
        }
    }
    out.push('\n');
    if it.is_dir() {
        let entries = fs::read_dir(&path).unwrap();
        let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        for child in names {
            list(root, &name.join(child), out);
        }
    }
}

fn result_of(caller: Caller, entries: &[Entry<'_>]) -> String {
    let home = tempfile::tempdir_in("/tmp").unwrap();
    let (root, outside) = (home.path().join("root"), home.path().join("outside"));
    fs::create_dir(&root).unwrap();
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "kept").unwrap();
    let real = |text: &str| text.replace(OUTSIDE, outside.to_str().unwrap());
    let texts: Vec<_> = entries.iter().map(|it| (real(it.0), real(it.2))).collect();
    let entries = entries.iter().zip(&texts);
    let entries: Vec<Entry<'_>> = entries.map(|(it, to)| (&*to.0, it.1, &*to.1)).collect();

    let (mut before, mut after, mut out) = (String::new(), String::new(), String::new());
    list(&outside, Path::new("."), &mut before);
    match caller(&layer(&entries), &root) {
        Ok(()) => list(&root, Path::new("."), &mut out),
        Err(why) => writeln!(out, "    refused: {why}").unwrap(),
    }
    list(&outside, Path::new("."), &mut after);
    assert_eq!(before, after, "{entries:?}");
    out.replace(home.path().file_name().unwrap().to_str().unwrap(), "HOME")
}

#[test]
fn each_caller_keeps_its_recorded_results() {
    if !is_root() {
        return;
    }
    let probe = tempfile::tempdir_in("/tmp").unwrap();
    let flags = rustix::fs::XattrFlags::empty();
    let set = |name| rustix::fs::setxattr(probe.path(), name, b"y", flags);
    if set("user.a").and(set("trusted.overlay.opaque")).is_err() {
        return shoal_testkit::skip("needs extended attributes in /tmp");
    }
    let callers: [(&str, Caller); 3] = [
        ("layer", as_layer),
        ("fetched", as_fetched),
        ("volume", as_volume),
    ];
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let mut found = String::new();
    for (name, entries) in ARCHIVES {
        writeln!(found, "{name}").unwrap();
        for (role, caller) in callers {
            write!(found, "  {role}\n{}", result_of(caller, entries)).unwrap();
        }
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/trees.txt");
    if std::env::var_os("SHOAL_WRITE_REFERENCE").is_some() {
        fs::write(&path, &found).unwrap();
    }
    let recorded = fs::read_to_string(path).unwrap();
    for (number, (found, recorded)) in found.lines().zip(recorded.lines()).enumerate() {
        assert_eq!(found, recorded, "line {} of trees.txt", number + 1);
    }
    assert_eq!(found.len(), recorded.len());
}
