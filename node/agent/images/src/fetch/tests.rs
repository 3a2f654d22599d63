//! Tests the fetcher with real files, archives and servers, including malicious ones.

use std::io::Write as _;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{EntryType, Header};
use tokio::task::JoinHandle;
use zip::write::SimpleFileOptions;

use super::*;

/// Fetches as the agent's user, without a cache.
const PLAIN: FetchOptions<'_> = FetchOptions {
    fallback: None,
    reader: None,
    owner: None,
    cache: None,
    kept: &[],
    quota: None,
    version: Some("1"),
};

fn uri(value: &str) -> Uri {
    Uri {
        value: Arc::from(value),
        file: Arc::from(value.rsplit('/').next().unwrap()),
        executable: false,
        extract: true,
    }
}

/// Builds a tar archive. Each entry is a type, a name, and the content or link target.
fn tar_of(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (kind, name, content) in entries {
        let mut header = Header::new_gnu();
        header.set_entry_type(*kind);
        header.set_mode(0o4755);
        // Write the name directly, because the `tar` crate rejects malicious names.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        let is_file = *kind == EntryType::Regular;
        if !is_file && !content.is_empty() {
            header.as_old_mut().linkname[..content.len()].copy_from_slice(content.as_bytes());
        }
        let content = if is_file { content.as_bytes() } else { b"" };
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, content).unwrap();
    }
    archive.into_inner().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(bytes).unwrap();
    packed.finish().unwrap()
}

/// Fetches a local file with this name and content.
fn fetched(name: &str, bytes: &[u8]) -> (tempfile::TempDir, Result<(), String>) {
    let (from, sandbox) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let path = from.path().join(name);
    fs::write(&path, bytes).unwrap();
    let uri = uri(path.to_str().unwrap());
    let result = fetch(&[uri], sandbox.path(), PLAIN, Cancel::default());
    (sandbox, result)
}

fn read(sandbox: &tempfile::TempDir, name: &str) -> String {
    fs::read_to_string(sandbox.path().join(name)).unwrap()
}

#[test]
fn archives_are_unpacked_beside_themselves() {
    let tar = tar_of(&[
        (EntryType::Directory, "./", ""),
        (EntryType::Directory, "a", ""),
        (EntryType::Regular, "a/b", "text"),
        (EntryType::Symlink, "link", "/etc"),
        (EntryType::Link, "hard", "a/b"),
    ]);
    for (name, bytes) in [
        ("x.tar", tar.clone()),
        ("x.tar.gz", gzip(&tar)),
        ("x.tgz", gzip(&tar)),
    ] {
        let (sandbox, result) = fetched(name, &bytes);
        assert_eq!(result, Ok(()), "{name}");
        assert_eq!(read(&sandbox, "a/b"), "text");
        assert_eq!(read(&sandbox, "hard"), "text");
        let mode = fs::metadata(sandbox.path().join("a/b")).unwrap();
        assert_eq!(mode.permissions().mode() & 0o7777, 0o755, "no set-user-id");
        assert!(sandbox.path().join(name).is_file());
    }
    let (sandbox, result) = fetched("plain.txt.gz", &gzip(b"text"));
    assert_eq!((result, &*read(&sandbox, "plain.txt")), (Ok(()), "text"));

    let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().unix_permissions(0o700);
    zip.add_directory("a", options).unwrap();
    zip.start_file("a/b", options).unwrap();
    zip.write_all(b"text").unwrap();
    zip.add_symlink("link", "a/b", options).unwrap();
    let (sandbox, result) = fetched("x.zip", &zip.finish().unwrap().into_inner());
    assert_eq!((result, &*read(&sandbox, "link")), (Ok(()), "text"));
}

fn zip_of(options: SimpleFileOptions) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
    zip.start_file("a/b", options).unwrap();
    zip.write_all(b"text").unwrap();
    zip.finish().unwrap().into_inner()
}

