//! Bounds the wait for the kernel.
//!
//! The kernel executes a request within `sendmsg`, where it may wait for a lock that no signal or socket option
//! interrupts. A request therefore runs on its own thread, which the caller can abandon. That thread starts in the
//! caller's network namespace. An abandoned request may still take effect.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use crate::limits;

/// The threads of this process that are executing a request.
static THREADS: AtomicUsize = AtomicUsize::new(0);

/// One of [`THREADS`].
struct Slot;

impl Slot {
    fn take() -> Option<Slot> {
        let is_free = THREADS.fetch_add(1, Ordering::Relaxed) < limits::REQUESTS;
        // If none is free, the drop of this slot restores the count.
        is_free.then_some(Slot)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        THREADS.fetch_sub(1, Ordering::Relaxed);
    }
}

enum Event {
    Message(Vec<u8>),
    End(io::Result<()>),
}

/// The error of a request that the kernel does not answer.
pub fn timed_out() -> io::Error {
    io::Error::from_raw_os_error(libc::ETIMEDOUT)
}

/// Runs `request`, and passes each message that it emits to `each`. Fails if it is silent for `timeout`.
pub fn run(
    timeout: Duration,
    request: impl FnOnce(&dyn Fn(&[u8])) -> io::Result<()> + Send + 'static,
    each: &mut dyn FnMut(&[u8]),
) -> io::Result<()> {
    let slot = Slot::take().ok_or_else(timed_out)?;
    let (sender, events) = sync_channel(limits::QUEUED_MESSAGES);
    let thread = std::thread::Builder::new().name("netlink".to_owned());
    thread.spawn(move || {
        let result = request(&|message| drop(sender.send(Event::Message(message.to_vec()))));
        drop(slot);
        let _abandoned = sender.send(Event::End(result));
    })?;
    loop {
        match events.recv_timeout(timeout) {
            Ok(Event::Message(message)) => each(&message),
            Ok(Event::End(result)) => return result,
            Err(RecvTimeoutError::Timeout) => {
                tracing::warn!(?timeout, "the kernel does not answer a netlink request");
                return Err(timed_out());
            }
            Err(RecvTimeoutError::Disconnected) => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use netlink_bindings::traits::NetlinkChained;
    use netlink_socket2::NetlinkSocket;

    use super::*;

    /// A control message that asks for no acknowledgement, although the library expects one.
    struct Unanswered;

    impl NetlinkChained for Unanswered {
        fn protonum(&self) -> u16 {
            libc::NETLINK_ROUTE as u16
        }

        fn payload(&self) -> &[u8] {
            &[16, 0, 0, 0, 1, 0, 1, 0, 1, 0, 0, 0, 0, 0, 0, 0]
        }

        fn chain_len(&self) -> usize {
            1
        }

        fn get_index(&self, _: u32) -> Option<usize> {
            Some(0)
        }

        fn name(&self, _: usize) -> &'static str {
            "noop"
        }
    }

    #[test]
    fn a_request_that_the_kernel_never_answers_fails() {
        let request = |_: &dyn Fn(&[u8])| {
            Ok(NetlinkSocket::new()
                .request_chained(&Unanswered)?
                .recv_all()?)
        };
        let error = run(Duration::from_millis(100), request, &mut |_| ()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
