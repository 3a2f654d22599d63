//! The metrics of a destination, and the problems that `shoal status` shows for it.

use std::time::Instant;

use shoal_host::telemetry::metrics::{catalogue, counter, gauge};

use crate::limits;

/// What is wrong on one agent. Each message is empty if there is no such problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems {
    /// A destination accepts nothing.
    pub failing: String,
    /// Data was dropped recently.
    pub dropping: String,
}

/// Why lines or samples were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    BufferFull,
    Disk,
    Rejected,
}

impl Loss {
    fn label(self) -> &'static str {
        match self {
            Loss::BufferFull => "buffer_full",
            Loss::Disk => "disk",
            Loss::Rejected => "rejected",
        }
    }
}

/// Registers every series at 0.
pub fn register_metrics() {
    for name in ["otlp", "syslog", "metrics"] {
        counter(&catalogue::FORWARD_SENT, &[name]).increment(0);
        counter(&catalogue::FORWARD_FAILURES, &[name]).increment(0);
        gauge(&catalogue::FORWARD_BUFFER, &[name]).increment(0.0);
        for loss in [Loss::BufferFull, Loss::Disk, Loss::Rejected] {
            counter(&catalogue::FORWARD_DROPPED, &[name, loss.label()]).increment(0);
        }
    }
}

/// The recent failures and losses of one destination.
#[derive(Debug, Default)]
pub struct Health {
    name: &'static str,
    /// The time of the first failure since the last success, and the latest error.
    failing: Option<(Instant, String)>,
    /// The time of the latest loss, and the cause of the first. A changing message would be reported again and again.
    dropping: Option<(Instant, String)>,
    /// Lines or samples dropped since the agent started.
    pub dropped: u64,
}

impl Health {
    pub fn new(name: &'static str) -> Health {
        Health {
            name,
            ..Health::default()
        }
    }

    pub fn set_buffered(&self, bytes: u64) {
        gauge(&catalogue::FORWARD_BUFFER, &[self.name]).set(bytes as f64);
    }

    pub fn succeed(&mut self, lines: u64) {
        counter(&catalogue::FORWARD_SENT, &[self.name]).increment(lines);
        if self.failing.take().is_some() {
            tracing::info!(
                destination = self.name,
                dropped = self.dropped,
                "forwarding has resumed"
            );
        }
    }

    pub fn fail(&mut self, began: Instant, error: String) {
        counter(&catalogue::FORWARD_FAILURES, &[self.name]).increment(1);
        if self.failing.is_none() {
            tracing::warn!(
                destination = self.name,
                error,
                "cannot forward; buffering and retrying"
            );
        }
        self.failing.get_or_insert((began, String::new())).1 = error;
    }

    pub fn lose(&mut self, loss: Loss, lines: u64, cause: &str) {
        if lines > 0 {
            counter(&catalogue::FORWARD_DROPPED, &[self.name, loss.label()]).increment(lines);
            self.dropped += lines;
            self.report_loss(cause);
        }
    }

    /// Reports a loss without counting lines.
    pub fn report_loss(&mut self, cause: &str) {
        let now = Instant::now();
        match &mut self.dropping {
            Some((latest, _)) if now - *latest < limits::DROPPING_FOR => *latest = now,
            Some(_) | None => {
                tracing::warn!(destination = self.name, cause, "forwarding drops data");
                self.dropping = Some((now, cause.to_owned()));
            }
        }
    }

    /// Appends the problems of this destination.
    pub fn report(&self, now: Instant, problems: &mut Problems) {
        let append = |all: &mut String, message: &str| {
            let separator = if all.is_empty() { "" } else { "; " };
            all.extend([separator, "forward_", self.name, ": ", message]);
        };
        if let Some((since, error)) = &self.failing
            && now - *since >= limits::FAILING_AFTER
        {
            append(&mut problems.failing, error);
        }
        if let Some((latest, cause)) = &self.dropping
            && now - *latest < limits::DROPPING_FOR
        {
            append(&mut problems.dropping, cause);
        }
    }
}
