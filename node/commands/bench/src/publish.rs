//! Requests per second through a published port, beside haproxy in TCP mode in front of the same server.
//!
//! This process is both the HTTP server and its clients, so that both are cheap and the same for each proxy. The
//! service's one instance only holds the server's port in the routes.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::json;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use crate::Measured;
use crate::cluster::{Cluster, Plan};
use crate::figure::{Figure, median};
use crate::flags::PublishFlags;
use crate::guest::failed;

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: bench\r\n\r\n";
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhello\n";
/// How long a proxy may take to answer its first request.
const START: Duration = Duration::from_secs(30);
/// The proxies take turns this many times, so that both see the same disturbances.
const ROUNDS: usize = 3;

/// How clients use their connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connections {
    KeptAlive,
    OnePerRequest,
}

/// Runs the measurement.
pub(super) async fn run(flags: &PublishFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: 1,
        agents: 1,
        resources: Some("cpus:1;mem:128;disk:128;ports:[1024-65535]"),
    };
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let figures = plan.run(&flags.cluster, measure).await?;
    let setup = format!(
        "{} clients and one HTTP server in this process, on loopback; responses of {} bytes; the median of {ROUNDS} \
         rounds of {} s for each proxy; haproxy in TCP mode with its default threads",
        flags.clients,
        RESPONSE.len(),
        flags.duration.as_secs_f64()
    );
    Ok(Measured {
        figures,
        setup: vec![setup],
    })
}

async fn measure(flags: &PublishFlags, cluster: &Cluster) -> Result<Vec<Figure>, Failure> {
    let ip = flags.cluster.http.ip();
    let server = TcpListener::bind((ip, 0)).await.map_err(failed)?;
    let backend = server.local_addr().map_err(failed)?;
    let mut serving = JoinSet::new();
    serving.spawn(serve(server));
    let haproxy = free_address(ip).map_err(failed)?;
    let _process = start_haproxy(flags, cluster, haproxy, backend)?;
    wait_until_answering(haproxy).await?;
    let shoal = free_address(ip).map_err(failed)?;
    deploy(cluster, shoal, backend)?;
    wait_until_answering(shoal).await?;
    let mut figures = Vec::new();
    for (name, connections) in [
        ("publish.keep_alive", Connections::KeptAlive),
        ("publish.new_connections", Connections::OnePerRequest),
    ] {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            ours.push(rate(flags, shoal, connections).await?);
            theirs.push(rate(flags, haproxy, connections).await?);
        }
        figures.push(
            Figure::new(name, median(&ours), "requests/s").beside("haproxy", median(&theirs)),
        );
    }
    Ok(figures)
}

fn free_address(ip: IpAddr) -> io::Result<SocketAddr> {
    std::net::TcpListener::bind((ip, 0))?.local_addr()
}

fn deploy(cluster: &Cluster, published: SocketAddr, backend: SocketAddr) -> Result<(), Failure> {
    let master = cluster.nodes().first().expect("a cluster has a node");
    let document = json!({ "service": { "bench": {
        "command": "exec sleep 100000",
        "memory": "16MiB",
        "shutdown_delay": "0s",
        "ports": { "http": { "host": backend.port(), "publish": published.port() } },
    } } });
    let client = Client::new(&master.http.to_string())?;
    client.post("/shoal/v1/apply", &document).map(drop)
}

fn start_haproxy(
    flags: &PublishFlags,
    cluster: &Cluster,
    address: SocketAddr,
    backend: SocketAddr,
) -> Result<Child, Failure> {
    let file = cluster.folder().join("haproxy.cfg");
    let connections = flags.clients * 2 + 100;
    let configuration = format!(
        "global\n  maxconn {connections}\n\
         listen bench\n  mode tcp\n  bind {address}\n  \
         timeout connect 2s\n  timeout client 60s\n  timeout server 60s\n  server one {backend}\n"
    );
    std::fs::write(&file, configuration).map_err(failed)?;
    let mut command = Command::new(&flags.haproxy);
    command.args(["-db", "-f"]).arg(file).kill_on_drop(true);
    let started = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn();
    started.map_err(|error| {
        let error = format!("cannot start {}: {error}", flags.haproxy.display());
        Failure::new(
            Exit::Failed,
            error,
            "install haproxy, or pass its path with --haproxy",
        )
    })
}

async fn serve(listener: TcpListener) {
    while let Ok((mut stream, _)) = listener.accept().await {
        tokio::spawn(async move {
            // Room for more than a request saves the read that would find the socket empty.
            let mut stream = tokio::io::BufReader::with_capacity(1024, &mut stream);
            while stream.read_exact(&mut [0; REQUEST.len()]).await.is_ok()
                && stream.write_all(RESPONSE).await.is_ok()
            {}
        });
    }
}

async fn wait_until_answering(proxy: SocketAddr) -> Result<(), Failure> {
    let deadline = Instant::now() + START;
    while let Err(error) = client(proxy, Connections::OnePerRequest, Instant::now()).await {
        if Instant::now() > deadline {
            return Err(failed(format!("{proxy} is not responding: {error}")));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Requests per second of all clients. One failed request fails the measurement.
async fn rate(flags: &PublishFlags, proxy: SocketAddr, how: Connections) -> Result<f64, Failure> {
    let began = Instant::now();
    let clients = (0..flags.clients).map(|_| client(proxy, how, began + flags.duration));
    let counts = clients.collect::<JoinSet<_>>().join_all().await;
    let total: io::Result<u64> = counts.into_iter().sum();
    let total = total.map_err(|error| failed(format!("a request to {proxy} failed: {error}")))?;
    Ok(total as f64 / began.elapsed().as_secs_f64())
}

/// Sends at least one request, and more until `end`. Returns their number.
async fn client(proxy: SocketAddr, how: Connections, end: Instant) -> io::Result<u64> {
    let mut count = 0;
    while count == 0 || Instant::now() < end {
        let stream = TcpStream::connect(proxy).await?;
        let mut stream = tokio::io::BufReader::with_capacity(1024, stream);
        loop {
            let mut response = [0; RESPONSE.len()];
            stream.write_all(REQUEST).await?;
            stream.read_exact(&mut response).await?;
            if response != RESPONSE {
                return Err(io::Error::other("the response is corrupt"));
            }
            count += 1;
            if how == Connections::OnePerRequest || Instant::now() >= end {
                break;
            }
        }
    }
    Ok(count)
}
