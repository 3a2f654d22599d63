//! Where a node's files are.

use std::path::{Path, PathBuf};

use shoal_client::contexts::{ADMIN_FILE, NODE_FILE};
use shoal_config::settings::layers::{DEFAULT_FILE, FILE_VARIABLE};
use shoal_host::failure::{Exit, Failure};

use crate::flags::SetupFlags;

/// The data directory of the standard layout.
const DATA: &str = shoal_host::control_socket::PACKAGED_DATA;

/// The absolute paths of a node's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The directory of the contexts and the recovery key.
    pub directory: PathBuf,
    /// The configuration file.
    pub config: PathBuf,
    /// The data directory, unless the configuration names another one.
    pub data: PathBuf,
}

impl Layout {
    /// The layout that `--dir` and `--config` select.
    ///
    /// # Errors
    /// A path is empty, or `--config` names no file.
    pub fn of(flags: &SetupFlags) -> Result<Layout, Failure> {
        let variable = std::env::var_os(FILE_VARIABLE).filter(|it| !it.is_empty());
        let variable = variable.filter(|_| flags.dir.is_none()).map(PathBuf::from);
        let mut layout = Layout::with_config(DEFAULT_FILE.into());
        if let Some(config) = flags.config.clone().or(variable) {
            if !config.is_file() {
                let error = format!("the configuration file {} does not exist", config.display());
                let hint =
                    "--config is for an existing node; use --dir to set up a new one elsewhere";
                return Err(Failure::new(Exit::Usage, error, hint));
            }
            layout = Layout::with_config(absolute(&config)?);
        }
        if let Some(directory) = &flags.dir {
            layout.directory = absolute(directory)?;
            layout.data = layout.directory.join("data");
            if flags.config.is_none() {
                layout.config = layout.directory.join("shoal.toml");
            }
        }
        Ok(layout)
    }

    fn with_config(config: PathBuf) -> Layout {
        Layout {
            directory: config.parent().unwrap_or(&config).to_owned(),
            data: DATA.into(),
            config,
        }
    }

    /// Whether this is the layout that `shoal.service` uses.
    pub fn is_standard(&self) -> bool {
        *self == Layout::with_config(DEFAULT_FILE.into())
    }

    /// The context with the admin token, on the first master.
    pub fn admin_context(&self) -> PathBuf {
        self.directory.join(ADMIN_FILE)
    }

    /// The context without a token, on a node that joined.
    pub fn node_context(&self) -> PathBuf {
        self.directory.join(NODE_FILE)
    }

    /// The recovery key, until the operator moves it away.
    pub fn recovery_key(&self) -> PathBuf {
        self.directory.join("recovery.key")
    }
}

pub(crate) fn absolute(path: &Path) -> Result<PathBuf, Failure> {
    let absolute = std::path::absolute(path).ok();
    absolute.filter(|it| it.to_str().is_some()).ok_or_else(|| {
        let error = format!("cannot use the path {path:?}");
        Failure::new(Exit::Usage, error, "choose a non-empty path in UTF-8")
    })
}
