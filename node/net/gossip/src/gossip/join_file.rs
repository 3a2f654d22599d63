//! Watches a file with one seed address per line, and joins again when it changes.
//!
//! The file's writer, such as a cloud inventory or a configuration manager, need not know when
//! nodes start. An invalid line or a missing file is logged and skipped. Removing a line removes no
//! member, because gossip alone decides membership.

use std::fmt::Write;
use std::io::Read;
use std::path::{Path, PathBuf};

use shoal_api::HostPort;
use shoal_host::address::parse_host_port;
use tokio::time::sleep;
use tracing::{info, warn};

use super::Gossip;
use crate::limits;

/// Watches a file until the gossip ends.
pub async fn watch(gossip: Gossip, file: PathBuf) {
    let mut last = Err(String::new());
    loop {
        let read = read_async(file.clone()).await;
        if read != last {
            last = read;
            match &last {
                Ok(text) => {
                    let seeds = parse_and_log(&file, text);
                    if gossip.join(seeds).await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    warn!(file = %file.display(), error, "cannot read the seeds yet");
                }
            }
        }
        tokio::select! {
            () = sleep(limits::JOIN_FILE_POLL) => {}
            () = gossip.over() => return,
        }
    }
}

/// The seeds that are currently in a file. Empty if it cannot be read.
pub async fn seeds(file: PathBuf) -> Vec<HostPort> {
    parse(&read_async(file).await.unwrap_or_default()).0
}

/// Why a file cannot be read, or its first lines that are not addresses.
pub fn problems(file: &Path) -> Vec<String> {
    let wrong = match read(file) {
        Ok(text) => parse(&text).1,
        Err(why) => return vec![format!("cannot read the file: {why}")],
    };
    let first = wrong.iter().take(limits::JOIN_FILE_ERRORS);
    first
        .map(|(line, why)| format!("line {line}: {why}"))
        .collect()
}

/// Reads the file on a blocking thread, because the disk may be slow.
async fn read_async(file: PathBuf) -> Result<String, String> {
    let reading = tokio::task::spawn_blocking(move || read(&file));
    reading.await.expect("reading a file does not panic")
}

fn read(file: &Path) -> Result<String, String> {
    let failed = |error: std::io::Error| error.to_string();
    // Opening a FIFO would block until it has a writer.
    if !std::fs::metadata(file).map_err(failed)?.is_file() {
        return Err("it is not a regular file".to_owned());
    }
    let opened = std::fs::File::open(file).map_err(failed)?;
    let mut bytes = Vec::new();
    let most = limits::JOIN_FILE_BYTES;
    let mut taken = opened.take(most + 1);
    taken.read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > most {
        return Err(format!("it has more than {most} bytes"));
    }
    // A comment in another encoding must not hide the seeds.
    Ok(String::from_utf8_lossy(&shoal_host::text::to_utf8(&bytes)).into_owned())
}

/// Returns the seeds in the file's contents, and logs the invalid lines.
fn parse_and_log(file: &Path, text: &str) -> Vec<HostPort> {
    let (mut seeds, wrong) = parse(text);
    let more = seeds.len().saturating_sub(shoal_membership::limits::SEEDS);
    seeds.truncate(shoal_membership::limits::SEEDS);
    info!(file = %file.display(), seeds = seeds.len(), "seeds read");
    if more > 0 {
        warn!(file = %file.display(), more, "the number of seeds exceeds the limit");
    }
    let mut told = String::new();
    for (line, why) in wrong.iter().take(limits::JOIN_FILE_ERRORS) {
        let gap = if told.is_empty() { "" } else { "; " };
        write!(told, "{gap}line {line}: {why}").expect("a text takes all");
    }
    if !wrong.is_empty() {
        warn!(file = %file.display(), wrong = wrong.len(), lines = told, "some lines are not valid seeds");
    }
    seeds
}

/// Returns the seeds, and the number and error of each invalid line. `#` starts a comment.
fn parse(text: &str) -> (Vec<HostPort>, Vec<(usize, String)>) {
    let (mut seeds, mut wrong) = (Vec::new(), Vec::new());
    for (at, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() {
            continue;
        }
        match parse_host_port(line) {
            Ok(seed) if !seeds.contains(&seed) => seeds.push(seed),
            Ok(_) => {}
            Err(why) => {
                // The error quotes the line, and logs are read on terminals.
                let plain = why.replace(char::is_control, "?");
                wrong.push((at + 1, plain));
            }
        }
    }
    (seeds, wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_lines_are_reported_and_skipped() {
        let text = "# machines\n10.0.0.1:7946\n\n  db.example:7946  # the host\nno port\n\
                    [fd00::1]:7946\n10.0.0.1:7946\n10.0.0.1:70000\n\u{1b}[31m\n";
        let (seeds, wrong) = parse(text);
        let seeds: Vec<String> = seeds.iter().map(HostPort::to_string).collect();
        assert_eq!(
            seeds,
            ["10.0.0.1:7946", "db.example:7946", "[fd00::1]:7946"]
        );
        let lines: Vec<usize> = wrong.iter().map(|(line, _)| *line).collect();
        assert_eq!(lines, [5, 8, 9]);
        assert!(wrong.iter().all(|(_, why)| !why.contains('\u{1b}')));
    }

    #[test]
    fn what_is_no_file_or_too_long_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        assert!(
            read(folder.path())
                .unwrap_err()
                .contains("not a regular file")
        );
        let file = folder.path().join("seeds");
        assert!(read(&file).is_err());
        std::fs::write(&file, "#".repeat(limits::JOIN_FILE_BYTES as usize + 1)).unwrap();
        assert!(read(&file).unwrap_err().contains("more than"));
        std::fs::write(&file, [b'a', 0xff, b'\n']).unwrap();
        assert_eq!(parse(&read(&file).unwrap()).1.len(), 1);
    }
}
