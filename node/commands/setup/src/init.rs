//! `shoal cluster init`: creates a cluster's CA and keys, and makes this machine its first master.

use std::path::{Path, PathBuf};

use prost::Message;
use shoal_api::FormatLevel;
use shoal_auth::join_token::{JoinToken, Terms, is_expired};
use shoal_cli::output::OutputForm;
use shoal_client::client::Client;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_host::roles::{NodeRole, NodeRoles};
use shoal_pki::founding::Founding;
use shoal_pki::records::{JoinTokenRecord, NodeRecord};
use shoal_pki::token::Token;
use shoal_pki::{ClusterKey, PkiError, TrustStore};
use shoal_v1::join_tokens::{CreatedJoinToken, JoinTokenInfo, LIST_PATH};

use crate::files::{self, cannot, pki_failure};
use crate::flags::SetupFlags;
use crate::launch::Launch;
use crate::plan::{Defaults, Plan, Stage};
use crate::report::Report;
use crate::{limits, preflight};

const ALL_ROLES: [NodeRole; 2] = [NodeRole::Master, NodeRole::Agent];

/// Runs the command. With `--foreground` it returns only on failure.
///
/// # Errors
/// The machine cannot become a first master. Running the command again continues where it stopped.
pub fn run(form: OutputForm, flags: &SetupFlags) -> Result<(), Failure> {
    let (plan, trust, report) = provision(flags)?;
    let launch = Launch::choose(flags, &plan, &trust);
    launch.start(&plan, &trust)?;
    crate::readiness::await_agent(&plan, launch)?;
    report.print(form, launch)?;
    launch.exec(&plan)
}

/// Writes all files of the first master.
pub(crate) fn provision(flags: &SetupFlags) -> Result<(Plan, TrustStore, Report), Failure> {
    let defaults = Defaults {
        roles: NodeRoles::of(&ALL_ROLES),
        address: None,
    };
    let mut plan = Plan::new(flags, defaults)?;
    let trust = match plan.stage.clone() {
        Stage::Enrolled(trust) => trust,
        Stage::New => {
            check_new(&plan)?;
            let comment = "Bootstrap the cluster at the first start.";
            plan.file.set("bootstrap_expect", 1, comment);
            found(&mut plan)?
        }
        Stage::Damaged => {
            let error = shoal_pki::StoreFile::State
                .damaged(&plan.node.data)
                .to_string();
            let hint = "start the node: it repairs the file, or names the remedy";
            return Err(Failure::new(Exit::Usage, error, hint));
        }
        Stage::Insecure => {
            check_migration(&plan)?;
            found(&mut plan)?
        }
    };
    let (data, layout) = (&plan.node.data, &plan.layout);
    let receipt = trust.cluster_key().map(|key| Receipt::read(data, key));
    let receipt = receipt.transpose()?.flatten();
    let Some((key, mut receipt)) = trust.cluster_key().zip(receipt) else {
        let error = format!("node {} already belongs to a cluster", plan.node.name);
        let hint =
            "run `shoal cluster init` on the first master only; use --dir for another cluster";
        return Err(Failure::new(Exit::Usage, error, hint));
    };
    if let Some(token) = receipt.admin_token.take().as_deref() {
        files::write_recovery_key(&layout.recovery_key(), key)?;
        let (http, state) = (plan.node.http.advertise.to_string(), trust.current());
        let (token, authority) = (Token::parse_api(token), &state.bundle.authority);
        files::write_context(&layout.admin_context(), &[http], authority, token.as_ref())?;
        receipt.write(data, key)?;
    }
    plan.finish()?;
    let mut report = Report::new(&plan, &trust, &plan.layout.admin_context());
    report.recovery_key = Some(plan.layout.recovery_key()).filter(|path| path.exists());
    report.join_tokens = Some(receipt.unexpired());
    Ok((plan, trust, report))
}

/// Refuses a configuration that was written for a node of another cluster.
fn check_new(plan: &Plan) -> Result<(), Failure> {
    let had_bootstrap = plan.original.bootstrap_expect.is_some() && !plan.original.tls;
    if plan.node.joins() || had_bootstrap {
        let (config, data) = (plan.layout.config.display(), plan.node.data.display());
        let error =
            format!("{config} is for a node of an existing cluster, but {data} holds no node");
        let hint = "to migrate that node, set `data` to its data directory; for a new cluster, remove `join`, \
                    `join_file`, `mdns` and `bootstrap_expect`";
        return Err(Failure::new(Exit::Usage, error, hint));
    }
    Ok(())
}

