//! The operations on services.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
