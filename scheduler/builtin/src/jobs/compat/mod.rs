//! The apply rules of earlier format levels.

pub(super) mod level1;
pub(super) mod level2;
mod level5;
