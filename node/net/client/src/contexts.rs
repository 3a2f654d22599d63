//! The contexts in a user's configuration directory, and the choice of the default context.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::path::{Path, PathBuf};

use shoal_host::failure::{Exit, Failure};
use shoal_portable::DirBuilderExt as _;

use crate::context::{Context, replace};
use crate::limits::{CONTEXT_BYTES, CONTEXT_NAME_CHARACTERS};

/// Where `shoal cluster init` and `shoal cluster join` write a node's configuration and contexts.
pub const NODE_DIRECTORY: &str = "/etc/shoal";
/// The context with the admin token, beside the configuration of the first master.
pub const ADMIN_FILE: &str = "admin.toml";
/// The context without a token, beside the configuration of a node.
pub const NODE_FILE: &str = "context.toml";
/// The file that holds the name or the path of the default context.
const DEFAULT_FILE: &str = "default-context";

/// How a user obtains a context with a token.
pub(crate) const GET_CONTEXT: &str = "to get a context, copy admin.toml from the first master and run \
    `shoal context add NAME FILE` and `shoal context use NAME`, or run `shoal cluster admin-token` as root on a master";

/// The hint for a command that reaches no master at addresses that are not from a context.
pub(crate) fn no_master_hint() -> String {
    let usual = "set --addr HOST:PORT or SHOAL_ADDR to a running master, or pass --context";
    let admin = Path::new(NODE_DIRECTORY).join(ADMIN_FILE);
    if admin.exists() {
        format!("{usual}; without either, root uses {}", admin.display())
    } else if has_node() {
        format!("{usual}; {GET_CONTEXT}")
    } else {
        format!("{usual}; if you have no cluster yet, `shoal dev` starts one")
    }
}

/// Whether this machine has a node's configuration, or runs a node that was set up in another directory.
fn has_node() -> bool {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut commands = processes.flat_map(|it| fs::read_to_string(it.path().join("cmdline")));
    // An error means that the directory exists, and that this user may not search it.
    Path::new(NODE_DIRECTORY)
        .join("shoal.toml")
        .try_exists()
        .unwrap_or(true)
        || std::env::var_os("SHOAL_CONFIG").is_some_and(|it| !it.is_empty())
        || commands.any(|it| it.contains("\0node\0--config\0"))
}

/// A context's file, and how the user refers to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located {
    /// Its name, or else its path.
    pub label: String,
    /// The file.
    pub path: PathBuf,
}

/// One user's contexts.
#[derive(Clone, Debug)]
pub struct Contexts {
    /// `None` if the user has no home directory.
    directory: Option<PathBuf>,
    node_directory: PathBuf,
}

impl Located {
    fn file(path: PathBuf) -> Located {
        let label = path.display().to_string();
        Located { label, path }
    }

    /// The context beside a node's configuration: [`ADMIN_FILE`] if it is readable, or else [`NODE_FILE`].
    pub fn of_node(directory: &Path) -> Option<Located> {
        let files = [ADMIN_FILE, NODE_FILE].map(|name| directory.join(name));
        let readable = files.into_iter().find(|file| File::open(file).is_ok());
        readable.map(Located::file)
    }
}

impl Contexts {
    /// Those in `$XDG_CONFIG_HOME/shoal`, or else in `~/.config/shoal`. Windows uses `%APPDATA%\shoal`.
    pub fn of_user() -> Contexts {
        let absolute = |name| {
            let path = std::env::var_os(name).map(PathBuf::from);
            path.filter(|path| path.is_absolute())
        };
        let base = absolute("XDG_CONFIG_HOME").or_else(|| match cfg!(windows) {
            true => absolute("APPDATA"),
            false => Some(absolute("HOME")?.join(".config")),
        });
        Contexts {
            directory: base.map(|base| base.join("shoal")),
            node_directory: PathBuf::from(NODE_DIRECTORY),
        }
    }

    /// The named contexts, sorted.
    pub fn list(&self) -> Vec<Located> {
        let directory = self.directory.iter().map(|base| base.join("contexts"));
        let entries = directory.flat_map(fs::read_dir).flatten().flatten();
        let named = entries.filter_map(|entry| {
            let label = entry
                .file_name()
                .to_str()?
                .strip_suffix(".toml")?
                .to_owned();
            let path = entry.path();
            is_name(&label).then_some(Located { label, path })
        });
        let mut named: Vec<Located> = named.collect();
        named.sort_by(|one, other| one.label.cmp(&other.label));
        named
    }

    /// The context with this name, or else the file with this path.
    ///
    /// # Errors
    /// [`Exit::Usage`]: the text is a name, and neither exists.
    pub fn find(&self, text: &str) -> Result<Located, Failure> {
        match self.named(text) {
            Err(_) if !is_name(text) || Path::new(text).is_file() => Ok(Located::file(text.into())),
            found => found,
        }
    }

    /// The context of commands without `--context`: the choice of `shoal context use`, or else this node's.
    ///
    /// # Errors
    /// The chosen context no longer exists. Another cluster must not take its place unnoticed.
    pub fn default_context(&self) -> Result<Option<Located>, Failure> {
        let Some(chosen) = self.chosen()? else {
            return Ok(Located::of_node(&self.node_directory));
        };
        let found = match is_name(&chosen) {
            true => self.named(&chosen).ok(),
            false => Some(Located::file(chosen.clone().into())),
        };
        let found = found.filter(|found| found.path.exists()).map(Some);
        found.ok_or_else(|| {
            let why = format!("the default context {chosen} no longer exists");
            let hint = "choose another with `shoal context use NAME`, or none with `shoal context use --none`";
            Failure::new(Exit::Usage, why, hint)
        })
    }

