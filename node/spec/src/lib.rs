//! The native format of services and jobs: its types, its reader, and its translation to the stored definitions.

pub mod model;
