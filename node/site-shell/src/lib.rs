//! Connects an agent's site state machine to gossip, published ports and metrics.
