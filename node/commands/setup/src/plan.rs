//! Inspects this machine, and completes the node's configuration in memory.

use std::fs::File;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use shoal_agent_shell::runtime::user;
use shoal_api::NodeId;
use shoal_config::bind::{self, Bind};
use shoal_config::node::{NodeConfig, host_name};
use shoal_config::settings::Settings;
use shoal_disk::{DataDirectory, Identity};
use shoal_gossip_shell::keyring;
use shoal_host::failure::{Exit, Failure};
use shoal_host::roles::NodeRoles;
use shoal_pki::{PkiError, StoreFile, TrustStore};

use crate::config_file::ConfigFile;
use crate::files::{self, cannot, pki_failure};
use crate::flags::SetupFlags;
use crate::layout::{Layout, absolute};
use crate::preflight;

/// How far a node is set up.
#[derive(Clone, Debug)]
pub enum Stage {
    /// No node has run on the data directory.
    New,
    /// A node without a certificate has run there, and may still run.
    Insecure,
    /// The node has its key, and has lost its certificate.
    Damaged,
    /// The node has its certificate.
    Enrolled(TrustStore),
}

/// What a new node gets if neither a flag nor its configuration file decides.
#[derive(Clone, Copy, Debug)]
pub struct Defaults {
    /// Its roles.
    pub roles: NodeRoles,
    /// Its address. Without one, the machine's address is detected.
    pub address: Option<IpAddr>,
}

/// The node that a command sets up.
#[derive(Debug)]
pub struct Plan {
    /// Its files.
    pub layout: Layout,
    /// Its configuration, with the missing keys added but not saved.
    pub file: ConfigFile,
    /// What the file said before that.
    pub original: Settings,
    /// What it would run with.
    pub node: NodeConfig,
    /// How far it is set up.
    pub stage: Stage,
    /// The identity in its data directory.
    pub identity: Option<Identity>,
    /// Keeps a second command out of the data directory.
    lock: Option<File>,
}

impl Plan {
    /// Inspects the machine. Writes nothing.
    ///
    /// # Errors
    /// A flag contradicts the existing configuration, or the node could not start.
    pub fn new(flags: &SetupFlags, defaults: Defaults) -> Result<Plan, Failure> {
        let layout = Layout::of(flags)?;
        preflight::writable(&layout.directory)?;
        let mut file = ConfigFile::read(&layout.config)?;
        let original = file.settings()?;
        let data = data_directory(&layout, &file, &original)?;
        preflight::writable(&data)?;
        let identity = DataDirectory::look(&data).map_err(Failure::of_storage)?;
        let stage = stage(&data, identity, &original)?;
        match stage {
            Stage::New => complete(&mut file, flags, defaults, &data)?,
            // The node may get its roles from a flag, which is not visible here. Its certificate
            // would then grant too few roles.
            Stage::Insecure if file.exists() && !file.has("roles") => {
                let error = format!("{} does not set `roles`", layout.config.display());
                let hint = "write the node's flags into the file; a plain member has `roles = []`";
                return Err(Failure::new(Exit::Usage, error, hint));
            }
            Stage::Insecure | Stage::Damaged | Stage::Enrolled(_) if file.exists() => {}
            Stage::Insecure | Stage::Damaged | Stage::Enrolled(_) => {
                let (data, config) = (data.display(), layout.config.display());
                let error = format!("{data} belongs to a node, but {config} does not exist");
                let hint = "pass that node's configuration file to --config; if it runs with flags only, \
                            write them into a file first";
                return Err(Failure::new(Exit::Usage, error, hint));
            }
        }
        set_uplink(&mut file, flags);
        if !original.tls {
            let comment = "Use the node's certificate on every port, and require API tokens.";
            file.set("tls", true, comment);
            preflight::writable(layout.config.parent().unwrap_or(&layout.config))?;
        }
        let settings = file.load()?.settings;
        let node = NodeConfig::of(Settings { data, ..settings })?;
        refuse_conflict(flags, &node, &layout.config)?;
        if !matches!(stage, Stage::Enrolled(_)) && !preflight::is_running(&node.data) {
            preflight::ports(&node)?;
        }
        Ok(Plan {
            layout,
            file,
            original,
            node,
            stage,
            identity,
            lock: None,
        })
    }

