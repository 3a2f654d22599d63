//! Scans the named volumes for database files whenever one of their tasks reports a status, and when a scan is due.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use shoal_volumes::Databases;
use shoal_volumes::limits::{DATABASE_PAUSE_MAX, DATABASE_PAUSE_MIN};

use super::handle::AgentHandle;

impl AgentHandle {
    /// Calls `report` after each scan, until the agent stops.
    pub async fn watch_databases(self, report: impl Fn(&Databases)) -> Option<()> {
        let mut databases = Databases::new(self.trash.named_directory());
        let (mut status, mut before) = (self.status.clone(), BTreeMap::new());
        loop {
            let sent = status.borrow_and_update().counters.updates_sent;
            let (mut latest, mut active) = (BTreeMap::new(), BTreeSet::new());
            for mut task in self.view().await?.tasks {
                let (key, update) = (&task.assignment.key, task.updates.pop());
                let volumes = task.assignment.spec.named_volumes();
                if !volumes.is_empty() && !task.forgotten {
                    if before.get(key) != Some(&update) {
                        active.extend(volumes.iter().map(|it| it.name.to_string()));
                    }
                    latest.insert(key.clone(), update);
                }
            }
            before = latest;
            let scan = tokio::task::spawn_blocking(move || {
                databases.refresh(Instant::now(), &active);
                databases
            });
            databases = scan.await.ok()?;
            report(&databases);
            tokio::time::sleep(DATABASE_PAUSE_MIN).await;
            let due = databases.next_deadline();
            let due = due.unwrap_or_else(|| Instant::now() + DATABASE_PAUSE_MAX);
            let change = status.wait_for(|it| it.counters.updates_sent != sent);
            if let Ok(Err(_)) = tokio::time::timeout_at(due.into(), change).await {
                return None;
            }
        }
    }
}
