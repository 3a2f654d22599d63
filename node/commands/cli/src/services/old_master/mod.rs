//! Carries out the stages of a project operation from the client, for a cluster that cannot do so itself.
//!
//! That is a master before release 0.5, or a cluster whose upgrade to it is not finalized. If the command is interrupted,
//! the remaining stages never run.

mod actions;
mod apply;
pub(crate) mod removal;
mod stop;
mod stop_order;

pub(super) use actions::alter;
pub(super) use apply::{check_apply, prepare_apply};
pub(super) use stop::{stop, stop_with_volumes};
