//! Sets up logging: its destinations, filter and format.

pub mod file;
mod filter;
mod format;
mod json;
mod loudness;
pub mod tail;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

pub use filter::{LogFilter, PARTS};
pub use format::LogFormat;
pub use loudness::Log;

/// For the tests that rebuild the process's cache of enabled log statements. A rebuild on a thread without a subscriber
/// disables them all.
#[cfg(test)]
static CALLSITES: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Sends log lines to standard error and to [`mod@file`]; to be called once in a process.
pub fn start(filter: &LogFilter, format: LogFormat) -> Log {
    let (targets, handle) = reload::Layer::new(filter.targets());
    let lines: Box<dyn Layer<Registry> + Send + Sync> = match format {
        LogFormat::Text => fmt::layer()
            .with_writer(std::io::stderr)
            .with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))
            .boxed(),
        LogFormat::Json => fmt::layer()
            .with_writer(std::io::stderr)
            .event_format(json::Lines)
            .boxed(),
    };
    let copy = fmt::layer().with_writer(|| file::Writer).with_ansi(false);
    tracing_subscriber::registry()
        .with(lines.and_then(copy).with_filter(targets))
        .with(tail::Teller.with_filter(tail::Wanted))
        .init();
    if format == LogFormat::Json {
        json::take_panics();
    }
    let log = Log::new(handle, filter.clone());
    log.install();
    log
}
