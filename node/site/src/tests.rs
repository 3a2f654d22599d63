//! Several members on one simulated network.
