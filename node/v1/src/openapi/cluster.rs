//! The operations on cluster.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
