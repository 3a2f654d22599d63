//! The native format of services and jobs: its types, its reader, and its translation to the stored definitions.

mod defaults;
pub mod export;
pub mod model;
pub mod translate;
