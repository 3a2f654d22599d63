//! `shoal cluster restore`: makes this machine the first master of a cluster that has lost all its masters.

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use shoal_api::{HostPort, Timestamp};
use shoal_cli::list::confirm;
use shoal_cli::output::{OutputForm, calendar, printable, warn};
use shoal_host::address::parse_host_port;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_host::roles::{NodeRole, NodeRoles};
use shoal_master::State;
use shoal_master_shell::backups::file;
use shoal_master_shell::backups::offsite::{self, TargetAccess, TargetRecord};
use shoal_pki::certificate::to_seconds;
use shoal_pki::founding::Founding;
use shoal_pki::records::{ApiTokenRecord, JoinTokenRecord, NodeRecord};
use shoal_pki::{Authority, Bundle, ClusterKey, TrustStore};
use shoal_repair::backup::{KEY_HINT, open, read_key};
use shoal_repair::offline::{ago, contents, failed, finalize_note};
use shoal_v1::warning::Code;

use crate::files::{self, pki_failure};
use crate::flags::SetupFlags;
use crate::launch::Launch;
use crate::plan::{Defaults, Plan, Stage};
use crate::report::Report;

/// `shoal cluster restore`.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub struct RestoreFlags {
    /// A scheduled backup, a file from `shoal backup`, or the target of `shoal backup set`
    backup: PathBuf,
    /// Evict all nodes of the backup, so that new machines replace them. Needs an off-site target
    #[arg(long, conflicts_with = "join")]
    all_machines_lost: bool,
    /// Skip this many of the target's newest backups, and those whose descriptions are damaged
    #[arg(long, value_name = "COUNT")]
    skip: Option<usize>,
    /// Read the bucket's credentials from the cloud's instance metadata service
    #[arg(long)]
    instance_role: bool,
    /// The file with the recovery key that `shoal cluster init` wrote
    #[arg(long, value_name = "FILE")]
    recovery_key: PathBuf,
    /// Gossip addresses of running nodes [default: the agents in the backup, at this node's gossip port]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse_host_port)]
    join: Vec<HostPort>,
    #[command(flatten)]
    setup: SetupFlags,
}

/// Runs the command. With `--foreground` it returns only on failure.
///
/// # Errors
/// The backup or the key is wrong, a master of the cluster is running, or this machine already has a node.
pub fn run(form: OutputForm, flags: &RestoreFlags) -> Result<(), Failure> {
    let key = read_key(&flags.recovery_key)?;
    let download = download(flags, &key)?;
    let path = download.as_ref().map_or_else(
        || flags.backup.clone(),
        |(_, file)| format!("/proc/self/fd/{}", file.as_raw_fd()).into(),
    );
    let (header, state) = file::read(open(&path, Some(&key))?).map_err(|error| failed(&error))?;
    let authority = authority(flags, &state, &key)?;
    let target = download
        .as_ref()
        .map(|(target, _)| target_record(flags, target, &state, &key));
    let defaults = Defaults {
        roles: NodeRoles::of(&[NodeRole::Master, NodeRole::Agent]),
        address: None,
    };
    refuse_running_masters(&state, &authority)?;
    let mut plan = Plan::new(&flags.setup, defaults)?;
    check_machine(&plan, &authority)?;
    plan.file.remove("bootstrap_expect");
    let seeds = seeds(flags, &state, &plan);
    if !seeds.is_empty() && !flags.all_machines_lost {
        let comment = "Gossip addresses of nodes that ran when the cluster was restored.";
        plan.file.set("join", seeds, comment);
    }
    let trust = install(&mut plan, &path, key, target)?;
    let launch = Launch::choose(&flags.setup, &plan, &trust);
    launch.start(&plan, &trust)?;
    let report = Report::new(&plan, &trust, &plan.layout.admin_context());
    let mut restored = Restored::new(report, launch, header.taken, &state);
    if flags.all_machines_lost {
        restored.trusted_nodes.clear();
    }
    restored.print(form, &state)?;
    let mut nodes = state.records.list::<NodeRecord>();
    if !flags.all_machines_lost && nodes.any(|(_, it)| it.site.is_some() && it.evicted.is_none()) {
        let former = Vec::from_iter(state.charter.masters().map(|it| it.peer.to_string()));
        let own = plan.node.peer.advertise.to_string();
        if let Some(message) = sites_warning(&former, &own) {
            warn(Code::MastersMoved, message);
        }
    }
    launch.exec(&plan)
}

