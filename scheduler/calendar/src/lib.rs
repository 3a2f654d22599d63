//! When a job is due: cron expressions, ISO 8601 schedules and time zones.

pub mod calendar;
pub mod cron;
pub mod cursor;
pub mod interval;
pub mod limits;
mod start;
pub mod window;
