//! Agents, frameworks, offers and tasks: the module of the ledger that every task goes through.
//!
//! [`Offers`] is the state, [`Offers::apply`] the only writer: deterministic, one
//! [`OffersCommand`] at a time, with its consequences as [`Effect`]s. The [`allocator`] reads the
//! state and plans offers; it is soft state of the leader.
//!
//! What deliberately does not live here: services and jobs (they meet this module as frameworks
//! do), sessions, streams and timers (the master's machine), and any dialect of an API.

mod accept;
pub mod allocator;
mod apply;
mod checks;
mod command;
mod derived;
mod effect;
mod gone;
mod hosted;
mod invariants;
mod inverse;
mod kill;
mod lending;
mod level1;
mod level2;
pub mod limits;
mod maintenance;
mod merge;
mod module;
mod moved;
mod notices;
mod offering;
mod operate;
mod orders;
mod outcome;
mod quantities;
mod query;
mod quota;
mod reconcile;
mod removal;
mod replaced;
mod report;
mod roles;
mod row;
pub mod sample;
mod session;
mod shrink;
mod state;
mod steps;
mod subscription;
mod update;
mod view;

pub use apply::Context;
pub use command::{DisconnectCause, Lent, OffersCommand, QuotaChange, RemovalCause, RescindCause};
pub use effect::{Effect, Operated};
pub use maintenance::{MachineMode, MaintenanceCommand, MaintenanceOrder};
pub use orders::{AgentOrder, DrainState};
pub use outcome::{Dropped, Outcome, Refusal, Updated, decode_result, encode_result};
pub use quantities::Quantities;
pub use query::{Desired, TaskRef};
pub use row::{
    AgentRow, ChangeRow, CompletedFramework, CompletedTask, Connection, ConstraintsRow, Counters,
    DownAgent, Drain, FrameworkRow, GoneAgent, InverseRow, KillOrder, LentRow, MachineRow,
    OfferRow, OperationRow, OrdersRow, Presence, QuotaRow, Report, Standing, TaskRow, WeightRow,
};
pub use state::Offers;
