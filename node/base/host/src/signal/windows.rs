//! Presents the events of a Windows console with the interface of `tokio::signal::unix`.

use std::io;

use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::limits::WINDOW_POLL;

/// An event.
#[derive(Clone, Copy, Debug)]
pub enum SignalKind {
    HangUp = 1,
    Interrupt = 2,
    Terminate = 15,
    WindowChange = 28,
}

impl SignalKind {
    /// The console is closed.
    pub const fn hangup() -> SignalKind {
        SignalKind::HangUp
    }

    /// Ctrl-C.
    pub const fn interrupt() -> SignalKind {
        SignalKind::Interrupt
    }

    /// Ctrl-Break.
    pub const fn terminate() -> SignalKind {
        SignalKind::Terminate
    }

    /// The window may have another size. Windows sends no event, so this occurs periodically.
    pub const fn window_change() -> SignalKind {
        SignalKind::WindowChange
    }

    /// The number of the signal on Linux.
    pub const fn as_raw_value(self) -> i32 {
        self as i32
    }
}

/// Receives the events of one kind.
#[derive(Debug)]
pub enum Signal {
    HangUp(CtrlClose),
    Interrupt(CtrlC),
    Terminate(CtrlBreak),
    WindowChange(Interval),
}

/// Starts to listen.
///
/// # Errors
/// The handler cannot be registered.
pub fn signal(kind: SignalKind) -> io::Result<Signal> {
    Ok(match kind {
        SignalKind::HangUp => Signal::HangUp(ctrl_close()?),
        SignalKind::Interrupt => Signal::Interrupt(ctrl_c()?),
        SignalKind::Terminate => Signal::Terminate(ctrl_break()?),
        SignalKind::WindowChange => {
            let mut ticks = interval(WINDOW_POLL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            Signal::WindowChange(ticks)
        }
    })
}

impl Signal {
    /// Waits for the next event.
    pub async fn recv(&mut self) -> Option<()> {
        match self {
            Signal::HangUp(events) => events.recv().await,
            Signal::Interrupt(events) => events.recv().await,
            Signal::Terminate(events) => events.recv().await,
            Signal::WindowChange(ticks) => Some(ticks.tick().await).map(drop),
        }
    }
}
