//! What one job uses: the ledger, the agents and the target. A job runs on a blocking thread.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use shoal_api::{AgentId, Term};
use shoal_controllers::offsite::{LEDGER, TargetRecord};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, State, View, site_settings};
use shoal_master_shell::backups::offsite::target_of;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::read;
use shoal_pki::ClusterKey;
use shoal_repository::wire::escape;
use shoal_repository::{CachedReads, Repository, Store};
use shoal_serve_core::state::Api;
use tokio::runtime::Handle;

use super::super::copy::Copier;
use super::{NO_TARGET, PAUSED, change, failure};

/// The context of one job.
#[derive(Clone, Debug)]
pub(in crate::v1) struct Session {
    pub copier: Copier,
    /// As at the start of the job.
    pub target: TargetRecord,
    pub runtime: Handle,
    pub key: ClusterKey,
    /// The term in which this master led at the start of the job.
    term: Option<Term>,
    /// Whether a write has failed for lack of room.
    was_full: Arc<AtomicBool>,
}

impl Session {
    pub async fn new(api: &Api, master: &Mailbox) -> io::Result<Session> {
        let term = api
            .board
            .leadership()
            .filter(|it| it.leading)
            .map(|it| it.term);
        let state = read(master).await.map_err(failure)?;
        let key = api.trust.get().and_then(|it| it.cluster_key()).cloned();
        let (target, key) = TargetRecord::of(&state.records)
            .zip(key)
            .ok_or_else(|| failure(NO_TARGET))?;
        let copier = Copier {
            tunnels: api.tunnels.clone(),
            master: master.clone(),
        };
        Ok(Session {
            copier,
            target,
            runtime: Handle::current(),
            key,
            term,
            was_full: Arc::default(),
        })
    }

    pub fn ask(&self, request: Request) -> io::Result<Answer> {
        let answer = self.runtime.block_on(self.copier.master.ask(request));
        if let Answer::Refused(refused) = answer {
            return Err(failure(refused));
        }
        Ok(answer)
    }

    pub fn view(&self) -> io::Result<View> {
        let Answer::State(view) = self.ask(Request::Read)? else {
            return Err(failure("no leader answered"));
        };
        Ok(view)
    }

    /// Confirms with the quorum that this master still leads and that the target is the same. Returns whether it is paused.
    fn confirm(&self) -> io::Result<bool> {
        let view = self.view()?;
        TargetRecord::of(&view.state.records)
            .filter(|it| Some(view.term) == self.term && it.encrypted == self.target.encrypted)
            .map(|it| it.is_paused(view.state.incarnation()))
            .ok_or_else(|| failure("the leader or the target has changed"))
    }

    pub fn may_write(&self) -> io::Result<()> {
        match self.confirm()? {
            true => Err(failure(PAUSED)),
            false => Ok(()),
        }
    }

    /// Records a result of the leader.
    pub fn record(
        &self,
        mut edit: impl FnMut(&mut TargetRecord, &Records, &mut Transaction),
    ) -> io::Result<()> {
        self.confirm()?;
        self.runtime
            .block_on(change(&self.copier.master, |it, records, writes| {
                if it.encrypted == self.target.encrypted {
                    edit(it, records, writes);
                }
            }))
    }

    /// Whether the target has refused a write for lack of room since the last call.
    pub fn take_full(&self) -> bool {
        self.was_full.swap(false, Ordering::Relaxed)
    }

    pub fn repositories(&self) -> io::Result<Vec<String>> {
        Ok(TargetRecord::of(&self.view()?.state.records)
            .unwrap_or_default()
            .repositories)
    }

    pub fn open(&self, name: &str) -> io::Result<Repository> {
        Repository::open(&self.store()?, name, &self.key.text())
    }

    /// Lists a repository's backups, for reading only.
    pub fn browse(&self, name: &str) -> io::Result<Repository> {
        let store: Arc<dyn Store> = Arc::new(CachedReads(self.store()?));
        Repository::browse(&store, name, &self.key.text())
    }

    /// Opens or creates a repository. It refuses a target that lacks the ledger's repository, such
    /// as an unmounted directory.
    pub fn create(&self, name: &str) -> io::Result<Repository> {
        let store = self.store()?;
        if store.list(&format!("{LEDGER}/keys"))?.is_empty() {
            return Err(failure(
                "the target is empty; mount it, or run `shoal backup set` again",
            ));
        }
        let repository = Repository::create(&store, name, &self.key.text())?;
        if self.repositories()?.iter().all(|it| it != name) {
            self.record(|it, _, _| it.repositories.push(name.to_owned()))?;
        }
        Ok(repository)
    }

    fn store(&self) -> io::Result<Arc<dyn Store>> {
        Ok(Arc::new(Fenced(
            target_of(&self.target, &self.key)?.open()?,
            self.clone(),
        )))
    }
}

/// Asks the quorum before each write, so a deposed leader completes at most one.
#[derive(Debug)]
struct Fenced(Arc<dyn Store>, Session);

impl Store for Fenced {
    fn get(&self, name: &str, range: Option<Range<usize>>) -> io::Result<Vec<u8>> {
        self.0.get(name, range)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.1.may_write()?;
        let result = self.0.put(name, bytes);
        let is_full = result.as_ref().is_err_and(shoal_repository::is_full);
        self.1.was_full.fetch_or(is_full, Ordering::Relaxed);
        result
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.1.may_write()?;
        self.0.delete(name)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        self.0.list(directory)
    }
}

/// The only repository of volumes with which a registered agent exchanges data.
pub(in crate::v1) fn repository_of(state: &State, agent: AgentId) -> Option<String> {
    let site = state.offers.agent(agent)?.info.site();
    Some(site.map_or_else(
        || "volumes".to_owned(),
        |site| format!("sites/{}", escape(&site)),
    ))
}

/// The limit of an agent's site in bytes per second, or 0.
pub(super) fn bandwidth(state: &State, agent: AgentId) -> u64 {
    let site = state.offers.agent(agent).and_then(|row| row.info.site());
    site.map_or(0, |site| site_settings::of(&state.records, &site).bandwidth)
}
