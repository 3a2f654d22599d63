//! Tests with untrusted images from directories, archives and a mock registry.

mod bundles;
mod kept;
mod layering;
mod loaded;
mod registries;
mod trees;

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tar::EntryType;

use crate::copy::copy;
use crate::tree::LayerWriter;
use crate::unpack::{Expected, unpack};
use crate::*;

const TASK: ContainerId = ContainerId(7);

/// An entry of a layer: its raw path, its type, and its content or link target.
type Entry<'a> = (&'a str, EntryType, &'a str);

const FILE: EntryType = EntryType::Regular;
const DIRECTORY: EntryType = EntryType::Directory;

/// Whether the test runs as root, which unpacking needs. If not, it is reported as skipped.
fn is_root() -> bool {
    let is_root = rustix::process::getuid().is_root();
    if !is_root {
        shoal_testkit::skip("needs root to unpack files of other users");
    }
    is_root
}

/// Builds a layer without validating its paths. All entries have mode 6755.
fn layer(entries: &[Entry<'_>]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, kind, content) in entries {
        let mut header = tar::Header::new_ustar();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_entry_type(*kind);
        header.set_mode(0o6755);
        header.set_uid(5);
        header.set_gid(6);
        header.set_mtime(1_000);
        let content = match kind {
            EntryType::Symlink | EntryType::Link => {
                header.set_link_name_literal(content).unwrap();
                ""
            }
            _ => *content,
        };
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}

fn unpacked(home: &Path, layer: &[u8], expected: Expected<'_>) -> Result<PathBuf, String> {
    let directory = home.join(digest_of(layer).hexadecimal());
    fs::create_dir_all(&directory).unwrap();
    let allowance = Allowance::new(home, Cancel::default());
    let tree = LayerWriter::new(&directory, &[], None).unwrap();
    let done = unpack(layer, expected, tree, &allowance);
    done.map(|()| directory).map_err(|error| error.to_string())
}

fn plain(home: &Path, entries: &[Entry<'_>]) -> Result<PathBuf, String> {
    let layer = layer(entries);
    let digest = digest_of(&layer);
    let expected = Expected {
        packed: None,
        plain: &digest,
    };
    unpacked(home, &layer, expected)
}

#[test]
fn a_layer_cannot_escape_its_directory() {
    if !is_root() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let outside = home.path().join("outside");
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "kept").unwrap();
    let (out, file) = (outside.to_str().unwrap(), outside.join("file"));
    let (file, link) = (file.to_str().unwrap(), EntryType::Symlink);
    let taken = [
        ("../../up", FILE, "x"),
        ("/absolute", FILE, "x"),
        ("way", link, "../../../.."),
        ("way/file", FILE, "x"),
        ("file", link, file),
        ("file", FILE, "x"),
        ("null", EntryType::Char, ""),
        ("disk", EntryType::Block, ""),
    ];
    let directory = plain(home.path(), &taken).unwrap();
    for name in ["up", "absolute", "file"] {
        let metadata = fs::symlink_metadata(directory.join(name)).unwrap();
        assert!(metadata.is_file(), "{name}");
        assert_eq!(
            (metadata.uid(), metadata.gid(), metadata.mtime()),
            (5, 6, 1_000)
        );
        assert_eq!(metadata.permissions().mode() & 0o7777, 0o755);
    }
    assert!(!directory.join("null").exists() && !directory.join("disk").exists());
    for refused in [
        &[("way", link, out), ("way/new", FILE, "x")][..],
        &[("way", link, out), ("way/.wh.file", FILE, "")],
        &[("way", link, out), ("way/.wh..wh..opq", FILE, "")],
        &[("name", EntryType::Link, file)],
        &[("name", EntryType::Link, "../outside/file")],
        &[("a/..", FILE, "x")],
        &[("a", DIRECTORY, ""), ("a", FILE, "x")],
    ] {
        assert!(plain(home.path(), refused).is_err(), "{refused:?}");
    }
    assert_eq!(fs::read_to_string(file).unwrap(), "kept");
    assert_eq!(layers::names(&outside), BTreeSet::from(["file".to_owned()]));
}

#[test]
fn a_layer_must_match_its_digests_and_size() {
    if !is_root() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let (right, other) = (layer(&[("a", FILE, "1")]), digest_of(b"other"));
    let digest = digest_of(&right);
    let take = |layer: &[u8], packed, plain| {
        let done = unpacked(home.path(), layer, Expected { packed, plain });
        done.err().unwrap_or_default()
    };
    let length = right.len() as u64;
    assert_eq!(take(&right, Some((&digest, length)), &digest), "");
    let why = take(&right, None, &other);
    assert!(why.contains("not match the image configuration"), "{why}");
    for packed in [(&other, length), (&digest, length + 1)] {
        let why = take(&right, Some(packed), &digest);
        assert!(why.contains("not match the manifest"), "{why}");
    }
    assert!(!take(&right[..700], None, &digest).is_empty());
}

/// A sparse entry in a one-block archive can expand beyond any disk.
#[test]
fn sparse_holes_count_towards_the_size_limit() {
    let mut header = tar::Header::new_gnu();
    // This marker is ignored, so its content would be read but never written.
    header.set_path(".wh..wh.a").unwrap();
    header.set_entry_type(EntryType::GNUSparse);
    header.set_size(0);
    let (length, gnu) = (limits::IMAGE_BYTES + 1, header.as_gnu_mut().unwrap());
    gnu.set_real_size(length);
    gnu.sparse[0].set_offset(length);
    gnu.sparse[0].set_length(0);
    header.set_cksum();
    let (home, digest) = (tempfile::tempdir().unwrap(), digest_of(header.as_bytes()));
    let expected = Expected {
        packed: None,
        plain: &digest,
    };
    let why = unpacked(home.path(), header.as_bytes(), expected).unwrap_err();
    assert!(why.contains("it is larger than"), "{why}");
}

#[test]
fn layers_hide_what_is_below_them() {
    if !is_root() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let low = [
        ("gone", FILE, "1"),
        ("kept", FILE, "1"),
        ("full/old", FILE, "1"),
        ("again/old", FILE, "1"),
        ("turned", FILE, "1"),
    ];
    let high = [
        (".wh.gone", FILE, ""),
        ("full/.wh..wh..opq", FILE, ""),
        ("full/new", FILE, "2"),
        (".wh.again", FILE, ""),
        ("again", DIRECTORY, ""),
        ("again/new", FILE, "2"),
        ("turned", DIRECTORY, ""),
        ("other", EntryType::Link, "again/new"),
    ];
    let both = [&low[..], &high].map(|entries| plain(home.path(), entries).unwrap());
    let whole = home.path().join("whole");
    fs::create_dir(&whole).unwrap();
    let allowance = Allowance::new(home.path(), Cancel::default());
    copy(&both, &whole, &allowance).unwrap();
    let names = |directory: &str| {
        let names = layers::names(&whole.join(directory));
        names.into_iter().collect::<Vec<String>>().join(" ")
    };
    assert_eq!(names(""), "again full kept other turned");
    assert_eq!(
        (names("full"), names("again")),
        ("new".into(), "new".into())
    );
    assert_eq!(names("turned"), "");
    let metadata = |name: &str| fs::metadata(whole.join(name)).unwrap();
    assert_eq!(metadata("other").ino(), metadata("again/new").ino());
    assert_ne!(
        metadata("other").ino(),
        fs::metadata(both[1].join("other")).unwrap().ino()
    );
}

/// The configuration of an image with these layers.
fn config(layers: &[Vec<u8>], process: &Value) -> Vec<u8> {
    let layers = layers.iter().map(|layer| digest_of(layer).to_string());
    let root = json!({ "type": "layers", "diff_ids": layers.collect::<Vec<String>>() });
    let config = json!({ "config": process, "rootfs": root });
    config.to_string().into_bytes()
}

/// Builds an archive in the format of `docker save`.
fn saved(name: &str, layers: &[Vec<u8>], process: &Value) -> Vec<u8> {
    let names: Vec<String> = (0..layers.len())
        .map(|n| format!("{n}/layer.tar"))
        .collect();
    let manifest = json!([{ "Config": "c.json", "RepoTags": [name], "Layers": names }]);
    let mut archive = tar::Builder::new(Vec::new());
    let documents = [
        ("c.json".to_owned(), config(layers, process)),
        (
            "manifest.json".to_owned(),
            manifest.to_string().into_bytes(),
        ),
    ];
    for (name, bytes) in names.into_iter().zip(layers.to_vec()).chain(documents) {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, name, &bytes[..]).unwrap();
    }
    archive.into_inner().unwrap()
}

