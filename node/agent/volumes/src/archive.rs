//! Unpacks the tar stream of a volume. [`shoal_transfer::archive`] has its format.
//!
//! [`Privileges`] decides whether unpacked files keep their set-id bits and capabilities.

use std::fs::File;
use std::io::{self, Read, Seek as _, Write};
use std::path::Path;

use rustix::fs::FileType;
use shoal_images::PaxHeaders;
use shoal_transfer::Gate;
use shoal_transfer::archive::BLOCK;
pub use shoal_transfer::archive::{is_complete, pack};
use tar::{EntryType, Header};

use crate::tree::{Attribute, Node, VolumeWriter, as_path};

/// What happens to the set-id bits and capabilities of unpacked files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Privileges {
    /// They are kept if this process is root.
    Keep,
    /// They are removed.
    Drop,
}

/// A PAX comment, which readers ignore. It can precede an archive any number of times.
pub fn heartbeat() -> Vec<u8> {
    const COMMENT: &[u8] = b"17 comment=shoal\n";
    let mut header = Header::new_ustar();
    header.set_path("pax_global_header").expect("the name fits");
    header.set_entry_type(EntryType::XGlobalHeader);
    header.set_size(COMMENT.len() as u64);
    header.set_cksum();
    [header.as_bytes(), COMMENT, &[0; BLOCK - COMMENT.len()]].concat()
}

