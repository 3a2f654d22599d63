//! The operations on security.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