#[test]
fn the_name_decides_whether_to_extract_and_the_content_how() {
    let tar = tar_of(&[
        (EntryType::Regular, "BZh", ""),
        (EntryType::Regular, "a/b", "text"),
    ]);
    let options = SimpleFileOptions::default();
    let mut bzip2 = Vec::new();
    let mut encoder = bzip2::read::BzEncoder::new(&tar[..], bzip2::Compression::fast());
    encoder.read_to_end(&mut bzip2).unwrap();
    let contents = [
        tar.clone(),
        gzip(&gzip(&tar)),
        [bzip2, vec![0; 100]].concat(),
        zstd::encode_all(&tar[..], 1).unwrap(),
        gzip(&zip_of(options)),
        [b"#!/bin/sh\n".to_vec(), zip_of(options)].concat(),
        zip_of(options.compression_method(zip::CompressionMethod::BZIP2)),
    ];
    for (number, content) in contents.iter().enumerate() {
        for name in ["x.tar.gz", "x.zip"] {
            let (sandbox, result) = fetched(name, content);
            assert_eq!(result, Ok(()), "{number} {name}");
            assert_eq!(read(&sandbox, "a/b"), "text");
        }
        for name in ["x.jar", "x.whl", "x"] {
            let (sandbox, result) = fetched(name, content);
            assert_eq!(result, Ok(()));
            assert_eq!(fs::read_dir(sandbox.path()).unwrap().count(), 1);
        }
    }
    for content in [b"<html>".to_vec(), gzip(b"<html>")] {
        let why = fetched("x.tgz", &content).1.unwrap_err();
        assert!(why.contains("not a tar or zip archive"), "{why}");
    }
    let nested = (0..=limits::COMPRESSION_LAYERS).fold(tar, |inner, _| gzip(&inner));
    assert!(fetched("x.tgz", &nested).1.unwrap_err().contains("layers"));
}

#[test]
fn xz_is_decompressed_by_its_program() {
    let plain = tempfile::NamedTempFile::new().unwrap();
    fs::write(&plain, tar_of(&[(EntryType::Regular, "a/b", "text")])).unwrap();
    let mut pack = std::process::Command::new("xz");
    let Ok(packed) = pack.stdin(File::open(&plain).unwrap()).output() else {
        return shoal_testkit::skip("needs xz");
    };
    let (sandbox, result) = fetched("x.tgz", &packed.stdout);
    assert_eq!((result, &*read(&sandbox, "a/b")), (Ok(()), "text"));
    let (_, result) = fetched("x.txz", &packed.stdout[..packed.stdout.len() - 4]);
    let why = result.unwrap_err();
    assert!(why.contains("cannot extract it: xz: "), "{why}");
}

#[test]
fn entries_keep_their_modification_times() {
    let mut tar = tar::Builder::new(Vec::new());
    for (kind, name, time) in [
        (EntryType::Directory, "./", 1),
        (EntryType::Directory, "a", 1000),
        (EntryType::Regular, "a/b", 2000),
        (EntryType::Symlink, "a/link", 3000),
        (EntryType::Regular, "a/pax", 1),
    ] {
        if name == "a/pax" {
            tar.append_pax_extensions([("mtime", &b"4000.25"[..])])
                .unwrap();
        }
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(0o755);
        header.set_size(0);
        header.set_mtime(time);
        header.set_link_name("b").unwrap();
        tar.append_data(&mut header, name, io::empty()).unwrap();
    }
    let time = |sandbox: &tempfile::TempDir, name| {
        let found = fs::symlink_metadata(sandbox.path().join(name)).unwrap();
        (found.mtime(), found.mtime_nsec())
    };
    let (sandbox, result) = fetched("x.tar", &tar.into_inner().unwrap());
    assert_eq!(result, Ok(()));
    let times = ["a", "a/b", "a/link", "a/pax"].map(|name| time(&sandbox, name));
    assert_eq!(
        times,
        [(1000, 0), (2000, 0), (3000, 0), (4000, 250_000_000)]
    );
    assert_ne!(time(&sandbox, "."), (1, 0));

    let written = zip::DateTime::from_date_and_time(2001, 2, 3, 4, 5, 6).unwrap();
    let zip = zip_of(SimpleFileOptions::default().last_modified_time(written));
    let (sandbox, _) = fetched("x.zip", &zip);
    let written = jiff::civil::datetime(2001, 2, 3, 4, 5, 6, 0);
    let expected = times::local_zone().to_timestamp(written).unwrap();
    assert_eq!(time(&sandbox, "a/b"), (expected.as_second(), 0));
}

