//! Numbers the snapshots of an agent's volumes, whether a master or the site takes them.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

/// A durable counter. The holders' lists are not enough: the holder of the newest snapshot may be down.
#[derive(Debug)]
pub struct Serials(Mutex<PathBuf>);

impl Serials {
    pub(super) fn new(file: PathBuf) -> Serials {
        Serials(Mutex::new(file))
    }

    /// A number above `floor` and above all earlier ones. It blocks.
    ///
    /// # Errors
    /// The counter cannot be read or written.
    pub fn issue(&self, floor: u64) -> io::Result<u64> {
        let file = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let last = match fs::read(&*file) {
            Ok(text) => serde_json::from_slice::<u64>(&text).unwrap_or(0),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
        let next = last.max(floor).saturating_add(1);
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        shoal_durable::atomic_write(&file, next.to_string().as_bytes())?;
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serials_rise_across_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let issue = |floor| {
            Serials::new(directory.path().join("serial"))
                .issue(floor)
                .unwrap()
        };
        assert_eq!([0, 7, 0].map(issue), [1, 8, 9]);
    }
}
