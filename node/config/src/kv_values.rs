//! The values of the keys of the coordination store.

use shoal_agent_shell::settings::storage::{Size, Span};
use shoal_kv::{Scope, limits, path};

use crate::key::{Setting, Shape};

/// The value of `kv_write_rate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteRate(pub u32);

impl Setting for WriteRate {
    const SHAPE: Shape = Shape::Number;
    const RANGE: &'static str = "writes per second, at least 1";
    const PLACEHOLDER: &'static str = "COUNT";

    fn read(texts: &[String]) -> Result<Self, String> {
        let text = texts.join(",");
        let rate = text.parse().ok().filter(|rate| *rate > 0).map(WriteRate);
        rate.ok_or_else(|| format!("'{text}' is not a number of {}", Self::RANGE))
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.to_string()]
    }
}

impl Setting for Vec<Scope> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "`read:PATH` or `write:PATH`, each for a subtree";
    const PLACEHOLDER: &'static str = "ACCESS:PATH,...";

    fn read(texts: &[String]) -> Result<Self, String> {
        let items = texts.iter().flat_map(|text| text.split(',')).map(str::trim);
        let scope = |item: &str| match item.split_once(':') {
            Some((access @ ("read" | "write"), path)) if path::is_valid(path) => Ok(Scope {
                path: path.to_owned(),
                may_write: access == "write",
            }),
            _ => Err(format!(
                "'{item}' is not `read:PATH` or `write:PATH` with an absolute path"
            )),
        };
        items.filter(|item| !item.is_empty()).map(scope).collect()
    }

    fn texts(&self) -> Vec<String> {
        let access = |scope: &Scope| if scope.may_write { "write" } else { "read" };
        self.iter()
            .map(|scope| format!("{}:{}", access(scope), scope.path))
            .collect()
    }
}

/// The path of a node other than the root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodePath(pub String);

impl Setting for NodePath {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "an absolute path in the store, other than `/`";
    const PLACEHOLDER: &'static str = "PATH";

    fn read(texts: &[String]) -> Result<Self, String> {
        let text = texts.join(",");
        match path::is_valid(&text) && text != path::ROOT {
            true => Ok(NodePath(text)),
            false => Err(format!("'{text}' is not {}", Self::RANGE)),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.clone()]
    }
}

/// The value of `zookeeper_max_frame`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameSize(pub Size);

impl Setting for FrameSize {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "a size from `1KB` to `8MB`";
    const PLACEHOLDER: &'static str = "SIZE";

    fn read(texts: &[String]) -> Result<Self, String> {
        let range = 1 << 10..=limits::LARGE_VALUE_BYTES as u64;
        within(texts, Self::RANGE, |it: &Size| range.contains(&it.0)).map(FrameSize)
    }

    fn texts(&self) -> Vec<String> {
        self.0.texts()
    }
}

/// The value of `zookeeper_max_session_timeout`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionTimeout(pub Span);

impl Setting for SessionTimeout {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "a duration from `4secs` to `1days`";
    const PLACEHOLDER: &'static str = "TIME";

    fn read(texts: &[String]) -> Result<Self, String> {
        let range = limits::TIMEOUT_MIN..=limits::TIMEOUT_CEILING;
        within(texts, Self::RANGE, |it: &Span| range.contains(&it.time)).map(SessionTimeout)
    }

    fn texts(&self) -> Vec<String> {
        self.0.texts()
    }
}

fn within<T: Setting>(
    texts: &[String],
    range: &str,
    is_valid: impl Fn(&T) -> bool,
) -> Result<T, String> {
    let value = Some(T::read(texts)?).filter(is_valid);
    value.ok_or_else(|| format!("'{}' is not {range}", texts.join(",")))
}
