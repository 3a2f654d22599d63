//! Runs the placer of lanes, and carries its streams to the agents' workers.
