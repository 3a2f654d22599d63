//! The operations on agents.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
