//! Metrics over Prometheus Remote-Write 1.0. They are buffered in the text format, which is smaller.

use std::collections::BTreeSet;

use prost::Message;

use crate::destination::{Protocol, Receipt, Retry};
use crate::post::Endpoint;
use crate::record::Record;

/// The value that ends a series, in the buffer and on the wire.
const STALE: (&str, u64) = ("stale", 0x7ff0_0000_0000_0002);

/// The series of the previous scrape.
#[derive(Debug, Default)]
pub struct Scrapes(BTreeSet<String>);

impl Scrapes {
    /// The samples of a scrape, with `up` and a stale marker for each series that has disappeared.
    pub fn samples(&mut self, text: &str) -> Vec<String> {
        let samples = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .chain(["up 1"]);
        let series = samples
            .clone()
            .filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned()));
        let previous = std::mem::replace(&mut self.0, series.collect());
        let stale = previous
            .difference(&self.0)
            .map(|series| format!("{series} {}", STALE.0));
        samples.map(str::to_owned).chain(stale).collect()
    }
}

/// The client of a remote write receiver.
#[derive(Debug)]
pub struct RemoteWrite(pub Endpoint);

impl Protocol for RemoteWrite {
    /// One scrape for each request: Prometheus rejects a whole request if one sample is too old.
    const BATCH_LINES: u64 = 1;

    fn encode(records: &[Record]) -> Vec<u8> {
        let all = records
            .iter()
            .flat_map(|it| it.lines.iter().filter_map(move |line| series(it, line)));
        let request = WriteRequest {
            timeseries: all.collect(),
        };
        let body = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec());
        body.expect("a scrape is smaller than 4 GiB")
    }

    async fn send(&self, body: Vec<u8>) -> Result<Receipt, Retry> {
        let headers = [
            ("content-encoding", "snappy"),
            ("x-prometheus-remote-write-version", "0.1.0"),
        ];
        self.0.post(&headers, body, |_| Receipt::default()).await
    }
}

/// Parses `name{label="value",…} number`. The protocol wants sorted labels without empty values.
fn series(record: &Record, line: &str) -> Option<TimeSeries> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, mut rest) = series.split_once('{').unwrap_or((series, ""));
    let mut labels = record.labels.clone();
    labels.insert("__name__".to_owned(), name.to_owned());
    while let Some((name, quoted)) = rest.split_once("=\"") {
        let (mut chars, mut value) = (quoted.chars(), String::new());
        loop {
            value.push(match chars.next()? {
                '"' => break,
                '\\' => chars.next().map(|c| if c == 'n' { '\n' } else { c })?,
                plain => plain,
            });
        }
        labels.insert(name.trim_start_matches(',').to_owned(), value);
        rest = chars.as_str();
    }
    labels.retain(|_, value| !value.is_empty());
    let value = if value == STALE.0 {
        f64::from_bits(STALE.1)
    } else {
        value.parse().ok()?
    };
    Some(TimeSeries {
        labels: labels
            .into_iter()
            .map(|(name, value)| Label { name, value })
            .collect(),
        samples: vec![Sample {
            value,
            timestamp: record.time.wall / 1_000_000,
        }],
    })
}

#[derive(Message)]
struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    timeseries: Vec<TimeSeries>,
}

#[derive(Message)]
struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
}

#[derive(Message)]
struct Label {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(Message)]
struct Sample {
    #[prost(double, tag = "1")]
    value: f64,
    #[prost(int64, tag = "2")]
    timestamp: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_unescaped_and_sorted_and_a_vanished_series_goes_stale() {
        let mut scrapes = Scrapes::default();
        scrapes.samples(r#"m{z="a \"b=\",\\\n}",empty="",site="own"} 1"#);
        let lines = scrapes.samples("# HELP n help\nn +Inf\n");
        assert_eq!(lines[..2], ["n +Inf", "up 1"]);
        let mut record = Record::default();
        record.labels.insert("site".to_owned(), "shop".to_owned());
        assert!(
            series(&record, &lines[0]).unwrap().samples[0]
                .value
                .is_infinite()
        );
        let stale = series(&record, &lines[2]).unwrap();
        let labels = Vec::from_iter(stale.labels.iter().map(|it| (&*it.name, &*it.value)));
        assert_eq!(
            labels,
            [("__name__", "m"), ("site", "own"), ("z", "a \"b=\",\\\n}")]
        );
        assert_eq!(stale.samples[0].value.to_bits(), STALE.1);
        assert_eq!(scrapes.samples("n 1").len(), 2);
    }
}
