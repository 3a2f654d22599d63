//! `shoal dev --demo`: deploys a web service and a cron job, and prints what to try next.
//!
//! The service runs this binary (`shoal demo-server`), so the demo needs no other program or image.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::process::ExitCode;

use http::StatusCode;
use serde_json::json;
use shoal_builtin::jobs::arguments::quote;
use shoal_cli::{print_text, response, say};
use shoal_client::client::Client;
use shoal_client::contexts::Contexts;
use shoal_client::target::DEFAULT_ADDRESS;
use shoal_config::settings::Settings;
use shoal_host::failure::{Exit, Failure};
use shoal_host::{io_runtime, stop};
use shoal_http::{reply, server};
use shoal_v1::status::Detail;
use tokio::net::TcpListener;
use tokio::time::Instant;

use crate::limits;

const INSTANCES: usize = 2;
/// The service publishes the first of these ports that is free.
const PORTS: Range<u16> = 8080..8100;
const GREETING: &str = "Hello from Shoal task";

/// The context that commands without `--addr` use in this environment.
pub fn context_in_use() -> Option<String> {
    let named = std::env::var("SHOAL_CONTEXT")
        .ok()
        .filter(|it| !it.is_empty());
    named.or_else(|| Some(Contexts::of_user().default_context().ok()??.label))
}

/// Chooses the published address, and prints it with the console's. Call it before the nodes start, because they
/// listen on the port of an earlier run. It prints to standard error: programs expect the `node` lines first.
pub fn announce(nodes: &[Settings]) -> Option<SocketAddr> {
    let console = nodes[0].http.primary;
    let is_free = |port: &u16| {
        let mut addresses = nodes.iter().map(|node| (node.http.primary.ip(), *port));
        addresses.all(|address| std::net::TcpListener::bind(address).is_ok())
    };
    let own = [console, nodes[0].agent_http, nodes[0].gossip, nodes[0].peer].map(|it| it.port());
    let port = PORTS.filter(|port| !own.contains(port)).find(is_free);
    let published = port.map(|port| SocketAddr::new(console.ip(), port));
    let web = published
        .map(|it| format!(", service web http://{it}/"))
        .unwrap_or_default();
    say(format_args!(
        "Starting the demo: console http://{console}/{web}"
    ));
    published
}

/// Deploys the demo, waits until its service answers, and prints the URLs and commands. If the port cannot be
/// published, it prints the URLs of the instances.
///
/// # Errors
/// The API refuses a definition, or standard output is closed.
pub async fn run(client: &Client, mut published: Option<SocketAddr>) -> Result<(), Failure> {
    // Another service of an existing cluster may publish the port.
    while let Err(failure) = blocking(client, move |it| deploy(it, published)).await {
        let Some(address) = published.take() else {
            return Err(failure);
        };
        say(format_args!(
            "shoal: not publishing {address}: {}",
            failure.error
        ));
    }
    let mut urls = wait_for_instances(client).await;
    match published {
        Some(address) if answers(address).await? => urls = vec![format!("http://{address}/")],
        Some(address) => say(format_args!(
            "shoal: {address} does not answer; see `shoal status web`"
        )),
        None => {}
    }
    let program = std::env::args().next();
    let program = program.as_deref().unwrap_or("shoal");
    print_text(&instructions(program, &client.first_address(), &urls))
}

/// Waits until the service answers at its published address. Another program may have taken the port.
async fn answers(address: SocketAddr) -> Result<bool, Failure> {
    let deadline = Instant::now() + limits::DEV_WORD;
    let web = Client::of_stranger(&address.to_string())?;
    while Instant::now() < deadline {
        let answer = blocking(&web, |web| web.get_raw("/")).await;
        if answer.is_ok_and(|answer| answer.body.starts_with(GREETING.as_bytes())) {
            return Ok(true);
        }
        tokio::time::sleep(limits::DEMO_POLL).await;
    }
    Ok(false)
}

async fn wait_for_instances(client: &Client) -> Vec<String> {
    let mut next_report = Instant::now() + limits::DEV_WORD;
    loop {
        // An error here is transient, for example a leader election.
        let urls = blocking(client, healthy_urls).await.unwrap_or_default();
        if urls.len() >= INSTANCES {
            return urls;
        }
        if Instant::now() >= next_report {
            say(format_args!(
                "shoal: {} of {INSTANCES} instances of the demo service are healthy; see `shoal why web`",
                urls.len()
            ));
            next_report += limits::DEV_WORD;
        }
        tokio::time::sleep(limits::DEMO_POLL).await;
    }
}

async fn blocking<T: Send + 'static>(
    client: &Client,
    call: impl FnOnce(&Client) -> T + Send + 'static,
) -> T {
    let client = client.clone();
    let result = tokio::task::spawn_blocking(move || call(&client)).await;
    result.expect("API calls do not panic")
}

