//! An agent's state machine: follows the tables of one master, and keeps its report on all of them.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_api::{HostPort, Instant, Prng};

use crate::backoff::Backoff;
use crate::limits::{REDIAL_MAX, REDIAL_MIN, REPORT_LINGER};
use crate::table::{Table, Version};
use crate::wire::{FeedRequest, FeedResponse};

/// The client of one connection purpose.
///
/// - It has at most one link to each master, and at most one link carries tables.
/// - Any other link exists only while the report is not empty, and for [`REPORT_LINGER`] afterwards.
/// - Tables arrive only on a link that was dialled after the previous such link had closed.
#[derive(Debug)]
pub struct Client {
    tables: Vec<Table>,
    report: Bytes,
    number: u64,
    /// When the links that carry an empty report close.
    linger_until: Option<Instant>,
    masters: Vec<Master>,
    /// Paces the links that carry tables.
    retry: Retry,
    last_link: u64,
    rng: Prng,
    outputs: VecDeque<Output>,
}

/// Identifies a connection within one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

/// An event for a [`Client`].
#[derive(Clone, Debug)]
pub enum Input {
    /// The live masters, the preferred one first. Links to other masters close: a frozen one never closes them itself.
    Masters(Vec<HostPort>),
    /// The agent's report. It is sent even if it equals the last one.
    Report(Bytes),
    /// A master's message.
    Received(LinkId, FeedResponse),
    /// A dial failed, or a connection ended.
    Closed(LinkId),
    /// The network was down, so any link may have broken unnoticed.
    Reconnect,
    /// The deadline has passed.
    Wake,
}

/// What the shell of a [`Client`] must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Connect, and send the request.
    Dial(LinkId, HostPort, FeedRequest),
    /// Send the request. It may replace one that is not sent yet.
    Send(LinkId, FeedRequest),
    /// Release the link. Each one ends with this output.
    Close(LinkId),
    /// Use the new content of the table at this position.
    Changed(u32, Table),
}

#[derive(Debug)]
struct Master {
    address: HostPort,
    link: Option<Link>,
    failed_at: Option<Instant>,
    /// Paces the links that carry only reports.
    retry: Retry,
}

#[derive(Debug)]
struct Link {
    id: LinkId,
    dialled_at: Instant,
    /// Empty if it carries only reports.
    versions: Vec<Version>,
}

#[derive(Debug)]
struct Retry {
    at: Instant,
    backoff: Backoff,
}

impl Retry {
    fn new(rng: &mut Prng) -> Retry {
        let backoff = Backoff::new(REDIAL_MIN, REDIAL_MAX, Prng::new(rng.next_u64()));
        Retry {
            at: Instant::ZERO,
            backoff,
        }
    }

    fn postpone(&mut self, now: Instant, failed: &Link) {
        if now.since(failed.dialled_at) > REDIAL_MAX {
            self.backoff.reset();
        }
        self.at = now + self.backoff.pause();
    }
}

impl Master {
    fn is_followed(&self) -> bool {
        self.link.as_ref().is_some_and(|it| !it.versions.is_empty())
    }
}

impl Client {
    /// Starts from the stored tables. Without tables it only reports.
    pub fn new(tables: Vec<Table>, mut rng: Prng) -> Client {
        Client {
            tables,
            report: Bytes::new(),
            number: 0,
            linger_until: None,
            masters: Vec::new(),
            retry: Retry::new(&mut rng),
            last_link: 0,
            rng,
            outputs: VecDeque::new(),
        }
    }

    /// Handles an event. Events of closed links are ignored.
    pub fn step(&mut self, now: Instant, input: Input) {
        match input {
            Input::Masters(addresses) => self.set_masters(now, addresses),
            Input::Report(report) => self.set_report(now, report),
            Input::Received(link, response) => self.receive(now, link, &response),
            Input::Closed(link) => {
                if let Some(master) = self.master_of(link) {
                    self.fail(now, master);
                }
            }
            Input::Reconnect => {
                for master in 0..self.masters.len() {
                    self.close(master);
                }
            }
            Input::Wake => {}
        }
        if self.linger_until.take_if(|at| *at <= now).is_some() {
            for master in 0..self.masters.len() {
                if !self.masters[master].is_followed() {
                    self.close(master);
                }
            }
        }
        if let Some(master) = self.next_source().filter(|_| self.retry.at <= now) {
            // A master confirms that it is current only for a new connection.
            self.close(master);
            self.dial(
                now,
                master,
                self.tables.iter().map(Table::version).collect(),
            );
        }
        for master in 0..self.masters.len() {
            if self.report_due(master).is_some_and(|at| at <= now) {
                self.dial(now, master, Vec::new());
            }
        }
    }

