//! All agents of many sites reconnect at the same moment, over TLS, as after an outage at the masters' end.

mod idle;

use std::time::{Duration, Instant};

use shoal_api::{Attribute, AttributeValue, HostPort, site};
use shoal_host::failure::Failure;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Measured;
use crate::cluster::{Cluster, Plan, Security};
use crate::figure::Figure;
use crate::flags::SitesFlags;
use crate::guest::{Played, answer_pings, failed};

const SITE_AGENTS: u32 = 5;
/// How long the agents stay away.
const OUTAGE: Duration = Duration::from_secs(10);
/// The pause before an agent tries the next master.
const RETRY: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(120);

/// Runs the measurement.
pub(super) async fn run(flags: &SitesFlags) -> Result<Measured, Failure> {
    shoal_host::descriptors::raise();
    if flags.idle {
        return Box::pin(idle::run(flags)).await;
    }
    let measure = async |cluster: &Cluster| measure(cluster, flags.sites).await;
    Ok(Measured {
        figures: Plan::masters(3)
            .run_with(Security::Tls, &flags.cluster, measure)
            .await?,
        setup: vec![format!(
            "3 masters on loopback, fsync and TLS on; {} sites of {SITE_AGENTS} simulated agents without tasks \
             disconnect for {} s, and then all dial at once",
            flags.sites,
            OUTAGE.as_secs()
        )],
    })
}

async fn measure(cluster: &Cluster, sites: u32) -> Result<Vec<Figure>, Failure> {
    cluster.whole().await?;
    let mut agents = Vec::new();
    for number in 0..sites * SITE_AGENTS {
        agents.push(member(cluster, number, number / SITE_AGENTS).await?);
    }
    let (agents, sessions) = connect(agents, &cluster.peers()).await?;
    let term = cluster.leader().await?.term;
    drop(sessions);
    sleep(OUTAGE).await;
    let began = Instant::now();
    let _connected = connect(agents, &cluster.peers()).await?;
    let took = began.elapsed().as_secs_f64();
    let elections = cluster.leader().await?.term - term;
    Ok(vec![
        Figure::new("sites.reconnected", took, "s"),
        Figure::new("sites.elections", elections as f64, "elections"),
    ])
}

/// An agent of a remote site.
async fn member(cluster: &Cluster, number: u32, site: u32) -> Result<Played, Failure> {
    let mut agent = Played::new(number)?
        .certified(cluster.tls().cloned())
        .await?;
    let text = |text: String| AttributeValue::Text(text.into());
    let site = (site::ATTRIBUTE, text(format!("site-{site}")));
    let attributes = [site, (site::CONFINED, text("true".to_owned()))];
    agent.attributes = attributes
        .map(|(name, value)| Attribute {
            name: name.into(),
            value,
        })
        .into();
    Ok(agent)
}

/// Opens all sessions at once. They stay open as long as the returned tasks exist.
async fn connect(
    agents: Vec<Played>,
    masters: &[HostPort],
) -> Result<(Vec<Played>, JoinSet<Result<(), Failure>>), Failure> {
    let mut opening = JoinSet::new();
    for (mut turn, mut agent) in agents.into_iter().enumerate() {
        let masters = masters.to_vec();
        opening.spawn(async move {
            loop {
                if let Ok((connection, _)) = agent.open(&masters[turn % masters.len()]).await {
                    return (agent, connection);
                }
                turn += 1;
                sleep(RETRY).await;
            }
        });
    }
    let (mut agents, mut sessions) = (Vec::new(), JoinSet::new());
    while let Some(opened) = timeout(PATIENCE, opening.join_next())
        .await
        .map_err(|_| failed("an agent could not connect"))?
    {
        let (agent, connection) = opened.map_err(failed)?;
        agents.push(agent);
        sessions.spawn(answer_pings(connection));
    }
    Ok((agents, sessions))
}
