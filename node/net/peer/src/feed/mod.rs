//! The feed on peer connections. The decisions are in `shoal_feed`; see `docs/internals/feed.md`.

mod follower;
mod legacy;
mod sender;

pub use follower::{Follower, deliver};
pub use legacy::{LegacyStream, is_legacy};
pub use sender::Sender;
