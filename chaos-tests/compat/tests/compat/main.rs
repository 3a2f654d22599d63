//! Checks this build against the data and interfaces of every release.