/// A long name would be read into memory in full.
#[test]
fn an_oversized_entry_name_is_rejected() {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::GNULongName);
    header.set_size(1 << 32);
    header.set_cksum();
    let name = vec![b'a'; 4 * 1024 * 1024];
    let archive = [&header.as_bytes()[..], &name].concat();
    let why = fetched("x.tgz", &gzip(&archive)).1.unwrap_err();
    assert!(why.contains("too long"), "{why}");
}

#[test]
fn no_archive_leaves_the_sandbox() {
    let outside = tempfile::tempdir().unwrap();
    let there = outside.path().to_str().unwrap();
    let file = format!("{there}/evil");
    for entries in [
        vec![(EntryType::Regular, "../evil", "x")],
        vec![(EntryType::Regular, "a/../../evil", "x")],
        vec![(EntryType::Regular, &*file, "x")],
        vec![
            (EntryType::Symlink, "a", there),
            (EntryType::Regular, "a/evil", "x"),
        ],
        vec![
            (EntryType::Symlink, "a", there),
            (EntryType::Directory, "a/evil", ""),
        ],
        vec![(EntryType::Link, "a", "../../etc/passwd")],
        vec![
            (EntryType::Symlink, "a", "/etc"),
            (EntryType::Link, "b", "a/passwd"),
        ],
        vec![(EntryType::Block, "a", "")],
    ] {
        let (sandbox, result) = fetched("x.tar", &tar_of(&entries));
        let why = result.expect_err("it is refused");
        assert!(
            why.contains("x.tar': cannot extract it: "),
            "{entries:?}: {why}"
        );
        assert!(!sandbox.path().parent().unwrap().join("evil").exists());
        assert_eq!(fs::read_dir(there).unwrap().count(), 0, "{entries:?}");
    }
    // An entry replaces a symbolic link, and does not write through it.
    let target = outside.path().join("kept");
    fs::write(&target, "kept").unwrap();
    let entries = [
        (EntryType::Symlink, "a", target.to_str().unwrap()),
        (EntryType::Regular, "a", "new"),
    ];
    let (sandbox, result) = fetched("x.tar", &tar_of(&entries));
    assert_eq!((result, &*read(&sandbox, "a")), (Ok(()), "new"));
    assert_eq!(fs::read_to_string(target).unwrap(), "kept");

    // The agent creates and mounts directories under `.private`.
    let entries = [(EntryType::Symlink, "./.private/agent", "/")];
    let (_sandbox, result) = fetched("x.tar", &tar_of(&entries));
    assert!(result.unwrap_err().contains("is reserved for the agent"));

    let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
    zip.start_file("../evil", SimpleFileOptions::default())
        .unwrap();
    let (_sandbox, result) = fetched("x.zip", &zip.finish().unwrap().into_inner());
    assert!(result.unwrap_err().contains("points outside the sandbox"));
}

#[test]
fn extraction_stops_at_its_limits_and_on_cancellation() {
    let sandbox = tempfile::tempdir().unwrap();
    let tree = SandboxWriter::new(sandbox.path(), None).unwrap();
    let bomb = sandbox.path().join("bomb.gz");
    fs::write(&bomb, gzip(&vec![0; 10_000_000])).unwrap();
    let budget = |bytes, files| Budget {
        bytes,
        files,
        until: Instant::now() + Duration::from_secs(60),
        ..Budget::new(sandbox.path(), None, Cancel::default())
    };
    let unpack = |path: &Path, budget: &mut Budget| {
        let name = Path::new(path.file_name().unwrap());
        archive::extract(path, name, &tree, budget).map_err(|error| error.to_string())
    };
    let why = unpack(&bomb, &mut budget(1_000_000, 9)).unwrap_err();
    assert!(why.starts_with("it is larger than"), "{why}");
    assert!(fs::metadata(sandbox.path().join("bomb")).unwrap().len() <= 1_000_000);

    let many = sandbox.path().join("many.tar");
    let entries = ["a", "b", "c"].map(|name| (EntryType::Directory, name, ""));
    fs::write(&many, tar_of(&entries)).unwrap();
    let why = unpack(&many, &mut budget(1_000_000, 2)).unwrap_err();
    assert!(why.starts_with("it has more than"), "{why}");

    let mut late = budget(u64::MAX, 9);
    late.until = Instant::now();
    assert!(unpack(&bomb, &mut late).unwrap_err().contains("timed out"));
    let unwanted = budget(u64::MAX, 9);
    unwanted.cancel.cancel();
    let mut unwanted = unwanted;
    assert!(
        unpack(&bomb, &mut unwanted)
            .unwrap_err()
            .contains("cancelled")
    );
}