    /// The next thing to do. Drain these after each step.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When it next needs [`Input::Wake`].
    pub fn next_deadline(&self) -> Option<Instant> {
        let reports = (0..self.masters.len()).filter_map(|it| self.report_due(it));
        reports
            .chain(self.next_source().map(|_| self.retry.at))
            .chain(self.linger_until)
            .min()
    }

    /// If a master must be followed and none is: the one whose last failure is the oldest.
    fn next_source(&self) -> Option<usize> {
        if self.tables.is_empty() || self.masters.iter().any(Master::is_followed) {
            return None;
        }
        (0..self.masters.len()).min_by_key(|it| self.masters[*it].failed_at)
    }

    fn report_due(&self, master: usize) -> Option<Instant> {
        let master = &self.masters[master];
        (master.link.is_none() && !self.report.is_empty()).then_some(master.retry.at)
    }

    fn master_of(&self, link: LinkId) -> Option<usize> {
        self.masters
            .iter()
            .position(|it| it.link.as_ref().is_some_and(|it| it.id == link))
    }

    fn set_masters(&mut self, now: Instant, addresses: Vec<HostPort>) {
        for master in 0..self.masters.len() {
            if !addresses.contains(&self.masters[master].address) {
                self.fail(now, master);
            }
        }
        let mut known = std::mem::take(&mut self.masters);
        for address in addresses {
            if let Some(position) = known.iter().position(|it| it.address == address) {
                self.masters.push(known.swap_remove(position));
            } else if self.masters.iter().all(|it| it.address != address) {
                let retry = Retry::new(&mut self.rng);
                self.masters.push(Master {
                    address,
                    link: None,
                    failed_at: None,
                    retry,
                });
            }
        }
    }

    fn set_report(&mut self, now: Instant, report: Bytes) {
        self.linger_until = report.is_empty().then(|| now + REPORT_LINGER);
        (self.report, self.number) = (report, self.number + 1);
        for master in 0..self.masters.len() {
            if let Some(link) = &self.masters[master].link {
                self.outputs
                    .push_back(Output::Send(link.id, self.request(link)));
            }
        }
    }

    fn receive(&mut self, now: Instant, link: LinkId, response: &FeedResponse) {
        let master = self
            .master_of(link)
            .filter(|it| self.masters[*it].is_followed());
        let Some((master, table)) = master.zip(self.tables.get_mut(response.table as usize)) else {
            return;
        };
        let before = table.version();
        if table.apply(&response.update).is_err() {
            self.fail(now, master);
        } else if table.version() != before {
            self.outputs
                .push_back(Output::Changed(response.table, table.clone()));
        }
    }

    fn request(&self, link: &Link) -> FeedRequest {
        FeedRequest {
            versions: link.versions.clone(),
            number: self.number,
            report: self.report.clone(),
        }
    }

    fn dial(&mut self, now: Instant, master: usize, versions: Vec<Version>) {
        self.last_link += 1;
        let link = Link {
            id: LinkId(self.last_link),
            dialled_at: now,
            versions,
        };
        let address = self.masters[master].address.clone();
        self.outputs
            .push_back(Output::Dial(link.id, address, self.request(&link)));
        let replaced = self.masters[master].link.replace(link);
        assert!(replaced.is_none(), "a master has at most one link");
    }

    fn close(&mut self, master: usize) -> Option<Link> {
        let link = self.masters[master].link.take()?;
        self.outputs.push_back(Output::Close(link.id));
        Some(link)
    }

    fn fail(&mut self, now: Instant, master: usize) {
        let Some(link) = self.close(master) else {
            return;
        };
        self.masters[master].failed_at = Some(now);
        self.masters[master].retry.postpone(now, &link);
        if !link.versions.is_empty() {
            self.retry.postpone(now, &link);
        }
    }
}
