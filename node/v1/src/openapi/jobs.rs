//! The operations on jobs.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
