//! Gives a task its secrets as variables and files. A file in `secrets_dir` takes precedence over a cluster secret.
//!
//! A task gets such a file only if its user may read it. The directory itself may be closed to all but the agent.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{CWD, Mode, OFlags};
use shoal_api::TaskSpec;
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::task::{Assignment, Demand};
use shoal_client::secrets::SecretName;
use shoal_host::cancel::Cancel;
use shoal_keeper::protocol::Identity;
use shoal_secrets::limits::TASK_BYTES as BYTES;
use shoal_secrets::protocol::Name;
use tokio::runtime::Handle;

use super::launch_secrets::SecretValues;
use super::templates;
use crate::runtime::containerizer::command;
use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::oci::{confine, image};
use crate::runtime::isolators::isolation::Isolation;
use crate::runtime::isolators::mounts::FileAccess;
use crate::runtime::isolators::{run_as, user};
use crate::runtime::sandbox::volumes::inside;

/// The read bit for other users.
const READ: u32 = 0o4;
/// The search bit for other users.
const SEARCH: u32 = 0o1;

/// A task whose mounts include its secret files, and its secret variables.
pub type Resolved<'a> = (Cow<'a, TaskSpec>, Vec<(String, String)>);

impl AgentContext {
    /// Loads a task's secrets and renders its templates. Without an `owner`, the task runs as the agent's user. It
    /// may wait for a master.
    ///
    /// # Errors
    /// Names the secret or the template that failed, and the cause.
    pub fn resolve_secrets<'a>(
        &self,
        task: &'a Assignment,
        sandbox: &Path,
        owner: Option<&Identity>,
        cancel: &Cancel,
    ) -> Result<Resolved<'a>, String> {
        let spec = &*task.spec;
        // Lane tasks are too numerous to log this for each.
        if self.secrets.is_some() && spec.lane_task().is_none() {
            for secret in spec.secrets().filter(|it| self.isolation.is_local(it)) {
                tracing::info!(task = %task.key, secret = %secret.name, "using the file in secrets_dir; `shoal secret set` does not change it");
            }
        }
        let mut mounted = Vec::new();
        let secrets: Vec<&Secret> = spec.secrets().filter(|one| !one.is_pull_config()).collect();
        let values = self.load_secrets(task, &secrets, owner, cancel)?;
        let variables = self.remember(task, &secrets, &values)?.variables.clone();
        let (mut in_templates, mut kv) = (BTreeMap::new(), BTreeMap::new());
        for (secret, bytes) in secrets.into_iter().zip(values) {
            match &secret.place {
                SecretPlace::File(at) => mounted.push(Mounted {
                    at: Arc::clone(at),
                    read_only: true,
                    what: Mount::Secret(bytes.into()),
                }),
                SecretPlace::PullConfig | SecretPlace::Variable(_) => {}
                SecretPlace::Template => drop(in_templates.insert(&*secret.name, bytes)),
                SecretPlace::KvValue => drop(kv.insert(&*secret.name, bytes)),
            }
        }
        templates::write_inline(spec, &self.isolation, sandbox, owner)?;
        if let Some(lifecycle) = spec.lifecycle() {
            let host = sandbox.display().to_string();
            let seen = spec.image().map_or(host.as_str(), |_| image::SANDBOX);
            let values = templates::Values {
                environment: &command::environment(task, seen, &self.http),
                secret_variables: &variables,
                secrets: in_templates,
                kv,
            };
            mounted.extend(templates::provide(
                &lifecycle.templates,
                &values,
                sandbox,
                owner,
                &FileAccess::of(task, self)?,
            )?);
        }
        if mounted.is_empty() {
            return Ok((Cow::Borrowed(spec), variables));
        }
        let mut with = spec.clone();
        with.demands
            .retain(|demand| !matches!(demand, Demand::Mounts(_)));
        let all = spec.mounts().iter().cloned().chain(mounted);
        with.demands.push(Demand::Mounts(all.collect()));
        Ok((Cow::Owned(with), variables))
    }

    /// Fails unless `secrets_dir` has a file for `secret`. It does not look up cluster secrets, because the leader
    /// omits those from the prerequisites that it sends.
    pub(crate) fn require_secret_file(&self, secret: &Secret) -> Result<(), String> {
        let why = match Name::of(secret).filter(|_| self.secrets.is_some()) {
            _ if self.isolation.is_local(secret) => return Ok(()),
            Some(Name::Secret(name)) => absent(&name),
            Some(Name::Kv(_)) | None => "it is not in this agent's secrets_dir".to_owned(),
        };
        Err(cannot_load(secret, &why))
    }

    /// The secrets of a running task. After a restart of the agent it loads them again, which blocks.
    ///
    /// # Errors
    /// Says which secret cannot be loaded, and why.
    pub(crate) fn given_secrets(&self, task: &Assignment) -> Result<Arc<SecretValues>, String> {
        if let Some(known) = self.launch_secrets.lock().get(&task.key) {
            return Ok(Arc::clone(known));
        }
        let secrets = Vec::from_iter(task.spec.secrets().filter(|one| !one.is_pull_config()));
        if secrets.is_empty() {
            return Ok(Arc::default());
        }
        let root = self.images.root(task.container());
        let own = self.isolation.run_as.identity(task)?;
        let own = image::identity(own, task, self, root.as_ref())?;
        let owner = self.isolation.for_task(&task.spec)?.owner(own)?;
        let values = self.load_secrets(task, &secrets, owner.as_ref(), &Cancel::default())?;
        self.remember(task, &secrets, &values)
    }

    fn remember(
        &self,
        task: &Assignment,
        secrets: &[&Secret],
        values: &[Vec<u8>],
    ) -> Result<Arc<SecretValues>, String> {
        let mut given = SecretValues::default();
        for (secret, bytes) in secrets.iter().zip(values) {
            if let SecretPlace::Variable(name) = &secret.place {
                let text = as_text(secret, bytes)?;
                given.values.push(text.clone().into_bytes());
                given.variables.push((name.to_string(), text));
            } else if secret.kv_path().is_none() {
                given.values.push(bytes.clone());
            }
        }
        let given = Arc::new(given);
        if !secrets.is_empty() {
            self.launch_secrets
                .lock()
                .insert(task.key.clone(), Arc::clone(&given));
        }
        Ok(given)
    }

    /// The value of each of these secrets of a task, in order.
    ///
    /// # Errors
    /// Says which secret cannot be loaded, and why.
    pub fn load_secrets(
        &self,
        task: &Assignment,
        secrets: &[&Secret],
        owner: Option<&Identity>,
        cancel: &Cancel,
    ) -> Result<Vec<Vec<u8>>, String> {
        let run_as = &self.isolation.run_as;
        let reader = match secrets.first().and_then(|_| run_as.image_user(task)) {
            _ if confine::has_untrusted_ids(task) => {
                Some(user::find(run_as::NOBODY).map_err(|error| error.to_string())?)
            }
            Some(_) => run_as.identity(task)?,
            None => None,
        };
        let owner = reader.as_ref().or(owner);
        let cluster_name = |secret: &&Secret| {
            Name::of(secret).filter(|_| self.secrets.is_some() && !self.isolation.is_local(secret))
        };
        let names: Vec<Option<Name>> = secrets.iter().map(cluster_name).collect();
        let needed: Vec<Name> = names.iter().flatten().cloned().collect();
        let remote = match self.secrets.as_ref().filter(|_| !needed.is_empty()) {
            Some(cluster) => Handle::current()
                .block_on(cancel.interrupt(cluster.load(task, &needed)))
                .map_err(|cancelled| cancelled.to_string())?
                .map_err(|why| format!("cannot load the task's secrets: {why}"))?,
            None => shoal_secrets::protocol::Values::default(),
        };
        let (mut values, mut room) = (Vec::new(), BYTES);
        for (secret, name) in secrets.iter().zip(names) {
            let value = match name {
                Some(name) => remote.expose(&name).map(<[u8]>::to_vec).ok_or_else(|| match name {
                    Name::Secret(name) => absent(&name),
                    Name::Kv(path) => format!("it does not exist, or its ACL forbids reading; create it with `shoal kv put {path} VALUE`"),
                }),
                None if secret.kv_path().is_some() => Err("masters deliver values only over TLS".to_owned()),
                None => self.isolation.secret(&secret.name, owner, room),
            };
            let value = value.map_err(|why| cannot_load(secret, &why))?;
            let left = room.checked_sub(value.len());
            room = left.ok_or_else(|| cannot_load(secret, &too_large()))?;
            values.push(value);
        }
        Ok(values)
    }
}

