//! The operations on deployments.

use super::Operation;

pub(super) fn operations() -> Vec<Operation> {
    vec![]
}