fn deploy(client: &Client, published: Option<SocketAddr>) -> Result<(), Failure> {
    let program = std::env::current_exe().map_err(|error| {
        let why = format!("cannot find this binary for the demo service: {error}");
        Failure::new(Exit::Failed, why, "")
    })?;
    let web = json!({
        "command": [program.to_string_lossy(), "demo-server"],
        "instances": INSTANCES,
        "cpus": 0.1,
        "memory": "64MiB",
        "ports": { "http": { "publish": published.map(|it| it.port()) } },
        "health": { "http": "/", "interval": "1s" },
    });
    let tick = json!({
        "command": "echo \"tick at $(date)\"",
        "schedule": "*/10 * * * * *",
        "cpus": 0.1,
        "memory": "32MiB",
    });
    let file = json!({ "service": { "web": web }, "job": { "tick": tick }, "force": true });
    client.post("/shoal/v1/apply", &file).map(drop)
}

fn healthy_urls(client: &Client) -> Result<Vec<String>, Failure> {
    let status: Detail = response::read(&client.get("/shoal/v1/status/web")?)?;
    let instances = status.service.into_iter().flat_map(|it| it.instances);
    let healthy = instances.filter(|it| it.state == "healthy");
    Ok(Vec::from_iter(healthy.filter_map(|it| {
        Some(format!("http://{}/", it.addresses.first()?))
    })))
}

fn instructions(program: &str, api: &str, urls: &[String]) -> String {
    let mut shoal = quote(program).into_owned();
    if api != DEFAULT_ADDRESS || context_in_use().is_some() {
        shoal += &format!(" --addr {}", quote(api));
    }
    format!(
        "\nThe demo is running. Ctrl-C stops it.\n\n  \
         console      http://{api}/\n  \
         service web  {}\n  \
         job tick     runs every 10 seconds\n\n\
         Try these in another terminal, in this directory:\n\n  \
         curl {}\n  \
         {shoal} services\n  \
         {shoal} job history tick\n",
        urls.join("  "),
        urls[0]
    )
}

/// `shoal demo-server`: answers every request on `$PORT0` with the ID of its task, until killed.
///
/// # Errors
/// `PORT0` is not set, or the port is in use.
pub fn serve() -> Result<ExitCode, Failure> {
    let variable = |name| std::env::var(name).unwrap_or_default();
    let port: u16 = variable("PORT0").parse().map_err(|_| {
        let hint = "`shoal dev --demo` runs this command as a service";
        Failure::new(Exit::Usage, "PORT0 is not set to a port number", hint)
    })?;
    // Health checks connect to 127.0.0.1, and clients to the agent's own loopback address.
    let mut addresses = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
    addresses.extend(variable("HOST").parse::<IpAddr>());
    addresses.dedup();
    let greeting = format!("{GREETING} {}\n", variable("MESOS_TASK_ID"));
    io_runtime::runtime()?.block_on(async {
        let (_running, stopped) = stop::pair();
        for address in addresses.iter().map(|ip| SocketAddr::new(*ip, port)) {
            let listener = TcpListener::bind(address).await.map_err(|error| {
                let why = format!("cannot listen on {address}: {error}");
                Failure::new(Exit::Failed, why, "")
            })?;
            let greeting = greeting.clone();
            let handler = move |_, _| std::future::ready(reply::text(StatusCode::OK, &greeting));
            tokio::spawn(server::serve(listener, handler, stopped.clone()));
            print_text(&format!("listening on http://{address}/\n"))?;
        }
        std::future::pending().await
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_is_busy_on_any_node_is_not_published() {
        let nodes = [1, 2].map(|host| Settings {
            http: SocketAddr::from(([127, 0, 99, host], 5050)).into(),
            ..Settings::default()
        });
        let occupy = |port| std::net::TcpListener::bind((nodes[1].http.primary.ip(), port));
        let first = announce(&nodes).unwrap();
        assert_eq!(first.ip(), nodes[0].http.primary.ip());
        let _first = occupy(first.port());
        assert_ne!(announce(&nodes).unwrap(), first);
        let _all: Vec<_> = PORTS.map(occupy).collect();
        assert_eq!(announce(&nodes), None);
    }

    #[test]
    fn printed_commands_can_be_pasted_into_a_shell() {
        let urls = ["http://127.0.0.4:31000/".to_owned()];
        let usual = instructions("target/release/shoal", DEFAULT_ADDRESS, &urls);
        assert!(
            usual.contains("\n  target/release/shoal services\n"),
            "{usual}"
        );
        let other = instructions("/it's here/shoal", "127.0.0.1:6060", &urls);
        let line = r"'/it'\''s here/shoal' --addr 127.0.0.1:6060 services";
        assert!(other.contains(line), "{other}");
    }
}
