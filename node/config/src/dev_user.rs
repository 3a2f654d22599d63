//! The value of `dev_user`.

use crate::key::{Setting, Shape};

/// The uid that may use a development cluster besides root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DevUser(pub u32);

impl Setting for DevUser {
    const SHAPE: Shape = Shape::Number;
    const RANGE: &'static str = "a numeric user id";
    const PLACEHOLDER: &'static str = "UID";

    fn read(texts: &[String]) -> Result<Self, String> {
        let text = texts.join(",");
        let wrong = |_| format!("'{text}' is not {}", Self::RANGE);
        text.parse().map(DevUser).map_err(wrong)
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.to_string()]
    }
}
