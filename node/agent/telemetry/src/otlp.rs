//! Logs over OTLP/HTTP, as gzipped protobuf. The messages are the needed subset of `opentelemetry.proto`.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

use crate::destination::{Protocol, Receipt, Retry};
use crate::post::{Endpoint, printable};
use crate::record::Record;

/// The client of an OTLP receiver.
#[derive(Debug)]
pub struct Otlp(pub Endpoint);

impl Protocol for Otlp {
    fn encode(records: &[Record]) -> Vec<u8> {
        let request = Request {
            resource_logs: records.iter().map(resource_logs).collect(),
        };
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        let written = gzip.write_all(&request.encode_to_vec());
        written
            .and_then(|()| gzip.finish())
            .expect("writing to memory succeeds")
    }

    async fn send(&self, body: Vec<u8>) -> Result<Receipt, Retry> {
        self.0
            .post(&[("content-encoding", "gzip")], body, receipt)
            .await
    }
}

/// Reads the body of a successful response.
pub fn receipt(body: &[u8]) -> Receipt {
    let partial = Response::decode(body).unwrap_or_default().partial_success;
    Receipt {
        rejected: partial.rejected_log_records.try_into().unwrap_or(0),
        reason: format!(
            "the receiver rejected lines: {}",
            printable(&partial.error_message)
        ),
    }
}

fn resource_logs(record: &Record) -> ResourceLogs {
    let string = |text: &str| AnyValue {
        string_value: text.to_owned(),
    };
    let attribute = |key: &str, value: &str| KeyValue {
        key: key.to_owned(),
        value: string(value),
    };
    let mut attributes = vec![attribute("service.name", record.workload())];
    for (name, value) in &record.labels {
        attributes.push(match name.as_str() {
            "stream" | "name" => continue,
            "node" => attribute("host.name", value),
            "site" | "service" | "job" | "lane" | "task" | "sidecar" => {
                attribute(&format!("shoal.{name}"), value)
            }
            _ => attribute(name, value),
        });
    }
    // Distinct times preserve the order, and keep a receiver from merging equal lines.
    let times = u64::try_from(record.time.wall).unwrap_or(0)..;
    let lines = record
        .lines
        .iter()
        .zip(times)
        .map(|(line, time)| LogRecord {
            time_unix_nano: time,
            body: string(line),
            attributes: vec![attribute("log.iostream", record.label("stream"))],
            observed_time_unix_nano: time,
        });
    ResourceLogs {
        resource: Resource { attributes },
        scope_logs: vec![ScopeLogs {
            log_records: lines.collect(),
        }],
    }
}

#[derive(Message)]
struct Request {
    #[prost(message, repeated, tag = "1")]
    resource_logs: Vec<ResourceLogs>,
}

#[derive(Message)]
struct ResourceLogs {
    #[prost(message, required, tag = "1")]
    resource: Resource,
    #[prost(message, repeated, tag = "2")]
    scope_logs: Vec<ScopeLogs>,
}

#[derive(Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

#[derive(Message)]
struct ScopeLogs {
    #[prost(message, repeated, tag = "2")]
    log_records: Vec<LogRecord>,
}

#[derive(Message)]
struct LogRecord {
    #[prost(fixed64, tag = "1")]
    time_unix_nano: u64,
    #[prost(message, required, tag = "5")]
    body: AnyValue,
    #[prost(message, repeated, tag = "6")]
    attributes: Vec<KeyValue>,
    #[prost(fixed64, tag = "11")]
    observed_time_unix_nano: u64,
}

#[derive(Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, required, tag = "2")]
    value: AnyValue,
}

#[derive(Message)]
struct AnyValue {
    #[prost(string, required, tag = "1")]
    string_value: String,
}

#[derive(Message)]
struct Response {
    #[prost(message, required, tag = "1")]
    partial_success: PartialSuccess,
}

#[derive(Message)]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected_log_records: i64,
    #[prost(string, tag = "2")]
    error_message: String,
}
