//! The routes of lanes, which every node answers on both HTTP ports.

/// A route of lanes, with the lane in its path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LaneRoute {
    /// Lists the lanes.
    List,
    /// Lists the lanes of this node's agent.
    Usage,
    /// Deletes a lane.
    Delete(String),
    /// Runs a batch of tasks.
    Run(String),
    /// Opens a stream from a placer to this node's agent.
    Stream(String),
}
