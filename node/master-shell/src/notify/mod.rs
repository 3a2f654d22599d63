//! Telling people of jobs: the leading master takes what waits in the ledger to where its configuration says.
//!
//! What lives here is where it goes ([`channels`]), in which form and words (`form`, `template`), how it gets there
//! (`post`, `mail`), and who takes it ([`dispatcher`]). What deliberately does not: what is told, and that nothing of it is
//! lost: the ledger.

pub mod channels;
mod chat;
pub mod dispatcher;
mod form;
mod mail;
mod post;
mod template;

pub use channels::Channels;