/// Builds an OCI image, and returns its index and its blobs by digest.
fn parts(layers: &[Vec<u8>], process: &Value) -> (Value, BTreeMap<String, Vec<u8>>) {
    let mut all = BTreeMap::new();
    let mut add = |kind: &str, bytes: Vec<u8>| {
        let digest = digest_of(&bytes).to_string();
        let kind = format!("application/vnd.oci.image.{kind}");
        let one = json!({ "mediaType": kind, "digest": digest, "size": bytes.len() });
        all.insert(digest, bytes);
        one
    };
    let mut packed = Vec::new();
    for layer in layers {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(layer).unwrap();
        packed.push(add("layer.v1.tar+gzip", gzip.finish().unwrap()));
    }
    let config = add("config.v1+json", config(layers, process));
    let manifest = json!({ "schemaVersion": 2, "config": config, "layers": packed });
    let manifest = add("manifest.v1+json", manifest.to_string().into_bytes());
    (json!({ "schemaVersion": 2, "manifests": [manifest] }), all)
}

/// An image store whose only source is the directory `images`.
fn agent(home: &Path, images: &Path) -> Images {
    let sources = Sources {
        places: vec![Place::Directory(images.to_owned())],
        ..Sources::default()
    };
    Images::new(home, sources)
}

#[test]
fn a_digest_finds_what_is_kept_under_a_tag() {
    let images = tempfile::tempdir().unwrap();
    let directory = images.path().join("shop/app:2");
    fs::create_dir_all(&directory).unwrap();
    let name = format!("shop/app@{}", digest_of(b""));
    let name = ImageName::parse(&name).unwrap();
    let places = layout::places(images.path(), &name);
    assert!(places.iter().any(|(place, _)| *place == directory));
}

