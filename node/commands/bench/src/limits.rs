//! The limits of this crate, each with what happens when it is reached and the source of its value.

pub(crate) use shoal_agent_shell::limits::TASK_PIDS;
pub(crate) use shoal_host::limits::DEV_RESTART;