/// A secret as the value of a variable.
fn as_text(secret: &Secret, bytes: &[u8]) -> Result<String, String> {
    let text = String::from_utf8(shoal_host::text::to_utf8(bytes).into()).ok();
    let text = text.filter(|text| !text.contains('\0'));
    let why = "a variable cannot hold binary data; mount it as a file";
    let text = text.ok_or_else(|| cannot_load(secret, why))?;
    // Editors and `echo` end files with a newline.
    let line = text.strip_suffix("\r\n").or(text.strip_suffix('\n'));
    Ok(line.unwrap_or(&text).to_owned())
}

fn cannot_load(secret: &Secret, why: &str) -> String {
    match secret.kv_path() {
        Some(path) => format!("cannot load {path} from the key-value store: {why}"),
        None => format!("cannot load secret '{}': {why}", secret.name),
    }
}

fn absent(name: &SecretName) -> String {
    format!("it does not exist; create it with `shoal secret set {name}`")
}

fn too_large() -> String {
    format!("a task has at most {BYTES} bytes of secrets")
}

impl Isolation {
    /// Whether a file in `secrets_dir` replaces any cluster secret of this name.
    fn is_local(&self, secret: &Secret) -> bool {
        secret.kv_path().is_none() && self.has_secret(&secret.name)
    }

