//! The operations on events.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
