//! Reads random bits from the kernel, for seeds and ids.

use std::io;

/// Returns 128 random bits from the kernel.
///
/// # Errors
/// The kernel has no entropy, which does not happen once the system has booted.
pub fn draw() -> io::Result<u128> {
    let mut bytes = [0_u8; 16];
    getrandom::fill(&mut bytes)?;
    Ok(u128::from_le_bytes(bytes))
}

/// Returns 128 random bits, for an id that no state machine generates. Panics if [`draw`] fails.
pub fn bits() -> u128 {
    draw().expect("the kernel has entropy once the system runs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_draws_differ() {
        assert_ne!(draw().unwrap(), draw().unwrap());
    }
}
