//! Runs the controller that announces services as serversets.

use shoal_controllers::serversets::{Endpoint, Serversets};
use shoal_master::State;
use shoal_master_shell::controllers::Driver;
use shoal_routes::table::Deriver;

/// Keeps the serversets below the path `root` until it is dropped.
pub async fn run(driver: Driver, root: String) {
    let new = || Serversets::new(root.clone(), endpoints);
    let driving = driver.run(new, |error, _| {
        tracing::warn!(%error, "cannot update a serverset");
    });
    driving.await;
}

fn endpoints(state: &State) -> Vec<Endpoint> {
    let all = Deriver::external().endpoints(state).into_iter();
    let announced = all.filter(|it| it.exposure.serverset).map(|it| Endpoint {
        service: it.service,
        name: it.name,
        backends: it.instances.into_iter().zip(it.backends).collect(),
    });
    announced.collect()
}
