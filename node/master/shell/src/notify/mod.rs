//! Sends the notifications about jobs, services and problems, and the heartbeats.
//!
//! [`channels`] are the destinations, `form` and `template` build the message, and `post` and `mail` send it.
//! [`dispatcher`] runs the controller that decides what to send and when to retry.

pub mod channels;
mod chat;
pub mod dispatcher;
mod form;
mod mail;
mod post;
mod services;
mod template;

pub use channels::Channels;
