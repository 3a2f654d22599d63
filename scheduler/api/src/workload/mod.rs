//! Tasks, and the services, jobs, runs and lanes that launch them.
//!
//! These modules form one recursive type: definitions contain [`task::Demand`]s, and a demand can contain a definition.

pub mod container;
pub mod extension;
pub mod job;
pub mod lane;
pub mod network;
pub mod run;
pub mod service;
pub mod site;
pub mod task;
pub mod volume;
