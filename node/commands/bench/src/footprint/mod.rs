//! What Shoal costs the boxes of a remote site: while idle, for a container's start, and with a crashing container.

mod site;
mod trace;

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, fs, io};

use shoal_host::failure::Failure;

use crate::Measured;
use crate::cluster::{make_around, unless_ended};
use crate::figure::{Figure, median};
use crate::flags::FootprintFlags;
use crate::starts::{archive, image};
use crate::tls::failed;
use crate::usage;
use site::{Disk, Site};
use trace::{Activity, Trace};

const SITE_BOXES: usize = 3;
/// The last box belongs to no site.
const BOXES: usize = SITE_BOXES + 1;
const CONTAINER_PROGRAM: &str = "/workload/busybox";
const CHECK_PROGRAM: &str = "/workload/true";
const COMPOSE: &str = include_str!("compose.yaml");
/// Every window of this length holds the same number of checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const CRASH_INTERVAL: Duration = Duration::from_secs(20);
/// The longest wait for a container.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs the benchmark.
///
/// # Errors
/// The machine lacks something that the site needs, or the workload does not run.
pub async fn run(flags: &FootprintFlags) -> Result<Measured, Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(failed("`shoal bench footprint` needs root"));
    }
    let binary = flags
        .binary
        .as_ref()
        .map_or_else(env::current_exe, fs::canonicalize);
    let binary = binary.map_err(|error| failed(format!("cannot find the binary: {error}")))?;
    let image = build_image(&flags.busybox)
        .map_err(|error| failed(format!("cannot read {}: {error}", flags.busybox.display())))?;
    let directory = make_around().map_err(failed)?;
    // An agent requires that `nobody` can reach its data directory.
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).map_err(failed)?;
    let mut site = Site::start(&binary, &directory).map_err(failed)?;
    let duration = flags.duration;
    let figures =
        unless_ended(async { measure(&mut site, &image, duration).await.map_err(failed) }).await;
    site.stop().await.map_err(failed)?;
    fs::remove_dir_all(&directory).map_err(failed)?;
    Ok(Measured {
        figures: figures?,
        setup: vec![
            format!(
                "{} on a secure site of {SITE_BOXES} boxes, each with its own ext4",
                binary.display()
            ),
            format!(
                "6 containers with command checks; phases of {} s",
                flags.duration.as_secs()
            ),
        ],
    })
}

fn build_image(busybox: &Path) -> io::Result<Vec<u8>> {
    let program = fs::read(busybox)?;
    let files =
        [CONTAINER_PROGRAM, CHECK_PROGRAM].map(|path| (path[1..].to_owned(), program.clone()));
    archive(&image(archive(&files)?))
}

async fn measure(site: &mut Site, image: &[u8], duration: Duration) -> io::Result<Vec<Figure>> {
    site.run("image load", "image.tar", image).await?;
    site.run(
        "apply -p shop --wait --timeout 180",
        "compose.yaml",
        COMPOSE.as_bytes(),
    )
    .await?;
    let trace = Trace::open(&site.path("trace"))?;
    let mut meter = Meter { site, trace };
    meter.wait(duration / 2).await?;
    let idle = meter.window(duration, None).await?;
    if idle.mean(|it| it.checks) == 0.0 {
        return Err(io::Error::other("the trace shows no health check"));
    }
    let mut figures = idle_figures(&idle, meter.site.memory()?);

    let script = format!(
        "{CONTAINER_PROGRAM} sleep {}; exit 1",
        CRASH_INTERVAL.as_secs()
    );
    let crashing = Service {
        index: 0,
        arguments: format!("sh, -c, '{script}'"),
        replicas: 1,
    };
    meter.start(&crashing).await?;
    meter.wait(CRASH_INTERVAL / 2).await?;
    figures.extend(crash_figures(&meter.window(duration, None).await?));

    let rounds = (duration.as_secs() / CRASH_INTERVAL.as_secs()).min(5);
    let in_site = meter.starts(0, rounds).await?;
    let outside = meter.starts(SITE_BOXES, rounds).await?;
    figures.extend([
        Figure::new("footprint.start_cpu", outside.cpu_ms, "ms"),
        Figure::new("footprint.start_syncs", outside.syncs, "syncs"),
        Figure::new("footprint.start_flushes", outside.flushes, "flushes"),
        Figure::new("footprint.site_start_cpu", in_site.cpu_ms, "ms"),
        Figure::new("footprint.site_start_syncs", in_site.syncs, "syncs"),
        Figure::new("footprint.site_start_flushes", in_site.flushes, "flushes"),
        history_written(meter.site)?,
    ]);
    Ok(figures)
}

