//! Downloads of agents whose site is a list in memory.

use std::pin::Pin;

use super::*;

#[derive(Debug)]
struct Lan(usize, Vec<Arc<Downloads>>);

impl Site for Lan {
    fn node(&self) -> NodeId {
        NodeId(self.0 as u128)
    }

    fn neighbours(&self) -> Vec<NodeId> {
        (0..self.1.len() as u128)
            .map(NodeId)
            .filter(|it| *it != self.node())
            .collect()
    }

    fn bandwidth(&self) -> u64 {
        0
    }

    fn ask(
        &self,
        node: NodeId,
        query: Query,
    ) -> Pin<Box<dyn Future<Output = Option<Answer>> + Send>> {
        let answer = self.1[node.0 as usize].answer(query);
        Box::pin(async move { Answer::decode(&answer.ok()?.encode()) })
    }
}

/// Makes these agents a site.
pub(crate) fn connect(all: &[Arc<Downloads>]) {
    for (position, one) in all.iter().enumerate() {
        one.join(Lan(position, all.to_vec()));
    }
}

const CONTENT: &[u8] = b"0123456789";

/// Sends one byte for each request, until its budget is spent.
struct Metered(usize);

impl Origin for Metered {
    async fn request(&mut self, sink: &mut Sink<'_, '_>) -> Result<bool, Failure> {
        self.0 = self.0.checked_sub(1).ok_or("cut".to_owned())?;
        sink.write(&[CONTENT[sink.offset() as usize]]).await?;
        tokio::task::yield_now().await;
        Ok(false)
    }
}

fn blob() -> Blob {
    Blob::new(
        Kind::Layer,
        &"registry",
        Some(&digest_of(CONTENT)),
        Some(10),
    )
}

/// The bytes that crossed the uplink, if the download succeeded.
async fn cost(agent: &Downloads, budget: usize) -> Option<usize> {
    let mut origin = Metered(budget);
    let entry = agent
        .obtain(&blob(), &mut origin, Retries::default())
        .await
        .ok()?;
    assert_eq!(fs::read(entry.path()).unwrap(), CONTENT);
    Some(budget - origin.0)
}

fn agents() -> (tempfile::TempDir, [Arc<Downloads>; 3]) {
    let home = tempfile::tempdir().unwrap();
    let all = ["a", "b", "c"].map(|it| Arc::new(Downloads::new(&home.path().join(it))));
    (home, all)
}

#[tokio::test]
async fn a_restart_keeps_the_synced_bytes_unless_they_are_damaged() {
    for (on_disk, expected) in [("0123", 6), ("0123\0\0", 6), ("01", 10), ("0x23", 16)] {
        let home = tempfile::tempdir().unwrap();
        assert_eq!(cost(&Downloads::new(home.path()), 4).await, None);
        let agent = Downloads::new(home.path());
        fs::write(agent.store.directory.join(blob().name()), on_disk).unwrap();
        assert_eq!(cost(&agent, 99).await, Some(expected), "{on_disk:?}");
        assert!(layers::names(&agent.store.directory).is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_continues_the_download_of_a_neighbour_once() {
    let (_home, all) = agents();
    assert_eq!(cost(&all[2], 4).await, None);
    connect(&all);
    let (a, b) = tokio::join!(cost(&all[0], 99), cost(&all[1], 99));
    assert_eq!(a.unwrap() + b.unwrap(), 6);
    assert_eq!(cost(&all[2], 0).await, Some(0));
    let other = Blob::new(
        Kind::Layer,
        &"another registry",
        Some(&digest_of(CONTENT)),
        Some(10),
    );
    assert!(all[2].copy_from_site(&other).await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_copy_is_passed_over() {
    for damaged in ["", "012", "012345678x", "0123456789x"] {
        let (_home, all) = agents();
        connect(&all);
        let any_size = Blob {
            size: None,
            ..blob()
        };
        all[0].share(&any_size, damaged.as_bytes()).unwrap();
        all[1].share(&blob(), CONTENT).unwrap();
        assert_eq!(cost(&all[2], 0).await, Some(0));
        assert_eq!(cost(&all[0], 0).await, Some(0));
    }
}

#[tokio::test]
async fn collection_spares_open_kept_and_recent_downloads_within_the_limit() {
    let (_home, [agent, ..]) = agents();
    let (store, none) = (&agent.store, &BTreeSet::new());
    assert_eq!(cost(&agent, 4).await, None);
    let open = store.open(&blob()).unwrap();
    store.collect(Duration::ZERO, none);
    drop(open);
    store.collect(Duration::ZERO, &BTreeSet::from([blob().name()]));
    store.collect(Duration::MAX, none);
    assert_eq!(store.holding(&blob().name()).length, 4);
    let large = File::create(store.directory.join("large")).unwrap();
    large.set_len(limits::DOWNLOAD_BYTES).unwrap();
    large
        .set_modified(std::time::SystemTime::now() + limits::DOWNLOAD_GRACE)
        .unwrap();
    store.collect(Duration::MAX, none);
    assert_eq!(Vec::from_iter(layers::names(&store.directory)), ["large"]);
    store.collect(Duration::ZERO, none);
    assert!(layers::names(&store.directory).is_empty());
}