    /// Creates the directories, the node's identity and its key, unless they exist. Returns the node's id.
    ///
    /// # Errors
    /// Another command works on the directory, or a file cannot be written.
    pub fn prepare(&mut self) -> Result<NodeId, Failure> {
        let data = &self.node.data;
        files::create_directory(&self.layout.directory, 0o755)?;
        files::create_directory(data, 0o751)?;
        let lock = File::open(data).map_err(cannot("open", data))?;
        if lock.try_lock().is_err() || TrustStore::open(data).is_ok() {
            let error = format!("another command is setting up {}", data.display());
            return Err(Failure::new(Exit::Failed, error, "wait for it to finish"));
        }
        self.lock = Some(lock);
        create_identity(data)
    }

    /// Creates the trust store with `create`, and saves the configuration.
    ///
    /// The trust store of a new node comes last, so that it marks a complete set-up. That of an existing node comes
    /// first, so that the node can restart at any time.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn commit(
        &mut self,
        create: impl FnOnce(&Path) -> Result<TrustStore, Failure>,
    ) -> Result<TrustStore, Failure> {
        if matches!(self.stage, Stage::New) {
            // `shoal reset` leaves the gossip keys of the previous cluster.
            let keys = self.node.data.join(keyring::FILE);
            files::remove(&keys).map_err(cannot("remove", &keys))?;
            self.file.save()?;
        }
        let trust = create(&self.node.data)?;
        self.finish()?;
        Ok(trust)
    }

    /// Does what an interrupted [`Plan::commit`] may have left undone after it created the trust store.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn finish(&mut self) -> Result<(), Failure> {
        let data = &self.node.data;
        files::hand_over(data).map_err(cannot("change the owner of files in", data))?;
        self.file.save()
    }
}

/// Writes the flags by which a site reaches the masters.
pub(crate) fn set_uplink(file: &mut ConfigFile, flags: &SetupFlags) {
    if let Some(url) = &flags.uplink_proxy {
        file.set(
            "uplink_proxy",
            url.as_str(),
            "The HTTP proxy between this site and the masters.",
        );
    }
    if !flags.masters.is_empty() {
        let masters = Vec::from_iter(flags.masters.iter().map(ToString::to_string));
        let comment = "The addresses at which this site reaches the masters.";
        file.set("masters", masters, comment);
    }
}

/// Creates the node's identity and its key, unless they exist.
pub(crate) fn create_identity(data: &Path) -> Result<NodeId, Failure> {
    let identity = match DataDirectory::look(data).map_err(Failure::of_storage)? {
        Some(identity) => identity,
        None => DataDirectory::open(
            data,
            shoal_disk::Minted::from_entropy(shoal_host::entropy::draw),
        )
        .map_err(Failure::of_storage)?
        .identity(),
    };
    TrustStore::node_key(data).map_err(pki_failure)?;
    Ok(identity.node)
}

/// The data directory that the node has, or will have.
pub(crate) fn data_directory(
    layout: &Layout,
    file: &ConfigFile,
    settings: &Settings,
) -> Result<PathBuf, Failure> {
    if settings.data.is_absolute() {
        return Ok(settings.data.clone());
    }
    // A relative path depends on the node's working directory: this one, or that of the systemd unit.
    let candidates = [absolute(&settings.data)?, layout.data.join(&settings.data)];
    let has_node = |path: &PathBuf| !matches!(DataDirectory::look(path), Ok(None));
    let found = candidates.into_iter().find(has_node);
    match found.filter(|_| file.exists()) {
        Some(found) => Ok(found),
        None if !file.has("data") => Ok(layout.data.clone()),
        None => {
            let (data, config) = (settings.data.display(), layout.config.display());
            let error =
                format!("{config} has the relative data directory {data}, which holds no node");
            let hint = "run the command in the node's working directory, or make `data` absolute";
            Err(Failure::new(Exit::Usage, error, hint))
        }
    }
}

fn stage(data: &Path, identity: Option<Identity>, settings: &Settings) -> Result<Stage, Failure> {
    if TrustStore::exists(data) {
        let trust = match TrustStore::open(data) {
            Err(PkiError::Damaged {
                file: StoreFile::State,
                ..
            }) if identity.is_some() => return Ok(Stage::Damaged),
            opened => opened.map_err(pki_failure)?,
        };
        if identity.map(|it| it.node) != Some(trust.current().info.identity.node) {
            let store = data.join(shoal_pki::store::DIRECTORY);
            let error = format!("{} holds the certificate of another node", store.display());
            return Err(Failure::new(Exit::Failed, error, "move the directory away"));
        }
        return Ok(Stage::Enrolled(trust));
    }
    // `Plan::prepare` creates an identity of generation 1, and nothing else of a node.
    let has_run = identity.is_some_and(|identity| {
        identity.cluster.is_some()
            || identity.generation.0 > 1
            || DataDirectory::agent_of(data).exists()
            || preflight::is_running(data)
    });
    // A migration sets `tls` only after it has stored the certificate.
    let had_certificate = settings.tls && StoreFile::NodeKey.path(data).exists();
    Ok(match (has_run, had_certificate) {
        (true, true) => Stage::Damaged,
        (true, false) => Stage::Insecure,
        (false, _) => Stage::New,
    })
}

