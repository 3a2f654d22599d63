//! The resource `host_ports`: the ports that a task gets only if it names their number.
//!
//! Dynamic ports, and those of Mesos frameworks, come from `ports`. An agent has no port in both resources.

use crate::{Range, Resource, Resources, Value};

/// The name of the resource.
pub const NAME: &str = "host_ports";
/// The default of the resource `ports`. Source: Mesos.
pub const DYNAMIC: Range = Range {
    begin: 31_000,
    end: 32_000,
};

/// The default: all ports outside [`DYNAMIC`].
pub fn standard() -> Resources {
    let ends = [(1, DYNAMIC.begin - 1), (DYNAMIC.end + 1, 65_535)];
    plain(NAME, ends.map(|(begin, end)| Range { begin, end }).to_vec())
}

/// Whether a port is in [`DYNAMIC`].
pub fn is_dynamic(port: u16) -> bool {
    (DYNAMIC.begin..=DYNAMIC.end).contains(&u64::from(port))
}

/// The ranges of a resource, reserved or not.
pub fn ranges(resources: &Resources, name: &str) -> impl Iterator<Item = Range> {
    let all = resources.named(name).flat_map(|one| match &one.value {
        Value::Ranges(ranges) => &ranges[..],
        Value::Scalar(_) | Value::Set(_) => &[],
    });
    all.copied()
}

/// Whether the resource with this name includes a port.
pub fn includes(resources: &Resources, name: &str, port: u16) -> bool {
    ranges(resources, name).any(|it| (it.begin..=it.end).contains(&u64::from(port)))
}

/// All other resources.
pub fn without(resources: &Resources) -> Resources {
    resources.filter(|it| &*it.name != NAME)
}

/// `wanted`, with each of its `ports` renamed that `free` has as `host_ports`. `None` if it names a port in both.
pub fn draw(mut wanted: Resources, free: &Resources) -> Option<Resources> {
    let moved = overlap(free, ranges(&wanted, "ports"));
    if !moved.is_empty() {
        wanted.subtract(&plain("ports", moved.clone())).ok()?;
        wanted.add(&plain(NAME, moved)).ok()?;
    }
    Some(wanted)
}

/// Removes an agent's `ports` and its node's `own` ports from its `host_ports`. `None` if one of those is reserved.
pub fn exclude(mut all: Resources, own: impl IntoIterator<Item = u16>) -> Option<Resources> {
    let own = own
        .into_iter()
        .map(u64::from)
        .map(|it| Range { begin: it, end: it });
    let excluded: Vec<Range> = ranges(&all, "ports").chain(own).collect();
    for range in excluded {
        for part in overlap(&all, [range]) {
            all.subtract(&plain(NAME, vec![part])).ok()?;
        }
    }
    Some(all)
}

/// The parts of `wanted` that are among the `host_ports` of `all`.
fn overlap(all: &Resources, wanted: impl IntoIterator<Item = Range>) -> Vec<Range> {
    let parts = wanted.into_iter().flat_map(|one| {
        ranges(all, NAME).map(move |other| Range {
            begin: one.begin.max(other.begin),
            end: one.end.min(other.end),
        })
    });
    parts.filter(|it| it.begin <= it.end).collect()
}

/// Ranges that are invalid, such as too many, give no resources.
fn plain(name: &str, ranges: Vec<Range>) -> Resources {
    Resources::from_list([Resource::plain(name, Value::Ranges(ranges))]).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Resources {
        Resources::parse(text).unwrap()
    }

    #[test]
    fn a_port_is_drawn_from_the_resource_that_has_it() {
        let drawn = draw(parse("cpus:1;ports:[80-80,30999-31000]"), &standard());
        let expected = "cpus:1;host_ports:[80-80,30999-30999];ports:[31000-31000]";
        assert_eq!(drawn, Some(parse(expected)));
    }

    #[test]
    fn own_and_dynamic_ports_are_excluded() {
        let left = exclude(parse("host_ports:[1-99];ports:[90-200]"), [0, 50, 50, 95]);
        assert_eq!(left, Some(parse("host_ports:[1-49,51-89];ports:[90-200]")));
    }
}
