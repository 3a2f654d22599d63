//! The autoscaling of services as text.

use shoal_v1::scaling::AutoscalingStatus;

use crate::output::{calendar, printable};

/// The range, and the next change.
pub(super) fn brief(scaling: &AutoscalingStatus) -> String {
    let mut text = format!("{}-{}", scaling.min, scaling.max);
    if let Some(next) = scaling.next {
        text += &format!(", {} soon", next.instances);
    }
    text
}

/// The range, and a line for each metric and change.
pub fn describe(scaling: &AutoscalingStatus) -> String {
    let mut text = format!("autoscaling from {} to {}\n", scaling.min, scaling.max);
    for metric in &scaling.measures {
        let each = metric.per_instance;
        let name = match &metric.query {
            Some(query) => format!("{} ({each} each)", printable(query)),
            None => format!("{} ({each} % each)", printable(&metric.of)),
        };
        text += &match (metric.needs, &metric.unknown) {
            (Some(needs), _) => format!("  {name} requires {needs:.1} instances\n"),
            (None, Some(why)) => format!("  {name} is unavailable: {}\n", printable(why)),
            (None, None) => format!("  {name} has not been measured yet\n"),
        };
    }
    if let Some(next) = scaling.next {
        let (count, seconds) = (next.instances, next.seconds);
        text += &format!("  at this load, it scales to {count} in {seconds:.0} s\n");
    }
    if let Some(last) = scaling.changed {
        let (time, from, to) = (calendar(Some(last.time)), last.from, last.to);
        text += &format!("  the last change, at {time}: from {from} to {to}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::response::parse;

    #[test]
    fn the_text_has_each_metric_and_change() {
        let scaling = json!({
            "service": "/web", "instances": 4, "min": 2, "max": 20, "measured": 1.0,
            "measures": [
                { "of": "cpu", "query": null, "per_instance": 60.0, "needs": 5.62, "unknown": null },
                { "of": "query", "query": "sum(x)", "per_instance": 5.0, "needs": null, "unknown": "no server" },
            ],
            "next": { "instances": 6, "seconds": 34.2 },
            "changed": { "from": 2, "to": 4, "time": 0.0 },
        });
        let scaling: AutoscalingStatus = parse(scaling).unwrap();
        assert_eq!(brief(&scaling), "2-20, 6 soon");
        let expected = "autoscaling from 2 to 20\n\
            \x20 cpu (60 % each) requires 5.6 instances\n\
            \x20 sum(x) (5 each) is unavailable: no server\n\
            \x20 at this load, it scales to 6 in 34 s\n\
            \x20 the last change, at 1970-01-01T00:00:00.000Z: from 2 to 4\n";
        assert_eq!(describe(&scaling), expected);
    }
}
