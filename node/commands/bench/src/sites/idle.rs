//! The CPU time of an idle leader with many sites, beside one with a tenth of them. Both clusters run at once, so the
//! load of the machine affects them alike.

use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::{Value, json};
use shoal_api::session::AgentMessage;
use shoal_api::{HostPort, Resources};
use shoal_auth::purpose::Purpose;
use shoal_host::failure::Failure;
use shoal_peer::{Connection, Identity, Uplink, dial};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{PATIENCE, member};
use crate::api::Http;
use crate::cluster::{Cluster, Plan, Security};
use crate::figure::Figure;
use crate::flags::SitesFlags;
use crate::guest::{failed, say};
use crate::{Measured, processes, runners};

const SITE_AGENTS: u32 = 3;
const SERVICES: usize = 8;
/// The connections that an idle agent of a site keeps beside its session.
const LINKS: [Purpose; 2] = [Purpose::Trust, Purpose::Upgrade];
/// The distance between the ports of the two clusters.
const PORT_OFFSET: u16 = 100;
const POLL: Duration = Duration::from_millis(500);

/// The connections of a cluster's agents. A task ends only if its session does.
type Connections = JoinSet<Result<(), Failure>>;

/// Runs the measurement.
pub(super) async fn run(flags: &SitesFlags) -> Result<Measured, Failure> {
    let sites = [flags.sites, flags.sites.div_ceil(10)];
    let window = Duration::from_secs(flags.seconds.into());
    let with_large = async |large: &Cluster| {
        let mut second = flags.cluster.clone();
        second.data = Some(large.folder().join("tenth"));
        second
            .http
            .set_port(flags.cluster.http.port().saturating_add(PORT_OFFSET));
        let with_both = async |small: &Cluster| measure([large, small], sites, window).await;
        Box::pin(Plan::masters(3).run_with(Security::Tls, &second, with_both)).await
    };
    Ok(Measured {
        figures: Plan::masters(3)
            .run_with(Security::Tls, &flags.cluster, with_large)
            .await?,
        setup: vec![format!(
            "two clusters of 3 masters on loopback, fsync and TLS on; {} and {} sites of {SITE_AGENTS} simulated agents, \
             spread over the masters, each with a session, a trust and an upgrade connection; {SERVICES} services \
             with completed rollouts in each site; the leaders' CPU time over the same {} s",
            sites[0], sites[1], flags.seconds
        )],
    })
}

async fn measure(
    clusters: [&Cluster; 2],
    sites: [u32; 2],
    window: Duration,
) -> Result<Vec<Figure>, Failure> {
    let mut fleets = Vec::new();
    for (cluster, sites) in clusters.into_iter().zip(sites) {
        fleets.push(connect(cluster, sites).await?);
        roll_out(&Http::of(cluster)?, sites).await?;
    }
    sleep(window / 6).await;
    let (large, small) = (clusters[0].leader().await?, clusters[1].leader().await?);
    let cpu = |pid| processes::of(pid).map(|it| it.cpu).map_err(failed);
    let (before, began) = ((cpu(large.pid)?, cpu(small.pid)?), Instant::now());
    sleep(window).await;
    let (full, tenth) = (cpu(large.pid)? - before.0, cpu(small.pid)? - before.1);
    let scale = 1e3 / began.elapsed().as_secs_f64();
    if fleets.iter_mut().any(|it| it.try_join_next().is_some()) {
        return Err(failed("a master closed the session of a simulated agent"));
    }
    let terms = clusters[0].leader().await?.term + clusters[1].leader().await?.term;
    Ok(vec![
        Figure::new("sites.idle_cpu", full * scale, "ms/s")
            .beside("a tenth of the sites", tenth * scale),
        Figure::new(
            "sites.elections",
            (terms - large.term - small.term) as f64,
            "elections",
        ),
    ])
}

async fn connect(cluster: &Cluster, sites: u32) -> Result<Connections, Failure> {
    cluster.whole().await?;
    let (masters, mut connections) = (cluster.peers(), Connections::new());
    let (links, mut open) = watch::channel(0);
    for (number, master) in (0..sites * SITE_AGENTS).zip(masters.iter().cycle()) {
        let mut agent = member(cluster, number, number / SITE_AGENTS).await?;
        agent.identity.uplink = Some(Uplink::new(None));
        agent.resources =
            Some(Resources::parse(runners::RESOURCES).expect("the text is well formed"));
        let (mut session, _) = agent.open(master).await?;
        say(&mut session, &AgentMessage::SitePlanHeld(Bytes::new())).await?;
        connections.spawn(runners::serve(session, Default::default()));
        for purpose in LINKS {
            connections.spawn(keep(
                agent.identity.clone(),
                master.clone(),
                purpose,
                links.clone(),
            ));
        }
    }
    let wanted = (sites * SITE_AGENTS) as usize * LINKS.len();
    let is_late = timeout(PATIENCE, open.wait_for(|it| *it == wanted))
        .await
        .is_err();
    match is_late {
        true => Err(failed(
            "the masters did not answer every trust and upgrade connection",
        )),
        false => Ok(connections),
    }
}

/// Reads what a master sends for one purpose. `open` counts the connections that have had a response.
async fn keep(
    me: Identity,
    master: HostPort,
    purpose: Purpose,
    open: watch::Sender<usize>,
) -> Result<(), Failure> {
    loop {
        if let Some(mut connection) = subscribe(&me, &master, purpose).await {
            open.send_modify(|it| *it += 1);
            while let Ok(Some(_)) = connection.reader.next().await {}
            open.send_modify(|it| *it -= 1);
        }
        sleep(POLL).await;
    }
}

/// All fields of the first message are optional for both [`LINKS`].
async fn subscribe(me: &Identity, master: &HostPort, purpose: Purpose) -> Option<Connection> {
    let mut connection = dial(me, master, purpose).await.ok()?;
    connection.send(&()).await.ok()?;
    connection.receive::<()>().await.ok()?;
    Some(connection)
}

/// Returns when every site has every service, and the rollouts are complete.
async fn roll_out(api: &Http, sites: u32) -> Result<(), Failure> {
    let definition = json!({ "command": "./serve", "sites": { "match": "site-*" } });
    for number in 0..SERVICES {
        let name = format!("/app-{number}");
        let wanted = json!({ "kind": "service", "name": name, "definition": definition });
        api.send(
            http::Method::POST,
            "/shoal/v1/apply-sites",
            &json!({ "wanted": wanted }),
        )
        .await?;
    }
    let (wanted, began) = (sites as usize * SERVICES, Instant::now());
    loop {
        sleep(POLL).await;
        let listed: Value =
            serde_json::from_slice(&api.get("/shoal/v1/site-rollouts").await?).map_err(failed)?;
        let rollouts = listed["rollouts"].as_array().into_iter().flatten();
        let complete = rollouts.filter(|it| it["state"] == "complete");
        let members = complete.filter_map(|it| it["sites"].as_array()).flatten();
        let updated = members.filter(|it| it["state"] == "updated").count();
        if updated == wanted {
            return Ok(());
        }
        if began.elapsed() > PATIENCE + Duration::from_secs(sites.into()) {
            return Err(failed(format!(
                "only {updated} of {wanted} site services completed their rollout"
            )));
        }
    }
}