/// Replays a day of the usage history on the disk of the last box. In real time, metadata is written back between batches.
fn history_written(site: &Site) -> io::Result<Figure> {
    let disk = site.path(&format!("disk{BOXES}"));
    let directory = disk.join("history");
    fs::create_dir(&directory)?;
    let root = fs::File::open(&disk)?;
    let write_back = || Ok(rustix::fs::syncfs(&root)?);
    write_back()?;
    let before = site.disks()?[SITE_BOXES].written;
    usage::replay_day(&directory, write_back).map_err(|it| io::Error::other(it.error))?;
    let written = site.disks()?[SITE_BOXES].written - before;
    Ok(Figure::new(
        "footprint.history_written",
        written / 1e6,
        "MB a day",
    ))
}

/// A further service without a check.
struct Service {
    /// The box that runs it.
    index: usize,
    /// Of BusyBox, as the items of a YAML list.
    arguments: String,
    replicas: u64,
}

impl Service {
    /// The whole Compose file of its project.
    fn project(&self) -> String {
        let (name, others) = match self.index < SITE_BOXES {
            true => ("shop", COMPOSE),
            false => ("office", "services:"),
        };
        let (number, arguments, replicas) = (self.index + 1, &self.arguments, self.replicas);
        format!(
            "name: {name}
{others}
  extra:
    image: bench:1
    command: [{CONTAINER_PROGRAM}, {arguments}]
    restart: always
    stop_grace_period: 1s
    deploy: {{ replicas: {replicas}, placement: {{ constraints: [node.hostname == box{number}] }} }}
"
        )
    }
}

fn idle_figures(idle: &Window, memory: f64) -> Vec<Figure> {
    let written = (0..SITE_BOXES)
        .map(|index| idle.written(index))
        .sum::<f64>()
        / SITE_BOXES as f64;
    let daily = |count: fn(&Activity) -> f64| idle.daily(idle.mean(count));
    vec![
        Figure::new(
            "footprint.idle_cpu",
            idle.mean(|it| it.cpu_ms) / idle.seconds(),
            "ms/s",
        ),
        Figure::new("footprint.idle_programs", daily(|it| it.programs), "a day"),
        Figure::new("footprint.idle_checks", daily(|it| it.checks), "a day"),
        Figure::new("footprint.idle_memory", memory, "MiB"),
        Figure::new(
            "footprint.idle_written",
            idle.daily(written) / 1e6,
            "MB a day",
        ),
        Figure::new("footprint.idle_syncs", daily(|it| it.syncs), "a day"),
        Figure::new(
            "footprint.idle_uplink",
            idle.daily(idle.uplink()) / 1e6,
            "MB a day",
        ),
    ]
}

fn crash_figures(crash: &Window) -> Vec<Figure> {
    let daily = |index: usize, count: fn(&Activity) -> f64| crash.daily(crash.on(index, count));
    let megabytes =
        |name: &'static str, bytes: f64| Figure::new(name, crash.daily(bytes) / 1e6, "MB a day");
    let other_syncs = daily(1, |it| it.syncs).max(daily(2, |it| it.syncs));
    vec![
        Figure::new(
            "footprint.crash_restarts",
            daily(0, |it| it.containers),
            "a day",
        ),
        Figure::new(
            "footprint.crash_cpu",
            crash.on(0, |it| it.cpu_ms) / crash.seconds(),
            "ms/s",
        ),
        megabytes("footprint.crash_written", crash.written(0)),
        Figure::new("footprint.crash_syncs", daily(0, |it| it.syncs), "a day"),
        megabytes("footprint.crash_uplink", crash.uplink()),
        megabytes(
            "footprint.other_written",
            crash.written(1).max(crash.written(2)),
        ),
        Figure::new("footprint.other_syncs", other_syncs, "a day"),
    ]
}

/// The median cost of a container's start.
struct StartCost {
    cpu_ms: f64,
    syncs: f64,
    flushes: f64,
}

struct Meter<'a> {
    site: &'a mut Site,
    trace: Trace,
}