/// Remote sites do not gossip with masters, so they cannot discover a new peer address.
fn sites_warning(former: &[String], own: &str) -> Option<String> {
    former.iter().all(|it| it != own).then(|| {
        format!(
            "remote sites dial the former masters ({}), and stay dark until one of these leads to this \
             machine; otherwise set `masters = [\"{own}\"]` on each of their agents, and restart it",
            former.join(", ")
        )
    })
}

/// Copies the ledger of an off-site target to a file in memory. `None` if the backup is a file.
fn download(
    flags: &RestoreFlags,
    key: &ClusterKey,
) -> Result<Option<(TargetAccess, File)>, Failure> {
    let mut location = flags.backup.clone();
    if location.is_dir() {
        location = std::path::absolute(&location).map_err(|it| failed(&it))?;
    } else if !location.to_string_lossy().starts_with("s3:") {
        if flags.all_machines_lost || flags.skip.is_some() {
            let error = format!("{} is not an off-site target", location.display());
            return Err(Failure::new(
                Exit::Usage,
                error,
                "omit --all-machines-lost and --skip",
            ));
        }
        return Ok(None);
    }
    let target = TargetAccess::from_environment(&location.to_string_lossy(), flags.instance_role)
        .map_err(|it| failed(&it))?;
    let memory = rustix::fs::memfd_create("ledger", rustix::fs::MemfdFlags::CLOEXEC);
    let mut file = File::from(memory.map_err(|it| failed(&it))?);
    offsite::download(&target, key, flags.skip, &mut file).map_err(|error| {
        let hint = "nothing was changed; if the backup is damaged, --skip selects an older one";
        Failure::new(
            Exit::Failed,
            format!("cannot download the ledger: {error}"),
            hint,
        )
    })?;
    Ok(Some((target, file)))
}

/// The backup's record of its target, with the location and the credentials that work now.
fn target_record(
    flags: &RestoreFlags,
    target: &TargetAccess,
    state: &State,
    key: &ClusterKey,
) -> TargetRecord {
    let mut record = TargetRecord::of(&state.records).unwrap_or_default();
    offsite::set_target(&mut record, target, key);
    record.requested.clear();
    record.is_full = false;
    if flags.all_machines_lost {
        let nodes = state.records.list::<NodeRecord>();
        record.lost_nodes = nodes.map(|(id, _)| id.to_owned()).collect();
    }
    record
}

/// The backup's CA, if the recovery key decrypts its keys.
fn authority(flags: &RestoreFlags, state: &State, key: &ClusterKey) -> Result<Authority, Failure> {
    let (backup, path) = (flags.backup.display(), &flags.recovery_key);
    let authority = Authority::of(&state.records).map_err(|_| {
        let error = format!("{backup} is a backup of a cluster without TLS");
        Failure::new(Exit::Usage, error, "run `shoal restore`")
    })?;
    Bundle::of(&state.records, state.incarnation(), key, Vec::new()).map_err(|error| {
        let error = format!("cannot open {backup} with {}: {error}", path.display());
        Failure::new(Exit::Usage, error, KEY_HINT)
    })?;
    Ok(authority)
}

