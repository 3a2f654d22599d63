//! Looks up a task's program in its `PATH`.

use std::ffi::{CString, NulError};

use crate::protocol::Spec;

/// Used if the task's environment has no `PATH`.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The paths to try with `execve`, in order.
pub(crate) fn programs(spec: &Spec) -> Result<Vec<CString>, NulError> {
    if spec.program.contains('/') {
        return Ok(vec![CString::new(spec.program.as_str())?]);
    }
    let path = spec
        .environment
        .iter()
        .rev()
        .find(|(name, _)| name == "PATH")
        .map_or(DEFAULT_PATH, |(_, value)| value);
    path.split(':')
        .map(|directory| {
            let directory = if directory.is_empty() { "." } else { directory };
            CString::new(format!("{directory}/{}", spec.program))
        })
        .collect()
}
