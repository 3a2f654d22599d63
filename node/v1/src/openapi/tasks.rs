//! The operations on tasks.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
