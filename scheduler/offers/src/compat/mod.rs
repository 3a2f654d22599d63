//! Apply rules of earlier format levels.

pub(crate) mod level1;
pub(crate) mod level2;
pub(crate) mod level3;
