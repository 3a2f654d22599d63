//! The operations on members.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
