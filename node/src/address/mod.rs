//! Waits for the address of `bind`, and notices when it changes.
//!
//! A node keeps one address for as long as it runs. To move, it stops as for any restart, which leaves its tasks
//! running, and executes itself again.

pub mod contexts;
mod follower;
pub mod restart;

use std::io;
use std::net::IpAddr;

use shoal_config::Loaded;
use shoal_config::bind::Bind;
use shoal_config::node::NodeConfig;
use shoal_config::settings::flags::NodeFlags;
use shoal_config::settings::layers::Layers;
use shoal_disk::DataDirectory;
use shoal_host::failure::{Exit, Failure};
use tokio::net::UdpSocket;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::{limits, systemd};
use follower::{Follower, Step};

/// Returns the settings once the machine has the address of `bind`.
///
/// # Errors
/// The settings are invalid with that address.
pub async fn wait(layers: Layers) -> Result<Loaded, Failure> {
    let (start, mut reminder) = (Instant::now(), Reminder::default());
    loop {
        let loaded = shoal_config::provisional(layers.clone())?;
        let why = match loaded.absent_address() {
            Some(problem) => Failure::new(Exit::Failed, problem.error, problem.hint),
            None if start.elapsed() < limits::ADDRESS_GRACE && expects_ipv4(&loaded) => {
                let hint = "without an IPv4 address, the node soon starts with IPv6";
                Failure::new(Exit::Failed, "the interface has no IPv4 address yet", hint)
            }
            None => return Ok(loaded),
        };
        systemd::waiting(&format!("waiting for an address: {why}"));
        reminder.warn("waiting for an address", &why);
        sleep(limits::ADDRESS_POLL).await;
    }
}

/// Whether a node that last ran with IPv4 finds only IPv6. Router advertisements often precede the DHCP lease.
fn expects_ipv4(loaded: &Loaded) -> bool {
    let last = || {
        DataDirectory::hold(&loaded.settings.data)
            .ok()?
            .last_address()
    };
    matches!(loaded.settings.bind, Some(Bind::Interface(_, None)))
        && loaded.address.is_some_and(|it| it.is_ipv6())
        && !restart::is_restarted()
        && last().is_some_and(|it| it.is_ipv4())
}

/// Returns once the node should restart, because `bind` resolves to a different address than the
/// one in use.
pub async fn changed(flags: &NodeFlags, used: Option<(Bind, IpAddr)>) {
    let Some((bind, from)) = used.filter(|(_, address)| !address.is_loopback()) else {
        return std::future::pending().await;
    };
    let changes = subscribe().inspect_err(|error| {
        tracing::warn!(%error, "cannot subscribe to address changes; polling instead");
    });
    let (mut follower, mut reminder) = (Follower::new(from), Reminder::default());
    loop {
        // Listing the interfaces waits for the kernel's network lock.
        let listed = bind.clone();
        let found = spawn_blocking(move || listed.matches()).await;
        let found = found.expect("listing addresses does not panic");
        match found.map(|found| follower.step(Instant::now(), found)) {
            Ok(Step::Stay) => {
                if reminder.0.take().is_some() {
                    tracing::info!(address = %from, "the node has its address again");
                }
                if let Ok(changes) = &changes {
                    next_change(changes).await;
                }
            }
            Ok(Step::Wait) => reminder.warn("the node has lost its address", &bind.absence()),
            Ok(Step::Move(to)) => match check_start(flags.clone()).await {
                Ok(()) => {
                    tracing::info!(%from, %to, "the address has changed; restarting the node, tasks keep running");
                    return;
                }
                Err(why) => reminder.warn("cannot restart at the new address", &why),
            },
            Err(why) => reminder.warn("cannot follow the address", &why),
        }
        sleep(limits::ADDRESS_POLL).await;
    }
}

/// Checks the configuration, which a restart reads again. An invalid one would stop the node permanently.
pub async fn check_start(flags: NodeFlags) -> Result<(), Failure> {
    let check = move || NodeConfig::of(shoal_config::load(&flags)?.settings).map(drop);
    spawn_blocking(check)
        .await
        .expect("reading a file does not panic")
}

/// Opens a socket that becomes readable when any address changes.
fn subscribe() -> io::Result<UdpSocket> {
    let socket = shoal_netlink::route::address_changes()?;
    // Tokio has no netlink socket type. `UdpSocket` can receive from any datagram socket.
    UdpSocket::from_std(socket.into())
}

/// Waits for a notification, and discards all that are queued. An error, such as an overflow, counts as one.
async fn next_change(socket: &UdpSocket) {
    let _any = socket.recv(&mut [0]).await;
    while socket.try_recv(&mut [0]).is_ok() {}
}

/// Logs a lasting problem when it changes, and at intervals.
#[derive(Debug, Default)]
struct Reminder(Option<(Instant, String)>);

impl Reminder {
    fn warn(&mut self, what: &str, why: &Failure) {
        let text = why.to_string();
        let is_due = |(at, last): &(Instant, String)| {
            *last != text || at.elapsed() >= limits::ADDRESS_REMINDER
        };
        if self.0.as_ref().is_none_or(is_due) {
            tracing::warn!(hint = why.hint, "{what}: {}", why.error);
            self.0 = Some((Instant::now(), text));
        }
    }
}
