//! A list of resource names, as used in the resources of agents.

use std::sync::Arc;

use crate::key::{Setting, Shape};
use crate::limits;

/// At most [`limits::RESOURCE_NAMES`], in the order in which they were written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceNames(pub Vec<Arc<str>>);

impl Setting for ResourceNames {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "up to 16 resource names";
    const PLACEHOLDER: &'static str = "NAME";

    fn read(texts: &[String]) -> Result<Self, String> {
        if texts.len() > limits::RESOURCE_NAMES {
            let (count, limit) = (texts.len(), limits::RESOURCE_NAMES);
            return Err(format!("{count} names exceed the limit of {limit}"));
        }
        let is_name = |text: &String| {
            let plain = |c: char| c.is_ascii_graphic() && !":;()".contains(c);
            !text.is_empty() && text.chars().all(plain)
        };
        match texts.iter().find(|text| !is_name(text)) {
            Some(wrong) => Err(format!("'{}' is not a resource name", wrong.escape_debug())),
            None => Ok(ResourceNames(
                texts.iter().map(|text| Arc::from(text.as_str())).collect(),
            )),
        }
    }

    fn texts(&self) -> Vec<String> {
        self.0.iter().map(ToString::to_string).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_words() {
        let read = |texts: &[&str]| {
            let texts: Vec<String> = texts.iter().map(ToString::to_string).collect();
            ResourceNames::read(&texts)
        };
        assert_eq!(read(&["gpus", "disk"]).unwrap().texts(), ["gpus", "disk"]);
        assert!(read(&["gpus:1"]).unwrap_err().contains("'gpus:1'"));
        assert!(read(&[""]).is_err() && read(&["a"; 17]).is_err());
    }
}
