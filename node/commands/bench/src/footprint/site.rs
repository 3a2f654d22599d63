//! Runs `site.sh`, and reads the kernel's counters of its disks, its uplink and its memory.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::{BOXES, CHECK_PROGRAM, CONTAINER_PROGRAM, SITE_BOXES};

/// The totals of a box's block device, including the file system's journal.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    /// Bytes written.
    pub written: f64,
    /// Flushes of the write cache.
    pub flushes: f64,
}

/// A master and a site. They stop when this process exits.
#[derive(Debug)]
pub struct Site {
    process: Child,
    commands: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
    directory: PathBuf,
    /// The `/proc` entry of a process in the router's network and mount namespaces.
    router: PathBuf,
}

impl Site {
    /// Boots the machines. The first command waits for them.
    ///
    /// # Errors
    /// `unshare` does not start.
    pub fn start(binary: &Path, directory: &Path) -> io::Result<Site> {
        let mut process = Command::new("unshare")
            .args(["--net", "--pid", "--fork", "--mount-proc", "bash", "-c"])
            .args([include_str!("site.sh"), "site.sh"])
            .arg(binary)
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(directory.join("errors"))?)
            // Ctrl-C must not interrupt the script's cleanup.
            .process_group(0)
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot start unshare: {error}")))?;
        let pid = process.id().expect("it was not waited for");
        Ok(Site {
            commands: process.stdin.take().expect("it is piped"),
            answers: BufReader::new(process.stdout.take().expect("it is piped")).lines(),
            process,
            directory: directory.to_owned(),
            router: PathBuf::from(format!("/proc/{pid}")),
        })
    }

    /// Runs a `shoal` command as the administrator, with a file of these contents as its last argument.
    ///
    /// # Errors
    /// The command fails, or the site did not start.
    pub async fn run(&mut self, command: &str, file: &str, contents: &[u8]) -> io::Result<()> {
        fs::write(self.directory.join(file), contents)?;
        let line = format!("{command} {file}\n");
        let sent = self.commands.write_all(line.as_bytes()).await;
        if sent.is_ok() && self.answers.next_line().await?.is_some() {
            return Ok(());
        }
        let errors = fs::read_to_string(self.directory.join("errors"))?;
        Err(io::Error::other(format!(
            "the site failed: {}",
            errors.trim()
        )))
    }

    /// The path of an entry in the router's `/run`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.router.join("root/run").join(name)
    }

    /// Writes the dirty pages of every box.
    ///
    /// # Errors
    /// The site has stopped.
    pub fn write_back(&self) -> io::Result<()> {
        for number in 1..=BOXES {
            rustix::fs::syncfs(File::open(self.path(&format!("disk{number}")))?)?;
        }
        Ok(())
    }

    /// The disk of each box.
    ///
    /// # Errors
    /// The site has stopped, or the kernel counts no flushes.
    pub fn disks(&self) -> io::Result<[Disk; BOXES]> {
        let mut disks = [Disk::default(); BOXES];
        for (index, disk) in disks.iter_mut().enumerate() {
            let device = rustix::fs::stat(self.path(&format!("disk{}", index + 1)))?.st_dev;
            let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
            let stat = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat"))?;
            disk.written = column(&stat, "", 6)? * 512.0;
            disk.flushes = column(&stat, "", 15)?;
        }
        Ok(disks)
    }

    /// The bytes on the uplink in both directions, with their headers.
    ///
    /// # Errors
    /// The site has stopped.
    pub fn uplink(&self) -> io::Result<f64> {
        let links = fs::read_to_string(self.router.join("net/dev"))?;
        // A bridge counts the packets that it receives without their Ethernet headers.
        let headers = column(&links, "wan:", 1)? * 14.0;
        Ok(column(&links, "wan:", 0)? + headers + column(&links, "wan:", 8)?)
    }

    /// The anonymous memory of Shoal's processes on the site's average box, in MiB. A page that they share counts once.
    ///
    /// # Errors
    /// The site has stopped.
    pub fn memory(&self) -> io::Result<f64> {
        // The first two are the box's init.
        let others = ["bash", "sleep", CHECK_PROGRAM, CONTAINER_PROGRAM];
        let mut kibibytes = 0.0;
        for number in 1..=SITE_BOXES {
            for entry in fs::read_dir(self.path(&format!("box{number}/proc")))? {
                let process = entry?.path();
                let read = |name: &str| fs::read_to_string(process.join(name)).unwrap_or_default();
                let (line, memory) = (read("cmdline"), read("smaps_rollup"));
                if !memory.is_empty() && !others.iter().any(|it| line.starts_with(*it)) {
                    kibibytes += column(&memory, "Pss_Anon:", 0)?;
                }
            }
        }
        Ok(kibibytes / 1024.0 / SITE_BOXES as f64)
    }

    /// Waits until the machines are gone.
    ///
    /// # Errors
    /// The script cannot be waited for.
    pub async fn stop(mut self) -> io::Result<()> {
        drop(self.commands);
        self.process.wait().await.map(drop)
    }
}

/// The number with this index among those that follow `label`.
fn column(text: &str, label: &str, index: usize) -> io::Result<f64> {
    let word = text
        .split_once(label)
        .and_then(|(_, rest)| rest.split_whitespace().nth(index));
    word.and_then(|word| word.parse::<f64>().ok())
        .ok_or_else(|| io::Error::other(format!("a kernel counter is missing in '{text}'")))
}