#[test]
fn images_are_pulled_from_a_directory_and_pruned_when_unused() {
    if !is_root() {
        return;
    }
    let (home, images) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let base = layer(&[("etc/passwd", FILE, "web:x:33:34::/:/bin/sh\n")]);
    let layers = [base.clone(), layer(&[("a", FILE, "1")])];
    let process = json!({ "User": "web", "Entrypoint": ["/a"] });
    fs::write(
        images.path().join("saved.tar"),
        saved("saved:1", &layers, &process),
    )
    .unwrap();
    let (index, blobs) = parts(&[base], &Value::Null);
    let directory = images.path().join("shop/app:2");
    fs::create_dir_all(directory.join("blobs/sha256")).unwrap();
    fs::write(directory.join("index.json"), index.to_string()).unwrap();
    for (digest, bytes) in &blobs {
        let path = directory.join("blobs").join(digest.replace(':', "/"));
        fs::write(path, bytes).unwrap();
    }
    let agent = agent(home.path(), images.path());
    let provide =
        |name: &str, task| agent.provide(&Image::named(name), task, None, &Cancel::default());
    let root = provide("saved:1", TASK).unwrap();
    assert_eq!(agent.root(TASK), Some(root.clone()));
    let owner = agent.owner(&root).unwrap().unwrap();
    assert_eq!((owner.uid, owner.gid), (33, 34));
    if root.stacked > 0 {
        let lowest = agent
            .root_directory(TASK)
            .join((root.stacked - 1).to_string());
        let mode = |name: &str| fs::metadata(lowest.join(name)).unwrap().mode() & 0o7777;
        assert_eq!((mode("mnt/mesos/sandbox"), mode("tmp")), (0o755, 0o1777));
        assert!(!lowest.join("a").exists(), "it is no layer");
    }
    let why = provide("saved:2", ContainerId(8)).unwrap_err();
    assert!(
        why.contains("'saved:2'") && why.contains("does not have it"),
        "{why}"
    );
    let other = provide("shop/app:2", ContainerId(8)).unwrap();
    assert_eq!(other.layers, root.layers[..1]);
    agent.release(ContainerId(8));
    // Pruning spares the layers of a running task, and the images named in `kept`.
    let left = || layers::names(&home.path().join("images/layers")).len();
    let prune = |kept: &[&str]| {
        let kept = kept.iter().map(ToString::to_string).collect();
        agent.prune(Duration::ZERO, &kept).unwrap();
    };
    prune(&[]);
    assert_eq!(
        (
            left(),
            layers::names(&home.path().join("images/known")).len()
        ),
        (2, 0)
    );
    agent.release(TASK);
    provide("shop/app:2", TASK).unwrap();
    agent.release(TASK);
    prune(&["shop/app:2"]);
    assert_eq!(left(), 1);
    // A cached image does not need its source directory.
    fs::remove_dir_all(images.path()).unwrap();
    provide("shop/app:2", TASK).unwrap();
    agent.release(TASK);
    prune(&[]);
    assert_eq!((left(), agent.root(TASK)), (0, None));
}