/// Sends one of these responses on each connection, regardless of the request.
fn serve(answers: Vec<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let to = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for answer in answers {
            let (mut stream, _) = listener.accept().unwrap();
            let mut asked = [0; 1024];
            let _length = stream.read(&mut asked).unwrap();
            stream.write_all(answer.as_bytes()).unwrap();
        }
    });
    to
}

#[tokio::test(flavor = "multi_thread")]
async fn http_is_followed_and_its_errors_are_named() {
    let ok = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ntext".to_owned();
    let found = |location: &str| format!("HTTP/1.1 302 Found\r\nlocation: {location}\r\n\r\n");
    let cut = "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\ntext".to_owned();
    let none = "HTTP/1.1 404 No\r\ncontent-length: 0\r\n\r\n".to_owned();
    let busy = none.replace("404", "503");
    for (answers, expected) in [
        (vec![ok.clone()], Ok(())),
        (vec![found("../there"), ok.clone()], Ok(())),
        (vec![none], Err("the server responded with 404 Not Found")),
        (vec![found("ftp://127.0.0.1/")], Err("only HTTP and HTTPS")),
        // An interrupted download is retried, and its partial content is discarded.
        (vec![cut.clone(), busy, ok], Ok(())),
        (vec![cut], Err("failed to fetch")),
    ] {
        let sandbox = tempfile::tempdir().unwrap();
        let path = sandbox.path().to_owned();
        let uri = uri(&format!("http://{}/f", serve(answers)));
        let value = Arc::clone(&uri.value);
        let blocking =
            tokio::task::spawn_blocking(move || fetch(&[uri], &path, PLAIN, Cancel::default()));
        match (blocking.await.unwrap(), expected) {
            (Ok(()), Ok(())) => assert_eq!(read(&sandbox, "f"), "text"),
            (Err(why), Err(part)) => {
                assert!(why.contains(part) && why.contains(&*value), "{why}");
            }
            (result, _) => panic!("{value}: {result:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn https_never_falls_back_to_plain_http() {
    let plain = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ntext".to_owned();
    let uri = uri(&format!("https://{}/f", serve(vec![plain; 3])));
    let blocking = tokio::task::spawn_blocking(move || {
        let sandbox = tempfile::tempdir().unwrap();
        fetch(&[uri], sandbox.path(), PLAIN, Cancel::default())
    });
    let why = blocking.await.unwrap().unwrap_err();
    assert!(why.contains("does not use TLS"), "{why}");
}

/// A task cannot fetch a file that its user cannot read.
#[test]
fn files_are_read_as_the_tasks_user() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("needs root to switch users");
    }
    let owner = Identity {
        uid: 65_534,
        gid: 65_534,
        groups: Vec::new(),
    };
    let sandbox = tempfile::tempdir().unwrap();
    let fetch = |path: &str| {
        fetch(
            &[uri(path)],
            sandbox.path(),
            FetchOptions {
                owner: Some(&owner),
                ..PLAIN
            },
            Cancel::default(),
        )
    };
    assert_eq!(fetch("/etc/passwd"), Ok(()));
    let why = fetch("file:///etc/shadow").unwrap_err();
    assert!(why.contains("Permission denied"), "{why}");
}

/// Sends these heads and bodies in order. Returns the address, and a channel with the requests.
fn versions(
    answers: Vec<(&'static str, &'static str)>,
) -> (String, std::sync::mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let to = listener.local_addr().unwrap().to_string();
    let (tell, asked) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for (head, body) in answers {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = [0; 1024];
            let length = stream.read(&mut request).unwrap();
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            let text = format!(
                "HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(text.as_bytes()).unwrap();
            tell.send(request).unwrap();
        }
    });
    (to, asked)
}

