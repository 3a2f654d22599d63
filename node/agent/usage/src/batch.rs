//! The stored form of up to ten samples, and how a sample follows from two readings.
//!
//! A sample holds totals and peaks, never rates. Samples therefore merge without loss, both into a minute and into
//! the step of a query. They carry the uptime and not the calendar time, which `timeline` derives.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use prost::Message;

use crate::limits;
use crate::reading::{Reading, minute_of};

/// When a batch was recorded.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Header {
    #[prost(fixed64, tag = "1")]
    pub boot: u64,
    /// The calendar time of the boot, by the clock at the last reading.
    #[prost(sint64, tag = "2")]
    pub epoch: i64,
    /// The minutes of uptime of the first and of the last sample.
    #[prost(uint32, tag = "3")]
    pub first: u32,
    #[prost(uint32, tag = "4")]
    pub last: u32,
    /// The time that its samples cover.
    #[prost(uint64, tag = "5")]
    pub millis: u64,
}

/// Decodes only the header of a [`Batch`].
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Head {
    #[prost(message, required, tag = "1")]
    pub header: Header,
}

/// Samples of one boot. The `offset` of each counts minutes from [`Header::first`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Batch {
    #[prost(message, required, tag = "1")]
    pub header: Header,
    #[prost(message, repeated, tag = "2")]
    pub host: Vec<HostSample>,
    #[prost(btree_map = "string, message", tag = "3")]
    pub filesystems: BTreeMap<String, FilesystemSamples>,
    #[prost(btree_map = "string, message", tag = "4")]
    pub services: BTreeMap<String, ServiceSamples>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct FilesystemSamples {
    #[prost(message, repeated, tag = "1")]
    pub samples: Vec<FilesystemSample>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ServiceSamples {
    #[prost(message, repeated, tag = "1")]
    pub samples: Vec<ServiceSample>,
}

/// What the three kinds of samples share.
pub(crate) trait Sample: Copy {
    fn offset(&self) -> u32;

    /// Adds the totals, and keeps the higher peaks.
    fn merge(&mut self, other: &Self);
}

/// Declares a sample. Each field names the function that merges it.
macro_rules! sample {
    ($name:ident { $($(#[$attribute:meta])* $field:ident: $kind:ty => $merge:path,)* }) => {
        #[derive(Clone, Copy, PartialEq, Message)]
        pub(crate) struct $name {
            #[prost(uint32, tag = "1")]
            pub offset: u32,
            $($(#[$attribute])* pub $field: $kind,)*
        }

        impl Sample for $name {
            fn offset(&self) -> u32 {
                self.offset
            }

            fn merge(&mut self, other: &Self) {
                $(self.$field = $merge(self.$field, other.$field);)*
            }
        }
    };
}

fn sum(one: u64, other: u64) -> u64 {
    one.saturating_add(other)
}

fn sum_known(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).reduce(sum)
}

sample!(HostSample {
    #[prost(uint64, tag = "2")] millis: u64 => sum,
    #[prost(uint32, tag = "3")] cpus: u32 => Ord::max,
    #[prost(uint64, tag = "4")] cpu_millis: u64 => sum,
    #[prost(uint32, tag = "5")] load_hundredths: u32 => Ord::max,
    #[prost(uint64, tag = "6")] memory_total_kib: u64 => Ord::max,
    #[prost(uint64, tag = "7")] memory_kib: u64 => Ord::max,
    #[prost(uint64, tag = "8")] swap_kib: u64 => Ord::max,
    #[prost(uint64, optional, tag = "9")] cpu_stalled_millis: Option<u64> => sum_known,
    #[prost(uint64, optional, tag = "10")] memory_stalled_millis: Option<u64> => sum_known,
    #[prost(uint64, optional, tag = "11")] io_stalled_millis: Option<u64> => sum_known,
    #[prost(uint64, tag = "12")] read_bytes: u64 => sum,
    #[prost(uint64, tag = "13")] written_bytes: u64 => sum,
    #[prost(uint64, tag = "14")] received_bytes: u64 => sum,
    #[prost(uint64, tag = "15")] transmitted_bytes: u64 => sum,
    #[prost(sint32, optional, tag = "16")] celsius_tenths: Option<i32> => Ord::max,
});

sample!(FilesystemSample {
    #[prost(uint64, tag = "2")] size_mib: u64 => Ord::max,
    #[prost(uint32, tag = "3")] used_thousandths: u32 => Ord::max,
    #[prost(uint32, optional, tag = "4")] inodes_thousandths: Option<u32> => Ord::max,
});

sample!(ServiceSample {
    #[prost(uint64, tag = "2")] cpu_millis: u64 => sum,
    #[prost(uint64, tag = "3")] memory_kib: u64 => Ord::max,
    #[prost(uint32, tag = "4")] tasks: u32 => Ord::max,
});

impl Batch {
    /// An empty batch that begins with the interval between two readings.
    pub fn starting(before: &Reading, now: &Reading) -> Batch {
        let header = Header {
            boot: now.clock.boot,
            first: minute_between(before, now),
            ..Header::default()
        };
        Batch {
            header,
            ..Batch::default()
        }
    }

    /// Adds the interval between two readings. Returns whether it has room for all services.
    pub fn add(&mut self, before: &Reading, now: &Reading) -> bool {
        let host = host_sample(before, now);
        self.header.last = minute_between(before, now);
        self.header.epoch = now.clock.epoch();
        self.header.millis += host.millis;
        let offset = self.header.last - self.header.first;
        append(&mut self.host, HostSample { offset, ..host });
        for it in &now.host.filesystems {
            let sample = FilesystemSample {
                offset,
                size_mib: it.size_bytes >> 20,
                used_thousandths: used(it.available_bytes, it.size_bytes).unwrap_or(0),
                inodes_thousandths: used(it.inodes_free, it.inodes),
            };
            if let Some(own) = entry(&mut self.filesystems, &it.mountpoint, limits::FILESYSTEMS) {
                append(&mut own.samples, sample);
            }
        }
        let mut has_room = true;
        for (service, sample) in service_samples(before, now, host.millis * u64::from(host.cpus)) {
            match entry(&mut self.services, service, limits::SERVICES) {
                Some(own) => append(&mut own.samples, ServiceSample { offset, ..sample }),
                None => has_room = false,
            }
        }
        has_room
    }
}

/// The entry with a name. `None` if it is new and the map has `limit` entries.
pub(crate) fn entry<'a, T: Default>(
    map: &'a mut BTreeMap<String, T>,
    name: &str,
    limit: usize,
) -> Option<&'a mut T> {
    if map.len() < limit && !map.contains_key(name) {
        map.insert(name.to_owned(), T::default());
    }
    map.get_mut(name)
}

fn append<T: Sample>(samples: &mut Vec<T>, sample: T) {
    match samples.last_mut() {
        Some(last) if last.offset() == sample.offset() => last.merge(&sample),
        Some(_) | None => samples.push(sample),
    }
}

/// Periodic readings come just after a minute has ended, so the middle of the interval decides.
fn minute_between(before: &Reading, now: &Reading) -> u32 {
    minute_of((before.clock.uptime + now.clock.uptime) / 2)
}

/// In thousandths, rounded up.
fn used(free: u64, total: u64) -> Option<u32> {
    let used = u128::from(total.saturating_sub(free)) * 1000;
    (total > 0).then(|| used.div_ceil(total.into()) as u32)
}

/// The growth of a counter of seconds, in milliseconds. It is 0 if the counter was reset.
fn growth(before: f64, now: f64) -> u64 {
    ((now - before) * 1e3).round() as u64
}

/// The growth of one counter of all devices. A new device counts from its second reading.
fn transferred<const N: usize>(
    before: &BTreeMap<String, [u64; N]>,
    now: &BTreeMap<String, [u64; N]>,
    at: usize,
) -> u64 {
    let grown = |(name, now): (&String, &[u64; N])| now[at].checked_sub(before.get(name)?[at]);
    now.iter().filter_map(grown).fold(0, sum)
}

fn host_sample(before: &Reading, now: &Reading) -> HostSample {
    let millis = (now.clock.uptime - before.clock.uptime).as_millis() as u64;
    let (before, now) = (&before.host, &now.host);
    let busy = |[user, system, ..]: [f64; 5]| user + system;
    let stalled = |at: usize| {
        Some(growth(
            before.stalled_seconds[at]?,
            now.stalled_seconds[at]?,
        ))
    };
    let [total, available, swap_total, swap_free] = now.memory_bytes.map(|it| it / 1024);
    HostSample {
        offset: 0,
        millis,
        cpus: now.cpus,
        cpu_millis: growth(busy(before.cpu_seconds), busy(now.cpu_seconds)),
        load_hundredths: (now.load[0] * 100.0).round() as u32,
        memory_total_kib: total,
        memory_kib: total.saturating_sub(available),
        swap_kib: swap_total.saturating_sub(swap_free),
        cpu_stalled_millis: stalled(0),
        memory_stalled_millis: stalled(1),
        io_stalled_millis: stalled(2),
        read_bytes: transferred(&before.disks, &now.disks, 0),
        written_bytes: transferred(&before.disks, &now.disks, 1),
        received_bytes: transferred(&before.interfaces, &now.interfaces, 0),
        transmitted_bytes: transferred(&before.interfaces, &now.interfaces, 1),
        celsius_tenths: now.sensors.values().map(|it| (it * 10.0) as i32).max(),
    }
}

/// The services with the most memory first. None has used more CPU time than the host's `capacity_millis`.
fn service_samples<'a>(
    before: &Reading,
    now: &'a Reading,
    capacity_millis: u64,
) -> Vec<(&'a str, ServiceSample)> {
    let mut services: BTreeMap<&str, ServiceSample> = BTreeMap::new();
    for (pid, process) in now.processes.iter().flatten() {
        // A process is new only if the previous reading would have had it.
        let earlier = before
            .processes
            .as_ref()
            .map_or(process.cpu_seconds, |all| {
                all.get(pid).map_or(0.0, |it| it.cpu_seconds)
            });
        let own = services.entry(process.service.as_str()).or_default();
        own.cpu_millis = sum(own.cpu_millis, growth(earlier, process.cpu_seconds));
        own.cpu_millis = own.cpu_millis.min(capacity_millis);
        own.memory_kib += process.memory_bytes / 1024;
        own.tasks += 1;
    }
    let mut services = Vec::from_iter(services);
    services.sort_by_key(|(_, it)| Reverse(it.memory_kib));
    services
}
