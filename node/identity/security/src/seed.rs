//! Commits the records that `shoal cluster init` or `shoal cluster restore` left in the trust store.

use shoal_master::Refused;
use shoal_master_shell::records;
use shoal_pki::Authority;
use shoal_pki::records::CommittedSeed;

use crate::limits;
use crate::master::Master;

/// Returns once the seed is committed, or if there is none. It waits for a quorum.
pub async fn commit(master: &Master) {
    let seed = match master.trust.seed() {
        Ok(Some(seed)) => seed,
        Ok(None) => return,
        Err(error) => return tracing::error!(%error, "cannot read the cluster's first records"),
    };
    let domain = master.trust.current().bundle.authority.domain.clone();
    let mut attempts = 0_u32;
    loop {
        let committed = records::update(&master.mailbox, |records, transaction| {
            if Authority::of(records).is_ok_and(|authority| authority.domain != domain) {
                return Err(());
            }
            if records.get::<CommittedSeed>(&seed.id).is_none() {
                transaction.append(&seed.writes);
                transaction.put(&seed.id, &CommittedSeed {});
            }
            Ok(())
        });
        match committed.await {
            Ok(Ok(())) => break,
            Ok(Err(())) => {
                let hint = "run `shoal cluster init` on one master only; stop this node, delete the directory \
                            `tls` in its data directory, and run `shoal cluster join`";
                return tracing::error!(hint, "the cluster already has another CA");
            }
            // A new cluster reaches its format level one entry after it is founded.
            Err(error @ Refused::NeedsLevel(_)) => {
                attempts += 1;
                if attempts == 10 {
                    tracing::warn!(%error, "cannot store the cluster's CA yet");
                }
            }
            Err(_) => {}
        }
        tokio::time::sleep(limits::SEED_RETRY).await;
    }
    if let Err(error) = master.trust.remove_seed() {
        tracing::warn!(%error, "cannot delete the cluster's first records");
    }
}