/// Refuses to create a second ledger while a master of the first one proves its identity.
fn refuse_running_masters(state: &State, authority: &Authority) -> Result<(), Failure> {
    let pin = &authority.current().map_err(pki_failure)?.pin;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().map_err(|it| failed(&it))?;
    let answers =
        |peer| runtime.block_on(async { shoal_peer::dial_enroll(peer, pin, None).await.is_ok() });
    let Some(master) = state.charter.masters().find(|it| answers(&it.peer)) else {
        return Ok(());
    };
    let error = format!("a master of this cluster is running at {}", master.peer);
    let hint = "nothing was changed; `shoal quorum recover` on that master loses less than a restore, \
                or stop all masters first";
    Err(Failure::new(Exit::Failed, error, hint))
}

fn check_machine(plan: &Plan, authority: &Authority) -> Result<(), Failure> {
    let refuse = |error: String, hint: &str| Err(Failure::new(Exit::Usage, error, hint));
    if !matches!(plan.stage, Stage::New) || plan.identity.is_some() {
        let error = format!("{} already holds a node", plan.node.data.display());
        let hint = "stop that node and move the directory away, or restore on another machine";
        return refuse(error, hint);
    }
    if !plan.node.roles.master {
        let error = "the restored node must be a master".to_owned();
        return refuse(error, "add master to --roles");
    }
    let context = plan.layout.admin_context();
    let is_foreign = |text: String| {
        let mut certificates = authority.cas.iter().map(|ca| &ca.certificate);
        !certificates.any(|der| text.contains(&shoal_pki::certificate::pem(der)))
    };
    if std::fs::read_to_string(&context).is_ok_and(is_foreign) {
        let error = format!("{} belongs to another cluster", context.display());
        return refuse(error, "move the file away");
    }
    Ok(())
}

/// The gossip addresses through which the new master finds the nodes that still run.
fn seeds(flags: &RestoreFlags, state: &State, plan: &Plan) -> Vec<String> {
    let own = plan.node.gossip_advertise;
    let agents = state.offers.agents().map(|(_, row)| HostPort {
        host: row.info.http.host.clone(),
        port: own.port(),
    });
    let seeds = flags.join.iter().cloned().chain(agents);
    let mut unique = Vec::new();
    for seed in seeds.map(|seed| seed.to_string()) {
        let has_room = unique.len() < shoal_membership::limits::SEEDS;
        if has_room && seed != own.to_string() && !unique.contains(&seed) {
            unique.push(seed);
        }
    }
    unique
}

/// Writes the ledger, the trust store, the configuration and the admin context.
fn install(
    plan: &mut Plan,
    backup: &Path,
    key: ClusterKey,
    target: Option<TargetRecord>,
) -> Result<TrustStore, Failure> {
    let data = plan.node.data.clone();
    files::create_directory(&data, 0o751)?;
    let backup = open(backup, Some(&key))?;
    let state = shoal_repair::restore::write_directory(backup, &data, |_| Ok(()))?.state;
    let node = plan.prepare()?;
    let (now, base) = (
        clock::calendar(),
        (state.records.clone(), state.incarnation()),
    );
    let name = format!("admin-restored-{}", to_seconds(now));
    let mut founding = Founding::restored(base, key, &name, now).map_err(pki_failure)?;
    // Delete all join tokens, because some may have been used or revoked since the backup.
    for (id, _) in state.records.list::<JoinTokenRecord>() {
        founding.seed.delete::<JoinTokenRecord>(id);
    }
    if let Some(target) = &target {
        founding.seed.put("", target);
    }
    let record = NodeRecord {
        name: plan.node.name.to_string(),
        roles: plan.node.roles.bits(),
        hosts: plan.node.certificate_hosts(),
        ..NodeRecord::default()
    };
    let (http, peer) = (&plan.node.http.advertise, &plan.node.peer.advertise);
    let (context, token) = (plan.layout.admin_context(), Some(&founding.admin_token));
    files::write_context(&context, &[http.to_string()], &founding.authority, token)?;
    let peer = peer.to_string();
    plan.commit(|data| {
        founding
            .write(data, node, record, peer)
            .map_err(pki_failure)
    })
}