    /// Whether `secrets_dir` has a file for this name. An unusable file counts too, so that the
    /// task does not silently get a cluster secret instead.
    fn has_secret(&self, name: &str) -> bool {
        let (Some(directory), Ok(name)) = (&self.secrets, inside(name)) else {
            return false;
        };
        match fs::symlink_metadata(directory.join(name)) {
            Ok(found) => !found.is_dir(),
            Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        }
    }

    /// Reads a secret of at most `room` bytes from `secrets_dir`.
    fn secret(&self, name: &str, owner: Option<&Identity>, room: usize) -> Result<Vec<u8>, String> {
        let directory = self.secrets.as_ref();
        let directory = directory.ok_or(
            "secrets_dir is not set on this agent, and a cluster secret needs TLS and a name such as /shop/db",
        )?;
        let name = inside(name).map_err(|error| error.to_string())?;
        let directory = fs::canonicalize(directory).map_err(|error| error.to_string())?;
        let opened = open(&directory.join(name));
        let (file, path) = opened.map_err(|error| error.to_string())?;
        if !path.starts_with(&directory) {
            return Err("it is a symbolic link that points outside secrets_dir".to_owned());
        }
        let known = file.metadata().map_err(|error| error.to_string())?;
        if !known.is_file() {
            return Err("it is not a regular file".to_owned());
        }
        let may_have = |owner: &Identity| {
            let mut parents = path.ancestors().skip(1).take_while(|one| *one != directory);
            let finds =
                |one: &Path| fs::metadata(one).is_ok_and(|one| permits(owner, SEARCH, &one));
            permits(owner, READ, &known) && parents.all(finds)
        };
        if let Some(owner) = owner.filter(|owner| !may_have(owner)) {
            let user = owner.uid;
            let why = format!("the task's user, {user} on this machine, may not read it");
            return Err(why);
        }
        let mut bytes = Vec::new();
        let read = file.take(room as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|error| error.to_string())?;
        match bytes.len() > room {
            true => Err(too_large()),
            false => Ok(bytes),
        }
    }
}

/// Opens a file without blocking on a FIFO, and returns it with its resolved path.
fn open(path: &Path) -> io::Result<(File, PathBuf)> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::openat(CWD, path, flags, Mode::empty())?);
    let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    Ok((file, path))
}

/// Checks the mode bits of one inode, as the kernel would.
fn permits(user: &Identity, right: u32, file: &Metadata) -> bool {
    let is_member = user.gid == file.gid() || user.groups.contains(&file.gid());
    let bit = match (user.uid == file.uid(), is_member) {
        (true, _) => right << 6,
        (false, true) => right << 3,
        (false, false) => right,
    };
    user.uid == 0 || file.mode() & bit != 0
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use rustix::fs::FileType;

    use super::*;

    #[test]
    fn a_secret_file_needs_read_permission() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir(path("in")).unwrap();
        fs::write(path("in/word"), "x").unwrap();
        fs::write(path("large"), vec![0; BYTES + 1]).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", path("link")).unwrap();
        let mode = Mode::from_raw_mode(0o600);
        rustix::fs::mknodat(CWD, path("pipe"), FileType::Fifo, mode, 0).unwrap();
        let isolation = Isolation::default().with_secrets_dir(Some(directory.path().to_owned()));
        let secret = |name: &str, user: Option<&Identity>| isolation.secret(name, user, BYTES);
        let known = fs::metadata(path("in/word")).unwrap();
        let user = |uid, gid| Identity {
            uid,
            gid,
            groups: Vec::new(),
        };
        let (own, other) = (user(known.uid(), 70_000), user(70_000, 70_000));
        for (name, mode, read) in [
            ("in/word", 0o400, [true, false]),
            ("in/word", 0o444, [true, true]),
            ("in", 0o700, [true, false]),
            ("in", 0o711, [true, true]),
        ] {
            fs::set_permissions(path(name), fs::Permissions::from_mode(mode)).unwrap();
            let found = [&own, &other].map(|user| secret("in/word", Some(user)).is_ok());
            assert_eq!(found, read, "{name} {mode:o}");
        }
        for name in ["none", "large", "link", "pipe", "in", "../word", ""] {
            assert!(secret(name, None).is_err(), "{name}");
        }
        let claimed = ["in/word", "link", "in", "none", "in/word/below"];
        let claimed = claimed.map(|name| isolation.has_secret(name));
        assert_eq!(claimed, [true, true, false, false, false]);
        let local = [SecretPlace::Template, SecretPlace::KvValue].map(|place| {
            let name = Arc::from("in/word");
            isolation.is_local(&Secret { name, place })
        });
        assert_eq!(local, [true, false]);
        let none = Isolation::default();
        assert!(none.secret("in/word", None, BYTES).is_err());
    }
}
