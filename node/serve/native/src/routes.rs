//! Keeps the routes that a master offers to agents equal to its applied state.

use std::sync::Arc;
use std::time::Instant;

use shoal_api::Index;
use shoal_controllers::Inputs;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::networks::Pool;
use shoal_master::{Answer, Request, State};
use shoal_peer::Connection;
use shoal_proxy::setup::Settings;
use shoal_routes::limits::{ROUTES_ARRIVALS, ROUTES_INTERVAL, ROUTES_LEADERLESS};
use shoal_routes::table::{self, Deriver};
use shoal_serve_core::state::Api;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// Starts to serve routes until `stop` is set. Returns the queue for agents' connections.
pub fn start(api: &Arc<Api>, stop: &Stop) -> mpsc::Sender<Connection> {
    let (sender, connections) = mpsc::channel(ROUTES_ARRIVALS);
    let (api, mut stop) = (Arc::clone(api), stop.clone());
    tokio::spawn(async move {
        tokio::select! {
            () = run(&api, connections) => {}
            () = crate::networks::register_tunnels(&api) => {}
            () = stop.wanted() => {}
        }
        api.routes.withdraw();
    });
    sender
}

async fn run(api: &Arc<Api>, mut connections: mpsc::Receiver<Connection>) {
    let mut records = api.board.watch_records();
    let mut definitions = api.board.watch_definitions();
    let (mut has_leader, mut disk_full) =
        (api.board.watch_has_leader(), api.board.watch_disk_full());
    // Entries that change no definition matter only while a port is published.
    let mut applied: Option<watch::Receiver<Index>> = None;
    let (mut deriver, mut offered, mut is_in_use) = (Deriver::default(), None, false);
    loop {
        let mut arrivals = Vec::new();
        tokio::select! {
            count = connections.recv_many(&mut arrivals, ROUTES_ARRIVALS) => if count == 0 { return },
            _ = definitions.changed() => {}
            _ = records.changed() => {}
            Some(_) = async { Some(applied.as_mut()?.changed().await) } => {}
            _ = has_leader.changed() => {}
            _ = disk_full.changed() => {}
        }
        // Subscribing before the read ensures that no later entry is missed.
        let later = api.board.watch_applied();
        definitions.mark_unchanged();
        // A new follower may hold routes from another master, so it needs a linearizable read.
        let request = match arrivals.is_empty() {
            true => Request::ReadStale,
            false => Request::Read,
        };
        let read = async {
            has_leader.wait_for(|known| *known).await.ok()?;
            let master = api.master.get().filter(|_| !api.board.is_disk_full())?;
            Some(master.ask(request).await)
        };
        let Ok(Some(Answer::State(view))) = timeout(ROUTES_LEADERLESS, read).await else {
            api.routes.withdraw();
            (applied, offered) = (None, None);
            continue;
        };
        let began = Instant::now();
        if offered.replace(inputs(&view.state)) != offered {
            // Large tables take too long for the threads that serve sessions.
            let (api, state) = (Arc::clone(api), Arc::clone(&view.state));
            let work = spawn_blocking(move || (offer(&api, &state, &mut deriver), deriver));
            let Ok(done) = work.await else { return };
            (is_in_use, deriver) = done;
        }
        applied = is_in_use.then_some(later);
        drop(view);
        for connection in arrivals {
            tokio::spawn(Arc::clone(&api.routes).serve(connection));
        }
        // In a very large cluster, this keeps the computation below a fifth of one CPU.
        sleep(ROUTES_INTERVAL.max(began.elapsed() * 4)).await;
    }
}

/// Everything that [`offer`] reads. Offers, the coordination store and other records leave it unchanged.
fn inputs(state: &State) -> Inputs {
    Inputs::default()
        .value(state.incarnation().0)
        .module(&state.services)
        .module(&state.drains)
        .tables(state.jobs.demands_hash())
        .tables(state.offers.agents_hash())
        .tables(state.offers.workload_hash())
        .records::<Pool>(&state.records)
        .records::<Settings>(&state.records)
}

/// Offers the routes and the table of private networks. Returns whether they depend on tasks.
fn offer(api: &Api, state: &State, deriver: &mut Deriver) -> bool {
    counter(&catalogue::FEED_ROUTE_BUILDS, &[]).increment(1);
    let mut routes = table::routes(&deriver.endpoints(state));
    let has_networks = crate::networks::offer(api, state, &mut routes);
    routes.ingress_enabled = Settings::of(&state.records).is_some();
    routes.drained = state.drained_nodes(state.offers.agents());
    api.routes.offer(&routes);
    has_networks || !routes.routes.is_empty() || !routes.http.is_empty()
}
