//! `shoal cluster admin-token`: root on a master obtains a new admin token with the cluster key.

use std::path::PathBuf;

use clap::Args;
use shoal_auth::grant::TokenRole;
use shoal_auth::tokens::KeyProof;
use shoal_cli::access::tokens::{request_token, summary};
use shoal_cli::list::confirm;
use shoal_cli::output::OutputForm;
use shoal_client::context::Context;
use shoal_client::target::master_client;
use shoal_config::node::NodeConfig;
use shoal_config::settings::Settings;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_pki::TrustStore;
use shoal_pki::certificate::to_seconds;
use shoal_pki::limits::ADMIN_TOKEN_LIFETIME;
use shoal_pki::token::{hex, random};
use shoal_v1::tokens::NewToken;

use crate::config_file::ConfigFile;
use crate::flags::SetupFlags;
use crate::layout::Layout;
use crate::plan::data_directory;

const HINT: &str = "run the command as root on a master, with its --dir if it was set up with one";

/// `shoal cluster admin-token`.
#[derive(Clone, Debug, Args)]
pub struct AdminTokenFlags {
    /// The directory that the master was set up in, instead of /etc/shoal
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// The master's configuration file, if it is not in the standard place [env: SHOAL_CONFIG]
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// Creates an admin token through the master on this machine, and writes it to `admin.toml`.
///
/// # Errors
/// The cluster key cannot be read, or the master does not run or has no quorum.
pub fn run(form: OutputForm, flags: &AdminTokenFlags) -> Result<(), Failure> {
    let layout = Layout::of(&SetupFlags {
        dir: flags.dir.clone(),
        config: flags.config.clone(),
        ..SetupFlags::default()
    })?;
    let (node, trust) = open(&layout)?;
    let key = trust.cluster_key().ok_or_else(|| {
        let error = format!(
            "node {} is not a master, so it lacks the cluster key",
            node.name
        );
        Failure::new(Exit::Usage, error, HINT)
    })?;
    let (address, ca) = (
        node.http.advertise.to_string(),
        trust.current().bundle.authority.trusted_pem(),
    );
    let proof = KeyProof::create(key, trust.key(), to_seconds(clock::calendar()));
    let client = master_client(&address, &ca, &proof, "the cluster key")?;
    let request = NewToken {
        name: format!("admin-{}", hex(&random::<3>())),
        role: TokenRole::Admin.as_str().to_owned(),
        ttl_seconds: Some(ADMIN_TOKEN_LIFETIME.as_secs()),
        ..NewToken::default()
    };
    let created = request_token(&client, &request).map_err(|failure| {
        match failure.exit == Exit::NoMaster {
            true => Failure {
                hint: "the master on this machine must run, and the cluster must have a quorum"
                    .to_owned(),
                ..failure
            },
            false => failure,
        }
    })?;
    let path = layout.admin_context();
    Context::new(vec![format!("https://{address}")], ca, Some(created.token)).save(&path)?;
    let document = serde_json::to_value(&created.info).expect("the document is plain data");
    let line = format!(
        "created {}\nwrote its context to {}\nearlier admin tokens stay valid; see `shoal token list`\n",
        summary(&created.info),
        path.display()
    );
    confirm(form, &document, &line)
}

fn open(layout: &Layout) -> Result<(NodeConfig, TrustStore), Failure> {
    let file = ConfigFile::read(&layout.config)?;
    if !file.exists() {
        let error = format!("{} does not exist", layout.config.display());
        return Err(Failure::new(Exit::Usage, error, HINT));
    }
    let settings = file.load()?.settings;
    let data = data_directory(layout, &file, &settings)?;
    let trust = TrustStore::open(&data).map_err(|error| {
        let error = format!("cannot read the node's keys: {error}");
        Failure::new(Exit::Failed, error, HINT)
    })?;
    Ok((NodeConfig::of(Settings { data, ..settings })?, trust))
}
