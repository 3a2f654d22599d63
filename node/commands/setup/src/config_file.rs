//! Edits a configuration file as text, so that the operator's comments and other keys stay as they are.

use std::ops::Range;
use std::path::{Path, PathBuf};

use shoal_config::Loaded;
use shoal_config::limits::CONFIG_FILE_BYTES;
use shoal_config::problem::Problems;
use shoal_config::settings::layers::Layers;
use shoal_config::settings::{Settings, file};
use shoal_host::failure::Failure;
use toml::Value;
use toml::de::DeTable;

use crate::files;

const HEADER: &str =
    "# The configuration of this Shoal node. `shoal config reference` lists all keys.\n";

/// A configuration file with unsaved edits.
#[derive(Clone, Debug)]
pub struct ConfigFile {
    path: PathBuf,
    /// What is on disk, if the file exists.
    saved: Option<String>,
    text: String,
}

impl ConfigFile {
    /// Reads a file. A missing one has no keys.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read(path: &Path) -> Result<ConfigFile, Failure> {
        let saved = match shoal_host::text::read_file(path, CONFIG_FILE_BYTES) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            read => Some(read.map_err(files::cannot("read", path))?),
        };
        Ok(ConfigFile {
            path: path.to_owned(),
            text: saved.as_deref().unwrap_or(HEADER).to_owned(),
            saved,
        })
    }

    /// Whether the file exists.
    pub fn exists(&self) -> bool {
        self.saved.is_some()
    }

    /// Whether it sets a key.
    pub fn has(&self, key: &str) -> bool {
        self.find(key).is_some()
    }

    /// Appends a key below a comment, unless the key is set.
    pub fn add(&mut self, key: &str, value: impl Into<Value>, comment: &str) {
        if !self.has(key) {
            self.set(key, value, comment);
        }
    }

    /// Replaces the value of a key, or appends the key below a comment, which may be empty.
    pub fn set(&mut self, key: &str, value: impl Into<Value>, comment: &str) {
        let entry = format!("{key} = {}", value.into());
        if let Some(range) = self.find(key) {
            return self.text.replace_range(range, &entry);
        }
        if !self.text.ends_with('\n') {
            self.text.push('\n');
        }
        if !comment.is_empty() {
            self.text.push_str(&format!("\n# {comment}\n"));
        }
        self.text.push_str(&format!("{entry}\n"));
    }

    /// Removes a key.
    pub fn remove(&mut self, key: &str) {
        if let Some(range) = self.find(key) {
            self.text.replace_range(range, "");
        }
    }

    /// The bytes from a key to the end of its value.
    fn find(&self, key: &str) -> Option<Range<usize>> {
        let table = DeTable::parse(&self.text).ok()?;
        let mut entries = table.get_ref().iter();
        let (name, value) = entries.find(|(name, _)| name.get_ref() == key)?;
        Some(name.span().start..value.span().end)
    }

    /// The values as they are written, which need not make sense together yet.
    ///
    /// # Errors
    /// A key or a value is invalid.
    pub fn settings(&self) -> Result<Settings, Failure> {
        Ok(Settings::of(&self.layers()).map_err(Problems)?)
    }

    /// The values that a node would run with.
    ///
    /// # Errors
    /// A node would refuse the file.
    pub fn load(&self) -> Result<Loaded, Failure> {
        Ok(shoal_config::checked(self.layers())?)
    }

    /// Whether it sets a listener with an address, and not as `:PORT`.
    pub fn has_host(&self, key: &str) -> bool {
        self.has(key) && !self.layers().omits_host(key)
    }

    fn layers(&self) -> Layers {
        Layers::of_entries(&self.path, file::parse(&self.path, &self.text))
    }

    /// Saves the edits, if there are any.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&mut self) -> Result<(), Failure> {
        let proxy = self.settings()?.uplink_proxy;
        let has_password = proxy.is_some_and(|it| it.authorization.is_some());
        match &self.saved {
            Some(saved) if *saved == self.text => {}
            Some(_) | None if has_password => files::write(&self.path, &self.text, files::PRIVATE)?,
            Some(_) => files::rewrite(&self.path, &self.text)?,
            None => files::write(&self.path, &self.text, files::PUBLIC)?,
        }
        self.saved = Some(self.text.clone());
        Ok(())
    }
}