/// Decodes the name of an attribute. As in GNU tar, any other `%` is literal.
fn unescape(mut name: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    loop {
        let (byte, rest) = match name {
            [b'%', b'2', b'5', rest @ ..] => (b'%', rest),
            [b'%', b'3', b'D', rest @ ..] => (b'=', rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return plain,
        };
        plain.push(byte);
        name = rest;
    }
}

/// Fills the empty directory `root` from an archive, and syncs it to disk. A missing `root` is created.
///
/// Every member is created exclusively, in a directory that this call created, so nothing is written
/// through a link. Only root can keep owners; for other users the set-id bits of files are cleared.
///
/// # Errors
/// The archive is incomplete or malformed, or disk IO failed. The caller removes what was written.
pub fn unpack(from: impl Read, root: &Path) -> io::Result<()> {
    let mut tree = VolumeWriter::new(root, root)?;
    match extract(from, &mut tree, Privileges::Keep)? {
        Some(last) if as_path(&last) == Path::new(".") => tree.finish(),
        Some(_) | None => Err(malformed("it is incomplete".to_owned())),
    }
}

/// Like [`unpack`], for an uncompressed archive from any tar program. If it has no member `.`, then `root` takes the
/// owner and mode of `like`.
///
/// # Errors
/// The archive is empty, incomplete or malformed, or disk IO failed. The caller removes what was written.
pub fn import(
    mut from: impl Read,
    root: &Path,
    like: &Path,
    privileges: Privileges,
) -> io::Result<()> {
    let mut tree = VolumeWriter::new(root, like)?;
    let last = extract(&mut from, &mut tree, privileges)?;
    last.ok_or_else(|| malformed("it is empty".to_owned()))?;
    // The end marker is two blocks of zeros, and the first has been read.
    let mut marker = [0; BLOCK];
    if from.read_exact(&mut marker).is_err() || marker != [0; BLOCK] {
        return Err(malformed("it is incomplete".to_owned()));
    }
    tree.finish()
}

/// Adds all members to a tree, and returns the name of the last.
fn extract(
    from: impl Read,
    tree: &mut VolumeWriter,
    privileges: Privileges,
) -> io::Result<Option<Vec<u8>>> {
    let ((from, gate), headers) = (Gate::new(from), PaxHeaders::default());
    let (mut archive, mut last) = (tar::Archive::new(headers.watch(from)), None);
    headers.start();
    for member in archive.entries()? {
        let mut member = member.map_err(|error| match last {
            None => malformed("it is not a tar archive; decompress it if it is compressed".into()),
            Some(_) => malformed(format!(
                "it is incomplete or damaged: {:?}",
                error.to_string()
            )),
        })?;
        let (attributes, kind) = (headers.finish(), member.header().entry_type());
        gate.open();
        if kind != EntryType::XGlobalHeader {
            let mut node = describe(&mut member)?;
            let attributes = attributes.into_iter().map(|(name, value)| Attribute {
                name: unescape(&name),
                value,
            });
            let is_kept = |it: &Attribute| {
                it.is_unprivileged()
                    || (privileges == Privileges::Keep && it.name == b"security.capability")
            };
            node.attributes = attributes.filter(is_kept).collect();
            if privileges == Privileges::Drop && node.kind() != FileType::Directory {
                node.mode &= !0o6000;
            }
            tree.add(&node, |entry| match kind {
                EntryType::GNUSparse => write_sparse(&mut member, entry.create_file()?),
                _ => io::copy(&mut member, &mut entry.create_file()?).map(drop),
            })?;
            last = Some(node.path);
        }
        io::copy(&mut member, &mut io::sink())?;
        gate.shut();
        headers.start();
    }
    Ok(last)
}

fn describe(member: &mut tar::Entry<impl Read>) -> io::Result<Node> {
    let (path, header) = (member.path_bytes().into_owned(), member.header().clone());
    let unsupported = |what: &str| malformed(format!("{:?} {what}", as_path(&path)));
    let kind = match header.entry_type() {
        EntryType::Directory => FileType::Directory,
        EntryType::Symlink => FileType::Symlink,
        EntryType::Fifo => FileType::Fifo,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse | EntryType::Link => {
            FileType::RegularFile
        }
        other => return Err(unsupported(&format!("has the unsupported type {other:?}"))),
    };
    let mut records = member.pax_extensions()?.into_iter().flatten().flatten();
    if records.any(|record| record.key_bytes().starts_with(b"GNU.sparse.")) {
        return Err(unsupported(
            "is a PAX sparse file; create the archive with --format=gnu or without --sparse",
        ));
    }
    let id = |id: u64| u32::try_from(id).map_err(|_| unsupported("has an invalid owner"));
    let target = member.link_name_bytes().unwrap_or_default().into_owned();
    Ok(Node {
        mode: kind.as_raw_mode() | (header.mode()? & 0o7777),
        uid: id(header.uid()?)?,
        gid: id(header.gid()?)?,
        modified_seconds: header.mtime()?.cast_signed(),
        same_as: header.entry_type().is_hard_link().then(|| target.clone()),
        target,
        path,
        ..Node::default()
    })
}

fn malformed(why: String) -> io::Error {
    let why = format!("cannot unpack the archive: {why}");
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Writes a file with a hole for each block of zeros.
fn write_sparse(from: &mut impl Read, mut file: File) -> io::Result<()> {
    const ZEROS: [u8; 16 * 1024] = [0; 16 * 1024];
    let mut block = ZEROS;
    loop {
        match from.read(&mut block)? {
            0 => break,
            length if block[..length] == ZEROS[..length] => file.seek_relative(length as i64)?,
            length => file.write_all(&block[..length])?,
        }
    }
    let length = file.stream_position()?;
    file.set_len(length)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::fs;
    use std::os::unix::ffi::OsStrExt as _;
    use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink};

    use rustix::fs::{CWD, Mode};

    use super::*;

    fn packed(root: &Path) -> Vec<u8> {
        let mut archive = Vec::new();
        pack(root, &mut archive).unwrap();
        archive
    }

    #[test]
    fn a_copy_keeps_contents_attributes_and_links() {
        let home = tempfile::tempdir().unwrap();
        let (from, to) = (home.path().join("from"), home.path().join("to"));
        let long = "d".repeat(150);
        let file = Path::new(&long).join(OsStr::from_bytes(b"not utf-8 \xff\n"));
        fs::create_dir_all(from.join(&long)).unwrap();
        fs::write(from.join(&file), "rows").unwrap();
        fs::hard_link(from.join(&file), from.join("twin")).unwrap();
        let targets = ["/etc", "a//./b/", &format!("../{long}//x/")].map(str::to_owned);
        for (number, target) in targets.iter().enumerate() {
            symlink(target, from.join(number.to_string())).unwrap();
        }
        let sparse = File::create(from.join("sparse")).unwrap();
        sparse.set_len(8 << 20).unwrap();
        sparse.write_all_at(b"middle", 4 << 20).unwrap();
        rustix::fs::mknodat(CWD, from.join("fifo"), FileType::Fifo, Mode::RWXU, 0).unwrap();
        std::os::unix::net::UnixListener::bind(from.join("socket")).unwrap();
        if rustix::process::geteuid().is_root() {
            for name in ["", "twin", "0"] {
                lchown(from.join(name), Some(1234), Some(5678)).unwrap();
            }
        }
        for (name, mode) in [("", 0o750), ("twin", 0o604), (&*long, 0o2775)] {
            fs::set_permissions(from.join(name), fs::Permissions::from_mode(mode)).unwrap();
        }

        unpack(&packed(&from)[..], &to).unwrap();
        let metadata = |root: &Path, name: &str| fs::symlink_metadata(root.join(name)).unwrap();
        for name in ["", "twin", "0", "fifo", "sparse", &long] {
            let [before, after] = [&from, &to].map(|root| metadata(root, name));
            let [before, after] =
                [before, after].map(|it| (it.mode(), it.uid(), it.gid(), it.mtime(), it.nlink()));
            assert_eq!(before, after, "{name}");
        }
        for (number, target) in targets.iter().enumerate() {
            let copied = fs::read_link(to.join(number.to_string())).unwrap();
            assert_eq!(copied.as_os_str(), OsStr::new(target));
        }
        assert_eq!(fs::read(to.join(&file)).unwrap(), b"rows");
        let [before, after] = [&from, &to].map(|root| fs::read(root.join("sparse")).unwrap());
        assert!(before == after);
        assert!(metadata(&to, "sparse").blocks() <= metadata(&from, "sparse").blocks() + 64);
        assert!(!to.join("socket").exists());
    }

    #[test]
    fn attribute_names_are_escaped_as_in_gnu_tar() {
        assert_eq!(unescape(b"a%3Db%253D%41%"), b"a=b%3D%41%");
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let flags = rustix::fs::XattrFlags::empty();
        if let Err(error) = rustix::fs::setxattr(from.path(), "user.a=b%3D", b"c=d", flags) {
            eprintln!("skipped extended attributes: {error}");
            return;
        }
        let (archive, record) = (packed(from.path()), b" SCHILY.xattr.user.a%3Db%253D=c=d\n");
        assert!(archive.windows(record.len()).any(|it| it == record));
        unpack(&archive[..], to.path()).unwrap();
        assert_eq!(
            Attribute::read(to.path()).unwrap(),
            Attribute::read(from.path()).unwrap()
        );
    }

    #[test]
    fn a_truncated_archive_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let from = home.path().join("from");
        fs::create_dir(&from).unwrap();
        fs::write(from.join("a"), [1; 1000]).unwrap();
        let archive = packed(&from);
        // Empty, inside the file, between members, and between members with tar's end marker.
        let ended = [&archive[..1536], &[0; 1024]].concat();
        let cuts = [&[], &archive[..700], &archive[..1536], &ended];
        for (number, cut) in cuts.into_iter().enumerate() {
            assert!(unpack(cut, &home.path().join(number.to_string())).is_err());
        }
    }

    /// An archive of set-uid files that contain their names.
    fn foreign(names: &[&str]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for name in names {
            let mut header = Header::new_ustar();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_size(name.len() as u64);
            header.set_mode(0o4755);
            header.set_uid(0);
            header.set_gid(0);
            header.set_cksum();
            archive.append(&header, name.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn an_import_takes_ordinary_archives_and_names_what_is_wrong_with_others() {
        let home = tempfile::tempdir().unwrap();
        fs::set_permissions(&home, fs::Permissions::from_mode(0o750)).unwrap();
        let at = |name: &str| home.path().join(name);
        let import = |archive: &[u8], to| import(archive, &at(to), home.path(), Privileges::Drop);
        let good = foreign(&["a/b/c", "./a/b/c", "/d"]);
        import(&good, "good").unwrap();
        assert_eq!(fs::read(at("good/a/b/c")).unwrap(), b"./a/b/c");
        let modes =
            ["good", "good/a", "good/d"].map(|it| at(it).metadata().unwrap().mode() & 0o7777);
        assert_eq!(modes, [0o750, 0o750, 0o755]);
        for (archive, why) in [
            (&good[..2048], "incomplete"),
            (&[], "empty"),
            (&[0x1f; 600], "decompress"),
            (&foreign(&["../up"]), "contains '..'"),
        ] {
            let error = import(archive, why).unwrap_err();
            assert!(error.to_string().contains(why), "{error}");
        }
    }

    #[test]
    fn nothing_is_written_through_a_link() {
        let home = tempfile::tempdir().unwrap();
        let outside = home.path().join("outside");
        fs::create_dir(&outside).unwrap();
        for (number, name) in ["link/file", "link"].into_iter().enumerate() {
            let mut archive = tar::Builder::new(Vec::new());
            let mut header = Header::new_gnu();
            header.set_metadata(&fs::metadata(&outside).unwrap());
            header.set_entry_type(EntryType::Symlink);
            archive.append_link(&mut header, "link", &outside).unwrap();
            archive.append_dir(name, home.path()).unwrap();
            archive.append_dir(".", home.path()).unwrap();
            let archive = archive.into_inner().unwrap();
            let root = home.path().join(number.to_string());
            assert!(unpack(&archive[..], &root).is_err());
            assert!(root.join("link").is_symlink());
            assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
        }
    }
}