#[test]
fn a_reused_root_has_no_files_of_the_previous_task() {
    if !is_root() {
        return;
    }
    let (agent, _directories) = with_image();
    let provide = |task, first| {
        let root = agent.provide(&Image::named("a:1"), task, first, &Cancel::default());
        let number = fs::metadata(agent.root_directory(task)).unwrap().ino();
        (root.unwrap(), number)
    };
    let (root, number) = provide(TASK, Some(70_000));
    if root.stacked == 0 {
        // Without overlayfs each task gets a copy, which is never reused.
        return shoal_testkit::skip("needs overlayfs");
    }
    for name in ["changes", "work"] {
        let directory = agent.root_directory(TASK).join(name);
        fs::create_dir_all(directory.join("deep/secret")).unwrap();
        std::os::unix::fs::chown(directory, Some(70_033), None).unwrap();
    }
    let directory = fs::File::open(agent.root_directory(TASK)).unwrap();
    agent.release(TASK);
    directory.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert_ne!(
        provide(ContainerId(8), None).1,
        number,
        "its root is another"
    );
    let next = ContainerId(9);
    assert_eq!(provide(next, Some(70_000)), (root.clone(), number));
    for name in ["changes", "work"] {
        let directory = agent.root_directory(next).join(name);
        assert!(layers::names(&directory).is_empty());
        assert_eq!(fs::metadata(directory).unwrap().uid(), 70_000);
    }
    agent.sweep(&BTreeSet::new());
    assert_eq!(agent.root(next), Some(root), "it has just been made");
}

/// An image store with the image `a:1`, and the temporary directories of both.
fn with_image() -> (Images, [tempfile::TempDir; 2]) {
    let (home, images) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let image = saved("a:1", &[layer(&[("a", FILE, "1")])], &Value::Null);
    fs::write(images.path().join("a.tar"), image).unwrap();
    (agent(home.path(), images.path()), [home, images])
}

#[test]
fn a_root_released_during_a_restart_is_kept_whole_or_not_at_all() {
    if !is_root() {
        return;
    }
    let (agent, _directories) = with_image();
    let provide = || agent.provide(&Image::named("a:1"), TASK, None, &Cancel::default());
    if provide().unwrap().stacked == 0 {
        // Without overlayfs each task gets a copy, which is never reused.
        return shoal_testkit::skip("needs overlayfs");
    }
    let mut seen = 0;
    let whole = layers::names(&agent.root_directory(TASK));
    let together = std::sync::Barrier::new(2);
    for round in 0..300 {
        provide().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                together.wait();
                (0..round * 20).for_each(|_| std::hint::spin_loop());
                agent.release(TASK);
            });
            together.wait();
            // This fails if the other thread releases the new directory.
            drop(provide());
        });
        for kept in agent.spare.stale(Instant::now() + limits::SPARE_ROOT_TTL) {
            assert_eq!(layers::names(&kept), whole, "in round {round}");
            remove_tree(&kept).unwrap();
            seen += 1;
        }
    }
    assert!(seen > 0, "none was ever kept");
}

#[test]
fn leftovers_of_a_previous_agent_process_are_removed_at_once() {
    let (earlier, [home, images]) = with_image();
    earlier.layers.make().unwrap();
    let begin = |agent: &Images| {
        let path = agent.layers.temporary_path();
        fs::create_dir_all(path.join("half")).unwrap();
        path
    };
    let old = begin(&earlier);
    let later = agent(home.path(), images.path());
    let own = begin(&later);
    later.prune(Duration::MAX, &BTreeSet::new()).unwrap();
    assert!(!old.exists() && own.exists());
}

/// A mock registry that requires a token, and redirects blobs to a second server that drops
/// connections.
struct Registry {
    /// The image index.
    index: Vec<u8>,
    blobs: BTreeMap<String, Vec<u8>>,
    here: String,
    elsewhere: String,
    /// The server, the path and the `Authorization` header of each request.
    heard: Mutex<Vec<String>>,
}

/// Reads a request, and returns its path, its `Authorization` header and the start of its range.
fn asked(stream: TcpStream) -> io::Result<(String, String, usize)> {
    let mut lines = BufReader::new(stream).lines();
    let first = lines.next().transpose()?.unwrap_or_default();
    let path = first.split(' ').nth(1).unwrap_or_default().to_owned();
    let (mut login, mut from) = (String::new(), 0);
    for line in lines {
        let line = line?;
        let Some((name, value)) = line.split_once(": ") else {
            break;
        };
        match name.to_lowercase().as_str() {
            "authorization" => value.clone_into(&mut login),
            "range" => {
                let digits = value.trim_matches(|letter: char| !letter.is_ascii_digit());
                from = digits.parse().unwrap();
            }
            _ => {}
        }
    }
    Ok((path, login, from))
}

