//! Copies a directory as a tar stream, with owners, modes, modification times, links, holes and FIFOs.
//!
//! The last member is the directory itself, `.`, so a truncated stream is always detected. Sockets,
//! device nodes and extended attributes are not copied.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Seek as _, Write};
use std::os::unix::fs::{
    DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _,
    PermissionsExt as _, lchown, symlink,
};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps};
use tar::{EntryType, Header};

/// Writes the archive of a directory. Symbolic links are stored, never followed.
///
/// # Errors
/// A file cannot be read, or `out` cannot be written. The archive is then incomplete.
pub fn pack(root: &Path, out: impl Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(out);
    archive.follow_symlinks(false);
    // The first name of each file that has several.
    let mut linked: BTreeMap<u64, PathBuf> = BTreeMap::new();
    let mut open = vec![PathBuf::new()];
    while let Some(directory) = open.pop() {
        for file in fs::read_dir(root.join(&directory))? {
            let file = file?;
            let (name, about) = (directory.join(file.file_name()), file.metadata()?);
            let mut header = Header::new_gnu();
            header.set_metadata(&about);
            header.set_size(0);
            let kind = about.file_type();
            if let Some(first) = linked.get(&about.ino()) {
                header.set_entry_type(EntryType::Link);
                archive.append_link(&mut header, &name, first)?;
            } else if kind.is_symlink() {
                append_symlink(&mut archive, header, &name, &fs::read_link(file.path())?)?;
            } else if kind.is_fifo() {
                archive.append_data(&mut header, &name, io::empty())?;
            } else if kind.is_file() || kind.is_dir() {
                archive.append_path_with_name(file.path(), &name)?;
            }
            if kind.is_dir() {
                open.push(name);
            } else if kind.is_file() && about.nlink() > 1 {
                linked.entry(about.ino()).or_insert(name);
            }
        }
    }
    archive.append_dir(".", root)?;
    archive.into_inner()?.flush()
}

/// Stores the target byte for byte: `append_link` normalizes a target that fits in the header.
fn append_symlink(
    archive: &mut tar::Builder<impl Write>,
    mut header: Header,
    name: &Path,
    target: &Path,
) -> io::Result<()> {
    let target = target.as_os_str().as_encoded_bytes();
    if header.set_link_name_literal(target).is_err() {
        let mut long = Header::new_gnu();
        long.set_entry_type(EntryType::GNULongLink);
        long.set_size(target.len() as u64 + 1);
        archive.append_data(&mut long, "@LongLink", target.chain(&[0][..]))?;
    }
    archive.append_data(&mut header, name, io::empty())
}

/// Fills the empty directory `root` from an archive, and syncs it to disk. A missing `root` is created.
///
/// Every member is created exclusively, in a directory that this call created, so nothing is written
/// through a link. Only root can keep owners; for other users the set-id bits of files are cleared.
///
/// # Errors
/// The archive is incomplete or malformed, or the disk's. The caller removes what was written.
pub fn unpack(from: impl Read, root: &Path) -> io::Result<()> {
    fs::create_dir_all(root)?;
    fs::set_permissions(root, fs::Permissions::from_mode(0o700))?;
    let handle = File::open(root)?;
    let mut created = BTreeSet::from([root.to_owned()]);
    // Their modes and times are set last, children first.
    let mut directories = Vec::new();
    let mut archive = tar::Archive::new(from);
    for member in archive.entries()? {
        let mut member = member?;
        let (name, header) = (member.path()?.into_owned(), member.header().clone());
        if name == Path::new(".") {
            for (path, header) in directories.iter().rev() {
                set_attributes(PathBuf::as_path(path), header)?;
            }
            set_attributes(root, &header)?;
            return Ok(rustix::fs::syncfs(handle)?);
        }
        let path = resolve(root, &name, &created)?;
        let target = member.link_name()?.unwrap_or_default().into_owned();
        match header.entry_type() {
            EntryType::Directory => {
                DirBuilder::new().mode(0o700).create(&path)?;
                created.insert(path.clone());
                directories.push((path, header));
                continue;
            }
            EntryType::Link => {
                fs::hard_link(resolve(root, &target, &created)?, &path)?;
                continue;
            }
            EntryType::Symlink => symlink(target, &path)?,
            EntryType::Fifo => rustix::fs::mknodat(CWD, &path, FileType::Fifo, Mode::RUSR, 0)?,
            EntryType::Regular => drop(io::copy(&mut member, &mut create(&path)?)?),
            EntryType::GNUSparse => write_sparse(&mut member, create(&path)?)?,
            other => return Err(malformed(format!("a member has the type {other:?}"))),
        }
        set_attributes(&path, &header)?;
    }
    Err(malformed("it is incomplete".to_owned()))
}

fn malformed(why: String) -> io::Error {
    let why = format!("cannot unpack the archive: {why}");
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn resolve(root: &Path, name: &Path, created: &BTreeSet<PathBuf>) -> io::Result<PathBuf> {
    let is_plain = |part| matches!(part, Component::Normal(_));
    let path = root.join(name);
    let is_inside = path.parent().is_some_and(|parent| created.contains(parent));
    match is_inside && name.components().all(is_plain) {
        true => Ok(path),
        false => Err(malformed(format!("{name:?} is outside its directories"))),
    }
}

fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600).open(path)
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

fn set_attributes(path: &Path, header: &Header) -> io::Result<()> {
    let mut mode = header.mode()? & 0o7777;
    if rustix::process::geteuid().is_root() {
        let id = |id: u64| u32::try_from(id).map_err(io::Error::other);
        lchown(path, Some(id(header.uid()?)?), Some(id(header.gid()?)?))?;
    } else if !header.entry_type().is_dir() {
        mode &= 0o1777;
    }
    if !header.entry_type().is_symlink() {
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }
    let time = Timespec {
        tv_sec: header.mtime()?.cast_signed(),
        tv_nsec: 0,
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    let flags = AtFlags::SYMLINK_NOFOLLOW;
    Ok(rustix::fs::utimensat(CWD, path, &times, flags)?)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt as _;
    use std::os::unix::fs::FileExt as _;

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
        let about = |root: &Path, name: &str| fs::symlink_metadata(root.join(name)).unwrap();
        for name in ["", "twin", "0", "fifo", "sparse", &long] {
            let [before, after] = [&from, &to].map(|root| about(root, name));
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
        assert!(about(&to, "sparse").blocks() <= about(&from, "sparse").blocks() + 64);
        assert!(!to.join("socket").exists());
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
