//! What a task has used, taken at its end for a client that wants to know: afterwards the kernel has forgotten it.
//!
//! What deliberately does not live here: what the files of control groups mean. The client names them, and reads them.

use std::path::PathBuf;

use crate::protocol::{Account, Spent};
use crate::{limits, process};

/// The files of control groups that a client has asked for.
#[derive(Debug)]
pub(crate) struct Accountant {
    files: Vec<String>,
}

impl Accountant {
    /// # Errors
    /// For people: there are too many, or one is no name of a file.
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

    /// Of a task with these groups, which are still there.
    pub fn account(&self, spent: Spent, groups: &[PathBuf]) -> Account {
        let read = |file: &String| {
            let mut groups = groups.iter();
            let text = groups.find_map(|group| process::short(&group.join(file)))?;
            Some((file.clone(), text))
        };
        let files = self.files.iter().filter_map(read).collect();
        Account { spent, files }
    }
}
