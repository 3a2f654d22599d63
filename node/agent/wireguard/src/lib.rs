//! WireGuard tunnels between agents, in the kernel or in user space.