impl Meter<'_> {
    /// Sleeps, and keeps the trace buffer from overflowing.
    async fn wait(&mut self, duration: Duration) -> io::Result<()> {
        let began = Instant::now();
        while let Some(left) = duration.checked_sub(began.elapsed()) {
            tokio::time::sleep(left.min(Duration::from_millis(200))).await;
            self.trace.totals()?;
        }
        Ok(())
    }

    /// Adds one replica in each round to a service on this box.
    async fn starts(&mut self, index: usize, rounds: u64) -> io::Result<StartCost> {
        // The step from one replica to two would also replace the first.
        let mut service = Service {
            index,
            arguments: "sleep, '1000000'".to_owned(),
            replicas: 2,
        };
        self.start(&service).await?;
        self.wait(CHECK_INTERVAL * 2).await?;
        let idle = self.window(CHECK_INTERVAL * 2, None).await?;
        let idle_rate = idle.on(index, |it| it.cpu_ms) / idle.seconds();
        let (mut cpu_ms, mut syncs, mut flushes) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..rounds {
            service.replicas += 1;
            let window = self.window(CHECK_INTERVAL, Some(&service)).await?;
            cpu_ms.push(window.on(index, |it| it.cpu_ms) - idle_rate * window.seconds());
            syncs.push(window.on(index, |it| it.syncs));
            flushes.push(window.flushes(index));
        }
        Ok(StartCost {
            cpu_ms: median(&cpu_ms),
            syncs: median(&syncs),
            flushes: median(&flushes),
        })
    }

    /// Applies the service, and waits for a new container on its box.
    async fn start(&mut self, service: &Service) -> io::Result<()> {
        let before = self.trace.totals()?[service.index].containers;
        let (file, began) = (service.project(), Instant::now());
        self.site
            .run("apply --force", "compose.yaml", file.as_bytes())
            .await?;
        while self.trace.totals()?[service.index].containers == before {
            if began.elapsed() > START_TIMEOUT {
                return Err(io::Error::other("a container did not start in time"));
            }
            self.wait(Duration::from_millis(200)).await?;
        }
        Ok(())
    }

    /// Measures for `duration`, and starts a container of `service` at the beginning.
    async fn window(
        &mut self,
        duration: Duration,
        service: Option<&Service>,
    ) -> io::Result<Window> {
        self.site.write_back()?;
        let first = self.sample()?;
        if let Some(service) = service {
            self.start(service).await?;
        }
        self.wait(duration.saturating_sub(first.at.elapsed()))
            .await?;
        let mut last = self.sample()?;
        // Pages that are still dirty count as written. The flushes of this write-back are not Shoal's.
        self.site.write_back()?;
        for (disk, clean) in last.disks.iter_mut().zip(self.site.disks()?) {
            disk.written = clean.written;
        }
        Ok(Window { first, last })
    }

    fn sample(&mut self) -> io::Result<Sample> {
        Ok(Sample {
            activity: self.trace.totals()?,
            at: Instant::now(),
            disks: self.site.disks()?,
            uplink: self.site.uplink()?,
        })
    }
}

struct Sample {
    at: Instant,
    activity: [Activity; BOXES],
    disks: [Disk; BOXES],
    uplink: f64,
}

/// The difference between two samples. An index selects a box.
struct Window {
    first: Sample,
    last: Sample,
}

impl Window {
    fn seconds(&self) -> f64 {
        (self.last.at - self.first.at).as_secs_f64()
    }

    fn daily(&self, amount: f64) -> f64 {
        amount * 86_400.0 / self.seconds()
    }

    fn on(&self, index: usize, count: fn(&Activity) -> f64) -> f64 {
        count(&self.last.activity[index]) - count(&self.first.activity[index])
    }

    fn mean(&self, count: fn(&Activity) -> f64) -> f64 {
        (0..SITE_BOXES)
            .map(|index| self.on(index, count))
            .sum::<f64>()
            / SITE_BOXES as f64
    }

    fn written(&self, index: usize) -> f64 {
        self.last.disks[index].written - self.first.disks[index].written
    }

    fn flushes(&self, index: usize) -> f64 {
        self.last.disks[index].flushes - self.first.disks[index].flushes
    }

    fn uplink(&self) -> f64 {
        self.last.uplink - self.first.uplink
    }
}