/// Adds the keys that a new node needs and that the file lacks.
fn complete(
    file: &mut ConfigFile,
    flags: &SetupFlags,
    defaults: Defaults,
    data: &Path,
) -> Result<(), Failure> {
    let given = file.settings()?;
    if !file.has("name") {
        let name = flags.name.clone().map_or_else(host_name, Ok)?;
        file.add("name", name.as_str(), "");
    }
    if !flags.upgrade_key.is_empty() {
        file.add("upgrade_keys", flags.upgrade_key.clone(), "");
    }
    let roles = match (file.has("roles"), flags.roles.is_empty()) {
        (true, _) => NodeRoles::of(&given.roles),
        (false, false) => NodeRoles::of(&flags.roles),
        (false, true) => defaults.roles,
    };
    file.add("roles", shoal_v1::join_tokens::role_names(roles), "");
    file.add("data", &*data.to_string_lossy(), "");
    let address = file
        .has_host("gossip")
        .then(|| Bind::Address(given.gossip.ip()));
    let bind = match (
        given.bind.or(flags.bind.clone()).or(address),
        defaults.address,
    ) {
        (Some(bind), _) => bind,
        (None, Some(address)) => bind::following(address)?,
        (None, None) => bind::following(bind::resolve(None)?.listen)?,
    };
    bind::resolve(Some(&bind))?;
    let comment = "The address of all ports, or the interface whose address they follow.";
    file.add("bind", bind.to_string(), comment);
    for (key, port) in flags.ports() {
        let listener = port.map(|port| match bind {
            Bind::Address(address) => SocketAddr::new(address, port).to_string(),
            Bind::Interface(..) => format!(":{port}"),
        });
        if let Some(listener) = listener {
            file.add(key, listener, "");
        }
    }
    if roles.master {
        let comment = "Masters that join become voters, keeping an odd number.";
        file.add("auto_promote", true, comment);
    }
    if let Some(user) = user::suggest_default().filter(|_| roles.agent && given.switch_user) {
        let comment = "The user of tasks that name none.";
        file.add("default_user", user, comment);
    }
    Ok(())
}

/// Refuses a flag that differs from what the configuration file says.
fn refuse_conflict(flags: &SetupFlags, node: &NodeConfig, config: &Path) -> Result<(), Failure> {
    let mut conflicts = Vec::new();
    if flags
        .upgrade_key
        .iter()
        .any(|it| !node.host.upgrade_keys.contains(it))
    {
        conflicts.push((
            "upgrade-key".to_owned(),
            format!("{:?}", node.host.upgrade_keys),
        ));
    }
    if flags.name.as_ref().is_some_and(|name| *name != node.name) {
        conflicts.push(("name".to_owned(), node.name.to_string()));
    }
    if !flags.roles.is_empty() && NodeRoles::of(&flags.roles) != node.roles {
        conflicts.push(("roles".to_owned(), node.roles.to_string()));
    }
    if let Some(bind) = &flags.bind {
        let listen = bind::resolve(Some(bind))?.listen;
        if listen != node.gossip.ip() && listen != node.gossip_advertise.ip() {
            conflicts.push(("bind".to_owned(), node.gossip.ip().to_string()));
        }
    }
    let (http, agent_http) = (node.http.bind, node.agent_http.bind);
    let addresses = [http, agent_http, node.gossip, node.peer.bind];
    for ((key, port), address) in flags.ports().into_iter().zip(addresses) {
        if port.is_some_and(|port| port != address.port()) {
            let flag = format!("{}-port", key.replace('_', "-"));
            conflicts.push((flag, address.port().to_string()));
        }
    }
    conflicts.first().map_or(Ok(()), |(flag, value)| {
        let config = config.display();
        let error = format!("--{flag} conflicts with {config}, in which it is {value}");
        let hint = "omit the flag or edit the file; use --dir for a second node on this machine";
        Err(Failure::new(Exit::Usage, error, hint))
    })
}
