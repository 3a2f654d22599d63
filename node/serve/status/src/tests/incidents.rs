//! The problems as the controller of notifications reads them.

use shoal_auth::authorize::Sight;
use shoal_controllers::problems::Problem;

use super::{Cluster, VOLUME, service};

fn incident(cluster: &mut Cluster, condition: &str) -> Problem {
    let (view, sight) = (cluster.current_view(), Sight::default());
    let mut all = cluster.inspector(&view, &sight).incidents();
    all.retain(|it| it.condition == condition);
    assert_eq!(all.len(), 1, "{condition}");
    all.remove(0)
}

#[test]
fn a_degraded_service_has_the_topic_of_one_that_is_down() {
    let mut cluster = Cluster::new("");
    cluster.add("b");
    let spread = "instances = 2\nconstraints = ['unique hostname']";
    cluster.apply(&service("web", spread));
    cluster.kill("b");
    let degraded = incident(&mut cluster, "service_degraded");
    assert!(degraded.silences.is_empty());
    cluster.kill("a");
    assert_eq!(incident(&mut cluster, "service_down").topic, degraded.topic);
    let dead = incident(&mut cluster, "agent_disconnected");
    assert_eq!((dead.objects.len(), &dead.silences), (2, &dead.objects));
}

#[test]
fn a_dark_site_silences_its_agents_and_its_services() {
    let mut cluster = Cluster::new("site:shop");
    cluster.apply(&(service("till", "site = 'shop'") + &service("db", VOLUME)));
    cluster.add("b");
    cluster.kill("a");
    let silent = incident(&mut cluster, "site_dark").silences;
    let names = Vec::from_iter(silent.iter().map(|it| it.name.as_str()));
    assert_eq!(names, ["shop", "a", "/till"]);
}