    /// Stores a context under a name, replacing one of that name.
    ///
    /// # Errors
    /// The name is invalid, or the file cannot be written.
    pub fn add(&self, name: &str, context: &Context) -> Result<PathBuf, Failure> {
        let path = self.prepare(name)?.path;
        context.save(&path).map(|()| path)
    }

    /// Creates the directory, and returns where the context with this name is stored.
    ///
    /// # Errors
    /// The name is invalid, or the directory cannot be created.
    pub fn prepare(&self, name: &str) -> Result<Located, Failure> {
        if !is_name(name) {
            let why = format!("{name:?} is not a valid context name");
            let hint = format!(
                "use up to {CONTEXT_NAME_CHARACTERS} letters, digits, `-`, `_` and `.`, starting with a letter or \
                 a digit, without `.toml`"
            );
            return Err(Failure::new(Exit::Usage, why, hint));
        }
        let path = self.create()?.join("contexts").join(format!("{name}.toml"));
        let label = name.to_owned();
        Ok(Located { label, path })
    }

    /// Deletes a named context. If it was the default, there is none afterwards.
    ///
    /// # Errors
    /// It does not exist or cannot be deleted.
    pub fn remove(&self, name: &str) -> Result<(), Failure> {
        let path = self.named(name)?.path;
        fs::remove_file(&path).map_err(|error| failed("delete", &path, &error))?;
        match self.chosen()?.as_deref() == Some(name) {
            true => self.choose(None),
            false => Ok(()),
        }
    }

    /// Sets or clears the default context.
    ///
    /// # Errors
    /// The choice cannot be written.
    pub fn choose(&self, context: Option<&Located>) -> Result<(), Failure> {
        let file = self.create()?.join(DEFAULT_FILE);
        let text = match context {
            None => Ok(String::new()),
            Some(context) if self.list().contains(context) => Ok(format!("{}\n", context.label)),
            Some(file) => std::path::absolute(&file.path).map(|it| format!("{}\n", it.display())),
        };
        let written = text.and_then(|text| replace(&file, &text, 0o600));
        written.map_err(|error| failed("write", &file, &error))
    }

    fn chosen(&self) -> Result<Option<String>, Failure> {
        let file = self.directory.as_ref().map(|base| base.join(DEFAULT_FILE));
        let Some(file) = file.filter(|file| file.exists()) else {
            return Ok(None);
        };
        let text = shoal_host::text::read_file(&file, CONTEXT_BYTES);
        let text = text.map_err(|error| failed("read", &file, &error))?;
        Ok(Some(text.trim().to_owned()).filter(|text| !text.is_empty()))
    }

    fn named(&self, name: &str) -> Result<Located, Failure> {
        let found = self.list().into_iter().find(|it| it.label == name);
        found.ok_or_else(|| {
            let hint = "`shoal context list` shows the contexts, and `shoal context add NAME FILE` adds one";
            Failure::new(Exit::Usage, format!("context {name} does not exist"), hint)
        })
    }

    fn create(&self) -> Result<&Path, Failure> {
        let directory = self.directory.as_deref().ok_or_else(|| {
            let why = "cannot find the user's configuration directory";
            Failure::new(Exit::Failed, why, "set HOME or XDG_CONFIG_HOME")
        })?;
        let contexts = directory.join("contexts");
        let created = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&contexts);
        created.map_err(|error| failed("create", &contexts, &error))?;
        Ok(directory)
    }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.len() <= CONTEXT_NAME_CHARACTERS
        && text.chars().all(is_allowed)
        && !text.ends_with(".toml")
}

fn failed(verb: &str, path: &Path, error: &io::Error) -> Failure {
    let why = format!("cannot {verb} {}: {error}", path.display());
    Failure::new(Exit::Failed, why, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_the_default_only_by_choice_or_on_a_node() {
        let root = tempfile::tempdir().unwrap();
        let contexts = Contexts {
            directory: Some(root.path().join("home")),
            node_directory: root.path().to_owned(),
        };
        let default = || contexts.default_context().unwrap().map(|found| found.path);
        let context = Context::parse("addresses = ['m:1']").unwrap();
        let prod = contexts.add("prod", &context).unwrap();
        assert_eq!(default(), None);
        for file in [NODE_FILE, ADMIN_FILE].map(|name| root.path().join(name)) {
            context.save(&file).unwrap();
            assert_eq!(default(), Some(file));
        }
        contexts
            .choose(contexts.find("prod").ok().as_ref())
            .unwrap();
        assert_eq!(default(), Some(prod.clone()));
        fs::remove_file(&prod).unwrap();
        assert!(contexts.default_context().is_err());
        contexts.add("prod", &context).unwrap();
        contexts.remove("prod").unwrap();
        assert_eq!(default(), Some(root.path().join(ADMIN_FILE)));
        for name in ["../admin", "", ".hidden", "a.toml"] {
            assert!(contexts.add(name, &context).is_err(), "{name}");
            assert!(contexts.remove(name).is_err(), "{name}");
        }
    }
}
