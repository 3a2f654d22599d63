//! The two systems that are compared: Shoal's masters and a ZooKeeper ensemble.

use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use shoal_host::failure::{Exit, Failure};
use tokio::process::{Child, Command};

use crate::cluster::Cluster;
use crate::guest::failed;

/// `shoal dev` moves port 2181 with the API's port 5050.
const PORT_BELOW_API: u16 = 5050 - 2181;

/// Three servers of ZooKeeper's protocol.
pub(super) trait Servers {
    fn addresses(&self) -> Vec<SocketAddr>;
    fn pid(&self, server: usize) -> i32;
    /// Starts a server again after it was killed.
    fn restart(&mut self, server: usize) -> Result<(), Failure>;
}

impl Servers for &Cluster {
    fn addresses(&self) -> Vec<SocketAddr> {
        let apis = self.nodes().iter().map(|node| &node.http);
        let ports = apis.filter_map(|api| {
            Some(SocketAddr::new(
                api.ip()?,
                api.port.checked_sub(PORT_BELOW_API)?,
            ))
        });
        ports.collect()
    }

    fn pid(&self, server: usize) -> i32 {
        Cluster::pid(self, &self.nodes()[server])
    }

    fn restart(&mut self, _: usize) -> Result<(), Failure> {
        self.revive()
    }
}

/// ZooKeeper with the settings of its sample configuration, on the ports above those of Shoal. The admin server is off.
#[derive(Debug)]
pub(super) struct Ensemble {
    addresses: Vec<SocketAddr>,
    directory: PathBuf,
    class_path: String,
    processes: Vec<Child>,
}

impl Ensemble {
    pub(super) fn start(beside: &Cluster, class_path: &str) -> Result<Ensemble, Failure> {
        let above = |it: SocketAddr| SocketAddr::new(it.ip(), it.port() + 1);
        let mut ensemble = Ensemble {
            addresses: beside.addresses().into_iter().map(above).collect(),
            directory: beside.folder().join("zookeeper"),
            class_path: class_path.to_owned(),
            processes: Vec::new(),
        };
        let mut common =
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\n".to_owned();
        for (id, it) in (1..).zip(&ensemble.addresses) {
            let (ip, port) = (it.ip(), it.port());
            writeln!(common, "server.{id}={ip}:{}:{}", port + 1, port + 2).map_err(failed)?;
        }
        for (server, address) in ensemble.addresses.iter().enumerate() {
            let data = ensemble.directory.join(server.to_string());
            let (ip, port, shown) = (address.ip(), address.port(), data.display());
            let own =
                format!("{common}dataDir={shown}\nclientPortAddress={ip}\nclientPort={port}\n");
            fs::create_dir_all(&data).map_err(failed)?;
            fs::write(data.join("myid"), (server + 1).to_string()).map_err(failed)?;
            fs::write(data.join("zoo.cfg"), own).map_err(failed)?;
            ensemble.processes.push(ensemble.spawn(server)?);
        }
        Ok(ensemble)
    }

    /// The heap limit is that of `zkServer.sh`.
    fn spawn(&self, server: usize) -> Result<Child, Failure> {
        let started = Command::new("java")
            .args(["-Xmx1000m", "-cp", &self.class_path])
            .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(self.directory.join(format!("{server}/zoo.cfg")))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn();
        started.map_err(|error| {
            let hint = "install ZooKeeper and Java, for example with `apt install zookeeper`";
            Failure::new(Exit::Failed, format!("cannot start java: {error}"), hint)
        })
    }
}

impl Servers for Ensemble {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.addresses.clone()
    }

    fn pid(&self, server: usize) -> i32 {
        self.processes[server].id().map_or(0, u32::cast_signed)
    }

    fn restart(&mut self, server: usize) -> Result<(), Failure> {
        self.processes[server] = self.spawn(server)?;
        Ok(())
    }
}
