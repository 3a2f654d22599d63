//! Delivers the notifications about jobs and services that are queued in the ledger, while this master leads.
//!
//! [`channels`] are the destinations, `form` and `template` build the message, `post` and `mail` send it, and
//! [`dispatcher`] retries. What causes a notification is decided elsewhere: in apply for jobs, and by the caller of
//! [`services::enqueue`] for services.

pub mod channels;
mod chat;
pub mod dispatcher;
mod form;
mod mail;
mod post;
mod queue;
pub mod services;
mod template;

pub use channels::Channels;
