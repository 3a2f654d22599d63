//! Shows the progress of long operations on a terminal. Prints nothing if standard error is not
//! one.

use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How often the line is redrawn.
const EVERY: Duration = Duration::from_millis(200);
/// Operations that finish sooner show no timer.
const AFTER: Duration = Duration::from_secs(1);
/// Moves the cursor to the start of the line and erases it.
const CLEAR: &str = "\r\x1b[K";

/// One line on standard error that counts bytes.
#[derive(Debug)]
pub struct Progress {
    what: &'static str,
    shown: Option<Instant>,
    terminal: bool,
}

impl Progress {
    /// Creates a counter with this label. It prints nothing until [`Progress::show`].
    pub fn new(what: &'static str) -> Progress {
        Progress {
            what,
            shown: None,
            terminal: io::stderr().is_terminal(),
        }
    }

    /// Shows the bytes done so far, and the total if it is known.
    pub fn show(&mut self, bytes: u64, of: Option<u64>) {
        if !self.terminal || self.shown.is_some_and(|shown| shown.elapsed() < EVERY) {
            return;
        }
        self.shown = Some(Instant::now());
        let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let of = of.map_or(String::new(), |of| format!(" of {:.1}", mib(of)));
        // Progress is optional, so a failed write is ignored.
        let _ = write!(io::stderr(), "\r{}: {:.1}{of} MiB", self.what, mib(bytes));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown.is_some() {
            let _ = write!(io::stderr(), "{CLEAR}");
        }
    }
}

/// Whether a timer is showing. A nested one would overwrite its line.
static GIVEN: AtomicBool = AtomicBool::new(false);

/// A line on standard error that shows the elapsed seconds of an operation of unknown length. It
/// appears after one second, and is erased when this is dropped.
#[derive(Debug)]
pub struct Sign(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl Sign {
    /// Starts a timer with this label.
    pub fn of(what: impl Into<String>) -> Sign {
        if !io::stderr().is_terminal() || GIVEN.swap(true, Ordering::Relaxed) {
            return Sign(None);
        }
        Sign::on(what.into(), io::stderr())
    }

    fn on(what: String, mut out: impl Write + Send + 'static) -> Sign {
        let (done, over) = mpsc::channel::<()>();
        let count = move || {
            let begun = Instant::now();
            let mut wait = AFTER;
            let mut shown = false;
            while over.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                (wait, shown) = (EVERY, true);
                let _ = write!(out, "\r{what}: {} s", begun.elapsed().as_secs());
                let _ = out.flush();
            }
            if shown {
                let _ = write!(out, "{CLEAR}");
            }
        };
        let thread = std::thread::Builder::new().name("shoal-sign".to_owned());
        // If the thread cannot start, this and all later timers are disabled, and the operation
        // continues.
        Sign(thread.spawn(count).ok().map(|thread| (done, thread)))
    }
}

impl Drop for Sign {
    fn drop(&mut self) {
        if let Some((done, thread)) = self.0.take() {
            drop(done);
            // Wait until the line is erased, so that later output starts on a clean line.
            let _ = thread.join();
            GIVEN.store(false, Ordering::Relaxed);
        }
    }
}

/// Runs `work`, and shows a timer if it takes long.
pub fn during<T>(what: impl Into<String>, work: impl FnOnce() -> T) -> T {
    let sign = Sign::of(what);
    let done = work();
    drop(sign);
    done
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Pipe(mpsc::Sender<Vec<u8>>);

    impl Write for Pipe {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.send(bytes.to_vec()).map_err(io::Error::other)?;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_sign_is_seen_while_the_work_goes_on_and_leaves_nothing_behind() {
        let (out, seen) = mpsc::channel();
        let sign = Sign::on("work".to_owned(), Pipe(out));
        let mut text = Vec::new();
        while !String::from_utf8_lossy(&text).contains("work: ") {
            text.extend(seen.recv().expect("the sign lives"));
        }
        drop(sign);
        text.extend(seen.iter().flatten());
        assert!(text.ends_with(CLEAR.as_bytes()));

        let (out, seen) = mpsc::channel();
        drop(Sign::on("brief".to_owned(), Pipe(out)));
        assert_eq!(seen.iter().count(), 0);
    }
}
