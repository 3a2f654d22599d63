//! `shoal why` and `shoal status` count the same instances.

use shoal_auth::authorize::Sight;

use super::harness::id;
use super::{Cluster, service};

/// The healthy, the wanted and the unreachable instances of `/web`. Asserts that both commands report them.
fn counts(cluster: &mut Cluster) -> [u32; 3] {
    let (view, sight, id) = (cluster.current_view(), Sight::default(), id("/web"));
    let (inspector, row) = (
        cluster.inspector(&view, &sight),
        view.state.services.service(&id),
    );
    let why = inspector.instance_counts(&id, row.unwrap());
    let status = inspector.detail("web").unwrap().service.unwrap();
    let lost = status
        .instances
        .iter()
        .filter(|it| it.state == "unreachable");
    let found = [
        status.summary.healthy,
        status.summary.wanted,
        lost.count() as u32,
    ];
    assert_eq!([why.serving, why.wanted.unwrap(), why.unreachable], found);
    assert_eq!(status.summary.rollout.unwrap().updated, why.serving);
    found
}

#[test]
fn an_instance_on_a_disconnected_agent_is_not_healthy() {
    for keys in ["instances = 2", "instances = 'all'"] {
        let mut cluster = Cluster::new("");
        cluster.add("b");
        cluster.apply(&service("web", keys));
        assert_eq!(counts(&mut cluster), [2, 2, 0]);
        cluster.kill("b");
        let [healthy, _, unreachable] = counts(&mut cluster);
        assert_eq!((healthy, unreachable), (1, 1));
        cluster.revive("b");
        assert_eq!(counts(&mut cluster), [2, 2, 0]);
    }
}