impl Registry {
    fn answer(&self, mut stream: TcpStream, is_here: bool) -> io::Result<()> {
        let (path, login, from) = asked(stream.try_clone()?)?;
        let last = path.rsplit('/').next().unwrap_or_default();
        let place = if is_here { "here" } else { "elsewhere" };
        let line = format!("{place} {path} {login}");
        let mut heard = self.heard.lock().unwrap();
        let is_first = !heard.contains(&line);
        heard.push(line);
        drop(heard);
        let (none, token) = (Vec::new(), br#"{ "token": "t0k3n" }"#.to_vec());
        let scope = "/token?service=images&scope=repository%3Ashop%2Fapp%3Apull";
        let (status, header, body) = match (is_here, login.as_str()) {
            (false, _) if from > 0 => ("206 Partial Content", String::new(), &self.blobs[last]),
            (false, _) => ("200 OK", String::new(), &self.blobs[last]),
            (true, "Basic YTpi") if path == scope => ("200 OK", String::new(), &token),
            (true, "Bearer t0k3n") if last == "1" => ("200 OK", String::new(), &self.index),
            (true, "Bearer t0k3n") if path.contains("/manifests/") => {
                ("200 OK", String::new(), &self.blobs[last])
            }
            (true, "Bearer t0k3n") => {
                let to = format!("location: http://{}/{last}\r\n", self.elsewhere);
                ("307 Temporary Redirect", to, &none)
            }
            (true, _) => {
                let wanted = format!(
                    "www-authenticate: Bearer realm=\"http://{}/token\",service=\"images\",\
                     scope=\"repository:shop/app:pull\"\r\n",
                    self.here
                );
                ("401 Unauthorized", wanted, &none)
            }
        };
        let is_layer = body.starts_with(&[0x1f, 0x8b]);
        let rest = body.get(from..).unwrap_or_default();
        let length = rest.len();
        write!(
            stream,
            "HTTP/1.1 {status}\r\n{header}content-length: {length}\r\n\r\n"
        )?;
        let sent = if is_first && is_layer {
            length / 2
        } else {
            length
        };
        stream.write_all(&rest[..sent])
    }
}

#[test]
fn a_pull_authenticates_and_resumes_after_a_broken_connection() {
    if !is_root() {
        return;
    }
    let listeners = ["127.0.0.1:0", "127.0.0.2:0"].map(|at| TcpListener::bind(at).unwrap());
    let [here, elsewhere] = [0, 1].map(|n: usize| listeners[n].local_addr().unwrap().to_string());
    let (index, blobs) = parts(&[layer(&[("a", FILE, "1")])], &Value::Null);
    let registry = Arc::new(Registry {
        index: index.to_string().into_bytes(),
        blobs,
        here: here.clone(),
        elsewhere,
        heard: Mutex::default(),
    });
    for (listener, is_here) in listeners.into_iter().zip([true, false]) {
        let registry = Arc::clone(&registry);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                // The client reports a failed response.
                let _broken = registry.answer(stream.unwrap(), is_here);
            }
        });
    }
    let home = tempfile::tempdir().unwrap();
    let agent = Arc::new(agent(home.path(), home.path()));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let provide = |login: Option<Value>| {
        let image = Image {
            login: login.map(|login| Bytes::from(login.to_string())),
            ..Image::named(&format!("{here}/shop/app:1"))
        };
        let agent = Arc::clone(&agent);
        let work = move || agent.provide(&image, TASK, None, &Cancel::default());
        runtime.block_on(runtime.spawn_blocking(work)).unwrap()
    };
    let why = provide(None).unwrap_err();
    assert!(why.contains("requires credentials"), "{why}");
    let login = json!({ "auths": { (here.as_str()): { "auth": "YTpi" } } });
    let root = provide(Some(login.clone())).unwrap();
    let file = agent.layers.path(&root.layers[0]).join("a");
    assert_eq!(fs::read_to_string(file).unwrap(), "1");
    let heard = registry.heard.lock().unwrap();
    let elsewhere = heard.iter().filter(|line| line.starts_with("elsewhere"));
    // The configuration, and the layer twice.
    assert_eq!(elsewhere.clone().count(), 3, "{heard:?}");
    // The second server never receives the registry's credentials.
    assert!(
        elsewhere.clone().all(|line| line.ends_with(' ')),
        "{heard:?}"
    );
    let asked = heard.len();
    drop(heard);
    let cached = Image {
        login: Some(Bytes::from(login.to_string())),
        ..Image::named(&format!("{here}/shop/app:1"))
    };
    agent.fetch(&cached, None, &Cancel::default()).unwrap();
    assert_eq!(registry.heard.lock().unwrap().len(), asked);
    for other in [None, Some(json!({}))] {
        assert!(provide(other).unwrap_err().contains("requires credentials"));
    }
}
