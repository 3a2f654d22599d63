//! A thread that stops when its handle is dropped.

use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};

/// Dropping it waits until the thread has exited and closed its files.
pub struct Worker {
    stop: OwnedFd,
    thread: Option<JoinHandle<()>>,
}

/// The thread's end of the stop signal.
pub struct Stop(OwnedFd);

impl Worker {
    pub fn spawn(name: &str, work: impl FnOnce(Stop) + Send + 'static) -> io::Result<Self> {
        let stop = eventfd(0, EventfdFlags::CLOEXEC)?;
        let signal = Stop(stop.try_clone()?);
        let thread = Some(Builder::new().name(name.into()).spawn(|| work(signal))?);
        Ok(Self { stop, thread })
    }

    pub fn is_running(&self) -> bool {
        self.thread.as_ref().is_some_and(|it| !it.is_finished())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        rustix::io::write(&self.stop, &1_u64.to_ne_bytes()).expect("the counter is 0");
        let _panic = self.thread.take().map(JoinHandle::join);
    }
}

impl Stop {
    /// Waits for input on up to two files, and returns which have some. `None` means stop.
    pub fn wait<const N: usize>(
        &self,
        files: [BorrowedFd<'_>; N],
        timeout: Option<Duration>,
    ) -> Option<[bool; N]> {
        let mut polled: [PollFd<'_>; 3] = std::array::from_fn(|index| {
            let file = files.get(index).copied().unwrap_or(self.0.as_fd());
            PollFd::from_borrowed_fd(file, PollFlags::IN)
        });
        let timeout = timeout.and_then(|it| Timespec::try_from(it).ok());
        let _interrupted = poll(&mut polled[..=N], timeout.as_ref());
        let is_ready = |index: usize| !polled[index].revents().is_empty();
        (!is_ready(N)).then(|| std::array::from_fn(is_ready))
    }
}

/// Locks state that a worker shares. After a panic, the next reconciliation repairs it.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
