//! Reads a task's resource usage when it exits, before its cgroups are removed.
//!
//! The client names the cgroup files and parses them.

use std::path::PathBuf;

use crate::limits;
use crate::protocol::{Account, Spent};
use crate::sys::procfs;

/// The cgroup files that a client has requested.
#[derive(Debug)]
pub(crate) struct Accountant {
    files: Vec<String>,
}

impl Accountant {
    /// # Errors
    /// There are too many names, or one contains a slash.
    pub fn new(files: Vec<String>) -> Result<Accountant, String> {
        if files.len() > limits::ACCOUNT_FILES {
            let most = limits::ACCOUNT_FILES;
            return Err(format!("task accounting reads at most {most} files"));
        }
        match files.iter().any(|file| file.contains('/')) {
            true => Err("task accounting reads only files in the task's own cgroups".to_owned()),
            false => Ok(Accountant { files }),
        }
    }

    /// Reads each file from the first of the task's cgroups that has it.
    pub fn account(&self, spent: Spent, groups: &[PathBuf]) -> Account {
        let read = |file: &String| {
            let mut groups = groups.iter();
            let text = groups.find_map(|group| procfs::read_small(&group.join(file)))?;
            Some((file.clone(), text))
        };
        let files = self.files.iter().filter_map(read).collect();
        Account { spent, files }
    }
}