/// The result of the command.
#[derive(Debug, Serialize)]
struct Restored {
    #[serde(flatten)]
    report: Report,
    launch: Launch,
    /// When the backup was taken, in seconds since 1970.
    taken: f64,
    voided_join_tokens: usize,
    /// The API tokens of the backup that have not expired, including any that were revoked after it.
    trusted_tokens: Vec<Trusted>,
    /// The nodes of the backup, including any that were evicted after it.
    trusted_nodes: Vec<Trusted>,
}

#[derive(Debug, Serialize)]
struct Trusted {
    id: String,
    name: String,
    roles: Vec<String>,
}

impl Restored {
    fn new(report: Report, launch: Launch, taken: Timestamp, state: &State) -> Restored {
        let (records, now) = (&state.records, to_seconds(clock::calendar()));
        let tokens = records.list::<ApiTokenRecord>();
        let tokens = tokens.filter(|(_, it)| it.expires.is_none_or(|expires| expires > now));
        let tokens = tokens.map(|(id, it)| (id, it.name, vec![it.role]));
        let nodes = records.list::<NodeRecord>();
        let nodes = nodes.filter(|(_, it)| it.evicted.is_none());
        let nodes = nodes.map(|(id, it)| {
            (
                id,
                it.name,
                crate::report::listed_roles(NodeRoles::from_bits(it.roles)),
            )
        });
        let trusted = |(id, name, roles): (&str, _, _)| Trusted {
            id: id.to_owned(),
            name,
            roles,
        };
        Restored {
            report,
            launch,
            taken: taken.as_seconds(),
            voided_join_tokens: records.list::<JoinTokenRecord>().count(),
            trusted_tokens: tokens.map(trusted).collect(),
            trusted_nodes: nodes.map(trusted).collect(),
        }
    }

    fn print(&self, form: OutputForm, state: &State) -> Result<(), Failure> {
        let rows = |rows: &[Trusted]| -> String {
            let row = |it: &Trusted| {
                let name = printable(&it.name);
                format!("  {}  {name} ({})\n", it.id, it.roles.join(","))
            };
            rows.iter().map(row).collect()
        };
        let age = ago(Timestamp::from_seconds(self.taken), clock::calendar());
        let nodes = match self.trusted_nodes.is_empty() {
            true => "All nodes of the backup are evicted when this master starts.",
            false => {
                "These nodes are trusted again. Run `shoal cluster evict` for the lost masters, and for any node that you \
                 evicted after the backup:"
            }
        };
        let offsite = TargetRecord::of(&state.records).map_or("", |_| {
            "When the agents have joined, `shoal backup restore` restores lost volumes and images.\n\
             Off-site backups are paused until `shoal backup resume`.\n"
        });
        let text = format!(
            "Restored the backup of {} ({age}): {}.\n  admin context  {}\n\n\
             These API tokens are valid again. Run `shoal token revoke` for any that you revoked after the backup:\n{}\n\
             {nodes}\n{}\n\
             Nodes that joined after the backup are trusted too, unless the CA was rotated. `shoal cluster nodes` lists them.\n\
             All join tokens are void. To add masters, run `shoal cluster token create --roles master,agent`.\n{offsite}{}\n{}\n",
            calendar(Some(self.taken)),
            contents(state),
            self.report.context.display(),
            rows(&self.trusted_tokens),
            rows(&self.trusted_nodes),
            finalize_note(state),
            self.report.status(self.launch),
        );
        let document = serde_json::to_value(self).expect("the paths are UTF-8");
        confirm(form, &document, &text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_peer_address_has_a_warning_about_sites() {
        let former = ["m1:7947", "m2:7947"].map(str::to_owned);
        assert_eq!(sites_warning(&former, "m2:7947"), None);
        let warning = sites_warning(&former, "m4:7947").unwrap();
        assert!(warning.contains("(m1:7947, m2:7947)") && warning.contains(r#"["m4:7947"]"#));
    }
}
