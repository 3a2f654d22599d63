//! Published ports: an agent's TCP proxy, and the routes that masters send to it.
