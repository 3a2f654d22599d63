//! Connects the log files and the metrics of one agent to its destinations.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, sleep};

use crate::buffer::{self, Buffer};
use crate::collector::{Collector, Tasks};
use crate::destination::{Destination, Protocol, blocking};
use crate::health::{Health, Problems};
use crate::limits;
use crate::otlp::Otlp;
use crate::post::Endpoint;
use crate::record::{Labels, Record, Time};
use crate::remote_write::{RemoteWrite, Scrapes};
use crate::settings::Settings;
use crate::syslog::Syslog;

/// The forwarding of one agent. It needs no orderly shutdown.
#[derive(Debug)]
pub struct Forwarder {
    settings: Settings,
    directory: PathBuf,
    otlp: Option<Otlp>,
    syslog: Option<Syslog>,
    metrics: Option<RemoteWrite>,
    collector: Option<Collector>,
    workers: JoinSet<()>,
}

impl Forwarder {
    /// Keeps its state in `directory`. The labels of the settings should include `node`, and `site` if there is one.
    ///
    /// # Errors
    /// A certificate file cannot be used.
    pub fn new(settings: Settings, directory: PathBuf) -> Result<Forwarder, String> {
        let endpoint = |url, path, headers: &Option<PathBuf>| {
            Endpoint::new(url, path, headers.clone(), settings.trust()?)
        };
        let otlp = settings
            .otlp
            .as_ref()
            .map(|url| endpoint(url, "/v1/logs", &settings.otlp_headers));
        let metrics = settings
            .metrics
            .as_ref()
            .map(|url| endpoint(url, "/api/v1/write", &settings.metrics_headers));
        let syslog = settings
            .syslog
            .as_ref()
            .map(|url| Syslog::new(url, settings.trust()?));
        Ok(Forwarder {
            collector: (otlp.is_some() || syslog.is_some()).then(|| Collector::open(&directory)),
            otlp: otlp.transpose()?.map(Otlp),
            syslog: syslog.transpose()?,
            metrics: metrics.transpose()?.map(RemoteWrite),
            workers: JoinSet::new(),
            settings,
            directory,
        })
    }

    /// Where the agent announces its tasks, if logs are forwarded.
    pub fn tasks(&self) -> Option<Arc<Tasks>> {
        self.collector.as_ref().map(|it| Arc::clone(&it.tasks))
    }

    /// Forwards until the future is dropped. `scrape` returns the node's metrics in Prometheus' text format.
    pub async fn run<F>(
        mut self,
        scrape: impl Fn() -> F + Send + 'static,
        problems: watch::Sender<Problems>,
    ) where
        F: Future<Output = Option<String>> + Send + 'static,
    {
        let mut all = Vec::new();
        let (of_logs, of_metrics) = labels(&self.settings.labels);
        if let Some(otlp) = self.otlp.take() {
            all.push(self.start("otlp", otlp, of_logs.clone()).await);
        }
        if let Some(syslog) = self.syslog.take() {
            all.push(self.start("syslog", syslog, of_logs).await);
        }
        if let Some(collector) = self.collector.take() {
            self.workers.spawn(collect(collector, all.clone()));
        }
        if let Some(metrics) = self.metrics.take() {
            let destination = self.start("metrics", metrics, of_metrics).await;
            all.push(Arc::clone(&destination));
            self.workers
                .spawn(sample(scrape, self.settings.metrics_interval, destination));
        }
        loop {
            sleep(limits::REPORT).await;
            let all = all.clone();
            let found = blocking(move || {
                let mut found = Problems::default();
                all.iter()
                    .for_each(|it| it.buffer().health.report(Instant::now(), &mut found));
                found
            });
            let found = found.await;
            problems.send_if_modified(|known| std::mem::replace(known, found) != *known);
        }
    }

    async fn start(
        &mut self,
        name: &'static str,
        protocol: impl Protocol,
        labels: Labels,
    ) -> Arc<Destination> {
        let (directory, capacity) = (self.directory.join(name), self.settings.buffer_bytes);
        let buffer = blocking(move || Buffer::open(directory, capacity, Health::new(name))).await;
        let destination = Destination::new(buffer, labels);
        self.workers.spawn(Arc::clone(&destination).run(protocol));
        destination
    }
}

/// The labels of all logs, and those of all metrics. On a log line, `job` is the task's job, and not Prometheus' job.
fn labels(common: &Labels) -> (Labels, Labels) {
    let (mut of_logs, mut of_metrics) = (common.clone(), common.clone());
    of_logs.remove("job");
    let instance = ["site", "node"]
        .iter()
        .filter_map(|name| common.get(*name).cloned());
    for (name, value) in [
        ("job", "shoal".to_owned()),
        ("instance", Vec::from_iter(instance).join("/")),
    ] {
        of_metrics.entry(name.to_owned()).or_insert(value);
    }
    (of_logs, of_metrics)
}

async fn collect(mut collector: Collector, destinations: Vec<Arc<Destination>>) {
    let mut checkpoint = Instant::now();
    loop {
        let (destinations, is_due) = (
            destinations.clone(),
            checkpoint.elapsed() >= limits::CHECKPOINT,
        );
        if is_due {
            checkpoint = Instant::now();
        }
        let round = blocking(move || {
            // On a full disk, positions can be saved only while no frame waits in memory. That is
            // likeliest before new lines are collected.
            let synced = if is_due {
                collector.checkpoint(&destinations)
            } else {
                Ok(())
            };
            collector.collect(&destinations);
            if let Err(error) = synced.and(collector.save(&destinations)) {
                tracing::debug!(%error, "cannot save the positions of forwarded logs");
            }
            collector
        });
        collector = round.await;
        sleep(limits::ROUND).await;
    }
}

async fn sample<F: Future<Output = Option<String>>>(
    scrape: impl Fn() -> F,
    interval: Duration,
    destination: Arc<Destination>,
) {
    let (mut ticks, mut scrapes) = (tokio::time::interval(interval), Scrapes::default());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let text = scrape();
        let Some(text) = text.await else { continue };
        let destination = Arc::clone(&destination);
        let stored = blocking(move || {
            let (time, lines) = (Time::now(), scrapes.samples(&text));
            destination.push(buffer::frame(&Record {
                time,
                labels: Labels::new(),
                lines,
            }));
            if let Err(error) = destination.buffer().sync() {
                tracing::debug!(%error, "cannot sync the buffer of forwarded metrics");
            }
            scrapes
        });
        scrapes = stored.await;
    }
}
