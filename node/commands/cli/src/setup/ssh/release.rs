//! Installs Shoal on a machine from a local release directory. Its `install.sh` chooses and verifies the package.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use shoal_host::failure::{Exit, Failure};

use super::host::Host;
use crate::output::say;

/// The files that accompany every package.
const FILES: [&str; 4] = [
    "install.sh",
    "SHA256SUMS",
    "SHA256SUMS.sig",
    "SHA256SUMS.sshsig",
];
/// A node keeps its version: a new package would restart it.
const KEEP_NODE: &str =
    "if [ -e /etc/shoal/shoal.toml ] && command -v shoal >/dev/null; then exit; fi";
/// The shell command that unpacks the release. It has no quote, backslash or line break, because
/// login shells treat those differently.
const UNPACK: &str = "d=$(mktemp -d /var/tmp/shoal.XXXXXX) || exit; tar -xmf - -C $d && sh $d/install.sh --from $d; s=$?; rm -rf $d; exit $s";

pub(super) struct Release {
    directory: PathBuf,
    script: String,
    checksums: String,
}

impl Release {
    pub fn open(directory: &Path) -> Result<Release, Failure> {
        let read = |name: &str| {
            let path = directory.join(name);
            let text = std::fs::read(&path).map(|it| String::from_utf8_lossy(&it).into_owned());
            text.map_err(|error| {
                let why = format!("cannot read {}: {error}", path.display());
                Failure::new(
                    Exit::Usage,
                    why,
                    "give --release the directory that has install.sh",
                )
            })
        };
        let [script, checksums, signature, ssh_signature] = FILES.map(read);
        let (script, checksums) = (script?, checksums?);
        signature.and(ssh_signature)?;
        Ok(Release {
            directory: directory.to_owned(),
            script,
            checksums,
        })
    }

    pub fn install(&self, host: &Host) -> Result<(), Failure> {
        let select = format!("{KEEP_NODE}\nset -- --select\n{}", self.script);
        let package = host.script(&select)?;
        let package = package.trim();
        if package.is_empty() {
            return Ok(());
        }
        if !self.has(package) {
            let why = format!("{} lacks {package:.100}", self.directory.display());
            return Err(host.failure(&why, "copy the whole release directory"));
        }
        say(format!("{}: installing {package}", host.destination));
        host.command(UNPACK, &|out| self.pack(package, out))
            .map(drop)
    }

    /// Whether the release directory has this package. The remote machine chooses the name, so the
    /// check must not let it obtain any other local file.
    fn has(&self, package: &str) -> bool {
        let mut listed = self.checksums.lines().filter_map(|it| it.split_once("  "));
        listed.any(|(_, name)| name == package)
            && !package.contains(['/', '\\'])
            && self.directory.join(package).is_file()
    }

    fn pack(&self, package: &str, out: &mut dyn Write) -> io::Result<()> {
        let mut archive = tar::Builder::new(io::BufWriter::new(out));
        archive.mode(tar::HeaderMode::Deterministic);
        archive.sparse(false);
        for name in FILES.into_iter().chain([package]) {
            archive.append_path_with_name(self.directory.join(name), name)?;
        }
        archive.into_inner()?.flush()
    }
}
