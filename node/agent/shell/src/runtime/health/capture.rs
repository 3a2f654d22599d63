//! The beginning of what a check prints or responds, as one line of text without the task's secrets.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::Uid;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;

use crate::limits::{CHECK_OUTPUT_BYTES, REDACTED_LINE_BYTES};
use crate::lock::lock;

/// The output of one run of a check. It outlives a run that times out.
#[derive(Debug, Default)]
pub struct CheckOutput(Mutex<Vec<u8>>);

impl CheckOutput {
    /// Appends what fits. Returns whether there is room for more.
    pub fn push(&self, bytes: &[u8]) -> bool {
        let mut kept = lock(&self.0);
        let room = CHECK_OUTPUT_BYTES - kept.len();
        kept.extend(bytes.iter().take(room));
        bytes.len() < room
    }

    /// Gives `run` the stdout and stderr of a command that runs as `owner`, and collects both until `run` returns.
    ///
    /// # Errors
    /// The pipe cannot be created.
    pub async fn capture<F: Future>(
        &self,
        owner: Option<u32>,
        run: impl FnOnce([OwnedFd; 2]) -> F,
    ) -> io::Result<F::Output> {
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
        // Only a command that opens /dev/stderr needs this.
        let _denied = rustix::fs::fchown(&writer, owner.map(Uid::from_raw), None);
        let (mut reader, mut buffer) = (Receiver::from_owned_fd(reader)?, vec![0; 64 << 10]);
        let command = run([writer.try_clone()?, writer]);
        let drain = async {
            while let Ok(length @ 1..) = reader.read(&mut buffer).await {
                if !self.push(&buffer[..length]) {
                    // Endless output must not occupy a thread.
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
            std::future::pending().await
        };
        let result = tokio::select! {
            result = command => result,
            never = drain => never,
        };
        // A process that the command left behind may hold the pipe, so do not wait for its end.
        let length = rustix::io::read(&reader, &mut buffer[..]).unwrap_or(0);
        self.push(&buffer[..length]);
        Ok(result)
    }

    /// The text, in which each of these values and each of their lines is redacted.
    pub fn text(self, secrets: &[Vec<u8>]) -> String {
        let bytes = self.0.into_inner().unwrap_or_else(PoisonError::into_inner);
        let is_cut = bytes.len() == CHECK_OUTPUT_BYTES;
        let lines = secrets
            .iter()
            .flat_map(|value| value.split(|byte| *byte == b'\n'));
        let lines = lines
            .map(<[u8]>::trim_ascii)
            .filter(|line| line.len() >= REDACTED_LINE_BYTES);
        let mut is_hidden = vec![false; bytes.len()];
        for secret in secrets.iter().map(|value| value.trim_ascii()).chain(lines) {
            for at in 0..bytes.len() {
                let rest = &bytes[at..];
                if rest.starts_with(secret) || (is_cut && secret.starts_with(rest)) {
                    is_hidden[at..at + secret.len().min(rest.len())].fill(true);
                }
            }
        }
        let mut shown = Vec::new();
        for (at, byte) in bytes.iter().enumerate() {
            if !is_hidden[at] {
                shown.push(*byte);
            } else if at == 0 || !is_hidden[at - 1] {
                shown.extend(b"[redacted]");
            }
        }
        let text = String::from_utf8_lossy(&shown);
        let words = text
            .split(|c: char| c.is_whitespace() || c.is_control())
            .filter(|word| !word.is_empty());
        Vec::from_iter(words.chain(is_cut.then_some("..."))).join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &[u8]) -> String {
        let output = CheckOutput::default();
        output.push(bytes);
        output.text(&["hunter2\n", "{\n first\n second\n}", ""].map(Vec::from))
    }

    #[test]
    fn output_becomes_one_line_of_text_without_secrets() {
        assert_eq!(text(b"a\r\n\x1b\0b\xff\n"), "a b\u{fffd}");
        assert_eq!(text(b"{pw=hunter2} second"), "{pw=[redacted]} [redacted]");
    }

    #[test]
    fn a_secret_that_the_limit_cuts_is_redacted() {
        let filler = "x".repeat(CHECK_OUTPUT_BYTES - 5);
        assert_eq!(
            text(format!("{filler}hunter2").as_bytes()),
            format!("{filler}[redacted] ...")
        );
    }
}