/// Checks that the existing node is a master whose ledger can take a CA.
fn check_migration(plan: &Plan) -> Result<(), Failure> {
    let (node, name) = (&plan.node, &plan.node.name);
    let refuse = |error: String, hint: &str| Err(Failure::new(Exit::Usage, error, hint));
    let identity = plan.identity.filter(|it| it.cluster.is_some());
    let Some(identity) = identity.filter(|_| node.roles.master) else {
        let hint =
            "run `shoal cluster init` on a master of its cluster, then `shoal cluster join` here";
        return refuse(format!("node {name} is not a master of a cluster"), hint);
    };
    if identity.level == FormatLevel::FIRST {
        let error =
            format!("the cluster of node {name} is at format level 1, and TLS needs level 2");
        let hint =
            "upgrade all nodes, then run `shoal upgrade finalize` while this master is running";
        return refuse(error, hint);
    }
    if plan.original.tls {
        let hint = "if the cluster has a CA, run `shoal cluster join`; otherwise remove `tls` from the file";
        return refuse(
            format!("node {name} has `tls` set, but no certificate"),
            hint,
        );
    }
    let local = Client::new(&node.http.advertise.to_string())?.each(limits::LOCAL_REQUEST);
    if preflight::is_running(&node.data) && local[0].get(LIST_PATH).is_ok() {
        let hint = "run `shoal cluster join` with a token for masters";
        return refuse(format!("the cluster of node {name} already has a CA"), hint);
    }
    Ok(())
}

/// Creates the CA, the tokens and the trust store.
fn found(plan: &mut Plan) -> Result<TrustStore, Failure> {
    if !plan.node.roles.master {
        let error = "the first node of a cluster must be a master";
        return Err(Failure::new(Exit::Usage, error, "add master to --roles"));
    }
    let kept = [plan.layout.recovery_key(), plan.layout.admin_context()];
    if let Some(path) = kept.iter().find(|path| path.exists()) {
        let error = format!("{} belongs to another cluster", path.display());
        let hint = "to recover that cluster, run `shoal cluster restore` or `shoal cluster join`; \
                    for a new cluster, move the file away";
        return Err(Failure::new(Exit::Usage, error, hint));
    }
    let node = plan.prepare()?;
    let (now, peer) = (clock::calendar(), plan.node.peer.advertise.clone());
    let is_migration = matches!(plan.stage, Stage::Insecure);
    let mut founding = Founding::new(is_migration, now).map_err(pki_failure)?;
    let mut receipt = Receipt {
        admin_token: Some(founding.admin_token.api_text()),
        join_tokens: Vec::new(),
    };
    for roles in [&ALL_ROLES[..], &[NodeRole::Agent]] {
        let terms = Terms::standard(NodeRoles::of(roles));
        let created = JoinToken::create(&founding.authority, vec![peer.clone()], &terms, now);
        let (token, record) = created.map_err(pki_failure)?;
        founding.seed.put(token.credential.id(), &record);
        let (id, text) = (token.credential.id().to_owned(), token.text());
        receipt.join_tokens.push(Issued { id, text, record });
    }
    let record = NodeRecord {
        name: plan.node.name.to_string(),
        roles: plan.node.roles.bits(),
        hosts: plan.node.certificate_hosts(),
        ..NodeRecord::default()
    };
    plan.commit(|data| {
        receipt.write(data, &founding.cluster_key)?;
        let written = founding.write(data, node, record, peer.to_string());
        written.map_err(pki_failure)
    })
}

/// The tokens of `init`, sealed with the cluster key, so that a second run can write and print them.
#[derive(Message)]
struct Receipt {
    /// Present until the admin context and the recovery key are written.
    #[prost(string, optional, tag = "1")]
    admin_token: Option<String>,
    #[prost(message, repeated, tag = "2")]
    join_tokens: Vec<Issued>,
}

#[derive(Message)]
struct Issued {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    text: String,
    #[prost(message, required, tag = "3")]
    record: JoinTokenRecord,
}

impl Receipt {
    const CONTEXT: &str = "cluster init";

    fn path(data: &Path) -> PathBuf {
        data.join(shoal_pki::store::DIRECTORY).join("init")
    }

    /// `None` if `init` did not create this key.
    fn read(data: &Path, key: &ClusterKey) -> Result<Option<Receipt>, Failure> {
        let path = Receipt::path(data);
        let sealed = match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(cannot("read", &path))?,
        };
        let Ok(bytes) = key.open(Receipt::CONTEXT, &sealed) else {
            return Ok(None);
        };
        let receipt = Receipt::decode(&bytes[..]).map(Some);
        receipt.map_err(|_| pki_failure(PkiError::Malformed("the file tls/init")))
    }

    fn write(&self, data: &Path, key: &ClusterKey) -> Result<(), Failure> {
        let path = Receipt::path(data);
        let sealed = key.seal(Receipt::CONTEXT, &self.encode_to_vec());
        shoal_disk::atomic_write_private(&path, &sealed).map_err(cannot("write", &path))
    }

    fn unexpired(self) -> Vec<CreatedJoinToken> {
        let (tokens, now) = (self.join_tokens.into_iter(), clock::calendar());
        let tokens = tokens.filter(|issued| !is_expired(&issued.record, now));
        let created = tokens.map(|issued| CreatedJoinToken {
            info: JoinTokenInfo::of(&issued.id, &issued.record),
            token: issued.text,
        });
        created.collect()
    }
}