/// Fetches a URI with caching enabled, and returns the content that the task gets.
async fn kept(cache: &Arc<Cache>, value: String, owner: Option<u32>) -> Result<String, String> {
    let cache = Arc::clone(cache);
    let fetched = tokio::task::spawn_blocking(move || {
        let sandbox = tempfile::tempdir().unwrap();
        let mut uri = uri(&value);
        uri.file = Arc::from("f");
        let owner = owner.map(|uid| Identity {
            uid,
            gid: uid,
            groups: Vec::new(),
        });
        let options = FetchOptions {
            owner: owner.as_ref(),
            reader: None,
            cache: Some(&cache),
            quota: None,
            version: Some("1"),
            fallback: None,
            kept: &[Arc::clone(&uri.value)],
        };
        fetch(&[uri], sandbox.path(), options, Cancel::default())?;
        Ok(fs::read_to_string(sandbox.path().join("f")).unwrap())
    });
    fetched.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kept_file_is_used_as_long_as_its_server_has_no_newer_one() {
    let directory = tempfile::tempdir().unwrap();
    let cache = Arc::new(Cache::new(directory.path().join("kept"), 1000));
    let (to, asked) = versions(vec![
        ("200 OK\r\netag: \"1\"", "one"),
        ("304 Not Modified", ""),
        ("200 OK\r\netag: \"2\"", "two"),
        // The cached file is corrupted by then, so it is downloaded again.
        ("304 Not Modified", ""),
        ("200 OK\r\netag: \"2\"", "two"),
        ("200 OK", "no version"),
        ("200 OK", "no version"),
    ]);
    let value = format!("http://{to}/f");
    for (expected, condition) in [
        ("one", None),
        ("one", Some("\"1\"")),
        ("two", Some("\"1\"")),
    ] {
        assert_eq!(
            kept(&cache, value.clone(), None).await.as_deref(),
            Ok(expected)
        );
        let request = asked.recv().unwrap().to_lowercase();
        let sent = request
            .lines()
            .find_map(|line| line.strip_prefix("if-none-match: "));
        assert_eq!(sent, condition);
    }
    for entry in fs::read_dir(directory.path().join("kept"))
        .unwrap()
        .flatten()
    {
        if entry.path().extension().is_none() {
            fs::write(entry.path(), "bad").unwrap();
        }
    }
    assert_eq!(
        kept(&cache, value.clone(), None).await.as_deref(),
        Ok("two")
    );
    for _ in 0..2 {
        let other = format!("http://{to}/other");
        assert_eq!(kept(&cache, other, None).await.as_deref(), Ok("no version"));
    }
    assert_eq!(asked.iter().count(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_a_digest_is_verified_and_downloaded_once() {
    const HELLO: &str = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
    let directory = tempfile::tempdir().unwrap();
    let cache = Arc::new(Cache::new(directory.path().join("kept"), 1000));
    let (to, asked) = versions(vec![("200 OK", "other"), ("200 OK", "hello")]);
    let value = format!("http://{to}/f#sha256={HELLO}");
    let why = kept(&cache, value.clone(), None).await.unwrap_err();
    assert!(why.contains("its SHA-256 is d9298a10"), "{why}");
    for _ in 0..3 {
        assert_eq!(
            kept(&cache, value.clone(), None).await.as_deref(),
            Ok("hello")
        );
    }
    assert_eq!(asked.iter().count(), 2);
    let why = kept(&cache, format!("http://{to}/f#sha256=12"), None)
        .await
        .unwrap_err();
    assert!(why.contains("64 hexadecimal digits"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_newest_files_are_kept_and_each_user_has_its_own() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("needs root to switch users");
    }
    let directory = tempfile::tempdir().unwrap();
    let cache = Arc::new(Cache::new(directory.path().join("kept"), 10));
    let answer = ("200 OK\r\netag: \"1\"", "1234");
    let (to, asked) = versions(vec![
        answer,
        answer,
        answer,
        ("200 OK\r\netag: \"1\"", "longer than it may be"),
    ]);
    for (path, owner) in [("a", None), ("a", Some(65_534)), ("b", None), ("c", None)] {
        kept(&cache, format!("http://{to}/{path}"), owner)
            .await
            .unwrap();
        assert!(
            !asked
                .recv()
                .unwrap()
                .to_lowercase()
                .contains("if-none-match")
        );
    }
    let files = fs::read_dir(directory.path().join("kept"))
        .unwrap()
        .flatten();
    let sizes: Vec<u64> = files
        .filter(|entry| entry.path().extension().is_none())
        .map(|entry| entry.metadata().unwrap().len())
        .collect();
    assert_eq!(sizes, [4, 4]);
}

/// Mesos' HttpCachedConcurrent.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_tasks_download_a_file_once() {
    let directory = tempfile::tempdir().unwrap();
    let cache = Arc::new(Cache::new(directory.path().join("kept"), 1000));
    let same = ("304 Not Modified", "");
    let first = ("200 OK\r\netag: \"1\"", "text");
    let (to, asked) = versions(vec![first, same, same, same, same]);
    let tasks: Vec<_> = (0..5)
        .map(|_| {
            let (cache, value) = (Arc::clone(&cache), format!("http://{to}/f"));
            tokio::spawn(async move { kept(&cache, value, None).await })
        })
        .collect();
    for task in tasks {
        assert_eq!(task.await.unwrap().as_deref(), Ok("text"));
    }
    let asked = asked.iter().map(|request| request.to_lowercase());
    let again = asked.filter(|request| request.contains("if-none-match: \"1\""));
    assert_eq!(again.count(), 4);
}

/// Mesos' LocalCachedExtract and CachedCustomOutputFileWithSubdirectory.
#[tokio::test(flavor = "multi_thread")]
async fn a_kept_archive_is_unpacked_for_each_task() {
    let directory = tempfile::tempdir().unwrap();
    let cache = Arc::new(Cache::new(directory.path().join("kept"), 100_000));
    let tar = String::from_utf8(tar_of(&[(EntryType::Regular, "a", "text")])).unwrap();
    let length = tar.len();
    let whole = format!("HTTP/1.1 200 OK\r\netag: \"1\"\r\ncontent-length: {length}\r\n\r\n{tar}");
    let same = "HTTP/1.1 304 Not Modified\r\ncontent-length: 0\r\n\r\n".to_owned();
    let value = format!("http://{}/x.tar", serve(vec![whole, same]));
    for _ in 0..2 {
        let (cache, mut uri) = (Arc::clone(&cache), uri(&value));
        uri.file = Arc::from("below/x.tar");
        let fetched = tokio::task::spawn_blocking(move || {
            let sandbox = tempfile::tempdir().unwrap();
            let options = FetchOptions {
                cache: Some(&cache),
                kept: &[Arc::clone(&uri.value)],
                ..PLAIN
            };
            let result = fetch(&[uri], sandbox.path(), options, Cancel::default());
            (sandbox, result)
        });
        let (sandbox, result) = fetched.await.unwrap();
        assert_eq!((result, &*read(&sandbox, "a")), (Ok(()), "text"));
        assert!(sandbox.path().join("below/x.tar").is_file());
    }
}

#[test]
fn credentials_in_a_url_are_redacted() {
    assert_eq!(redact("http://u:p@w@h:1/a@b"), "http://***@h:1/a@b");
    for plain in ["http://h/a@b", "/a@b", "http://h?a@b"] {
        assert_eq!(redact(plain), plain);
    }
}

#[test]
fn parent_directories_count_towards_the_quota() {
    let names = ["1", "2", "3"].map(|first| format!("{first}{}", "/a".repeat(40)));
    let entries = names
        .each_ref()
        .map(|name| (EntryType::Regular, name.as_str(), ""));
    let (from, sandbox) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let path = from.path().join("deep.tar");
    fs::write(&path, tar_of(&entries)).unwrap();
    let (uris, quota) = ([uri(path.to_str().unwrap())], Some(200_000));
    let why = fetch(
        &uris,
        sandbox.path(),
        FetchOptions { quota, ..PLAIN },
        Cancel::default(),
    );
    assert!(why.unwrap_err().contains("exceeds the task's quota"));
}

/// Starts a fetch through a cache, and returns the flag that cancels it.
fn start(cache: &Arc<Cache>, value: &str) -> (Cancel, JoinHandle<Result<(), String>>) {
    let (cache, uri, cancel) = (Arc::clone(cache), uri(value), Cancel::default());
    let flag = cancel.clone();
    let work = tokio::task::spawn_blocking(move || {
        let (sandbox, kept) = (tempfile::tempdir().unwrap(), [Arc::clone(&uri.value)]);
        let options = FetchOptions {
            cache: Some(&cache),
            kept: &kept,
            ..PLAIN
        };
        fetch(&[uri], sandbox.path(), options, flag)
    });
    (cancel, work)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_interrupts_a_download_and_another_task_takes_it_over() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let directory = tempfile::tempdir().unwrap();
    let cache = Arc::new(Cache::new(directory.path().to_owned(), 1024));
    let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/file", server.local_addr().unwrap());
    let (kill, killed) = start(&cache, &url);
    let _silent = server.accept().await.unwrap();
    let (_, waiting) = start(&cache, &url);
    kill.cancel();
    let error = tokio::time::timeout(shoal_http::limits::OUTGOING_STALL / 2, killed).await;
    let error = error.unwrap().unwrap().unwrap_err();
    assert!(error.contains("cancelled"), "{error}");
    let (mut second, _) = server.accept().await.unwrap();
    assert!(second.read(&mut [0; 1024]).await.unwrap() > 0);
    let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\nx";
    second.write_all(answer).await.unwrap();
    assert_eq!(waiting.await.unwrap(), Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_interrupts_a_local_source_that_blocks() {
    let directory = tempfile::tempdir().unwrap();
    let cache = Arc::new(Cache::new(directory.path().to_owned(), 0));
    let fifo = directory.path().join("fifo");
    rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, rustix::fs::Mode::RWXU).unwrap();
    let (kill, killed) = start(&cache, fifo.to_str().unwrap());
    // Returns once the fetcher has opened the other end.
    let _silent = File::options().write(true).open(&fifo).unwrap();
    kill.cancel();
    let error = killed.await.unwrap().unwrap_err();
    assert!(error.contains("cancelled"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_staged_file_serves_only_the_launches_of_its_version() {
    let directory = tempfile::tempdir().unwrap();
    let cache = Arc::new(Cache::new(directory.path().join("kept"), 1000));
    let (to, _asked) = versions(
        ["other", "staged", "later"]
            .map(|body| ("200 OK", body))
            .to_vec(),
    );
    let url = format!("http://{to}/f");
    for version in ["2", "1", "1"] {
        let (cache, url) = (Arc::clone(&cache), url.clone());
        let staged = tokio::task::spawn_blocking(move || stage(&cache, version, &url, 2));
        assert_eq!(staged.await.unwrap(), Ok(()));
    }
    for expected in ["staged", "staged", "later"] {
        assert_eq!(
            kept(&cache, url.clone(), None).await.as_deref(),
            Ok(expected)
        );
    }
    assert!(
        stage(&cache, "1", directory.path().to_str().unwrap(), 1)
            .unwrap_err()
            .contains("not an HTTP URL")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_download_resumes_only_with_the_same_strong_validator() {
    let start = |tag| format!("HTTP/1.1 200 OK\r\netag: {tag}\r\ncontent-length: 4\r\n\r\nab");
    let rest = |tag, from| {
        format!("HTTP/1.1 206 Part\r\netag: {tag}\r\ncontent-range: bytes {from}-3/4\r\n\r\ncd")
    };
    let whole = || "HTTP/1.1 200 OK\r\n\r\nnew".to_owned();
    for (answers, expected) in [
        (vec![start("1"), rest("1", 2)], Some("abcd")),
        (vec![start("1"), whole()], Some("new")),
        (vec![start("1"), rest("2", 2), whole()], Some("new")),
        (vec![start("1"), rest("1", 1), whole()], Some("new")),
        (vec![start("W/1"), rest("W/1", 2)], None),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let cache = Arc::new(Cache::new(directory.path().to_owned(), 0));
        let fetched = kept(&cache, format!("http://{}/f", serve(answers)), None).await;
        assert_eq!(fetched.ok().as_deref(), expected);
    }
}
