//! The values of the `forward_*` keys.

use std::fmt;
use std::path::PathBuf;

use shoal_telemetry::settings::ExtraLabels;

use super::{Setting, Shape};

/// The path of a file whose format the key's help describes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilePath(pub PathBuf);

impl fmt::Display for FilePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.display())
    }
}

impl Setting for ExtraLabels {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "`NAME=VALUE`";
    const PLACEHOLDER: &'static str = "NAME=VALUE";

    fn read(texts: &[String]) -> Result<Self, String> {
        ExtraLabels::parse(texts)
    }

    fn texts(&self) -> Vec<String> {
        self.0
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }
}
