//! The operations on edge.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
