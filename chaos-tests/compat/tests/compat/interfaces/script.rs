//! Runs a release's `interfaces/script` against a cluster and lists what the responses contain.
//!
//! The header of that file describes its steps.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::{fs, io};

use serde_json::Value;
use shoal_fixture::cluster::Cluster;
use shoal_fixture::wait::{SOON, check, until};

use super::Items;
use super::cli::shoal;
use crate::removed;

/// What one run of a script observed.
#[derive(Default)]
pub struct Observed {
    pub routes: Items,
    pub exit_codes: Items,
    pub fields: Items,
    pub file_keys: Items,
    /// The body of `GET /metrics`.
    pub metrics: String,
}

pub fn run(cluster: &Cluster, directory: &Path) -> Observed {
    let scratch = cluster.path(".").display().to_string();
    let mut variables = BTreeMap::from([("scratch", scratch)]);
    let mut seen = Observed::default();
    let script = fs::read_to_string(directory.join("script")).unwrap();
    for line in script
        .lines()
        .filter(|l| !l.is_empty() && !l.starts_with('#'))
    {
        let has_fields = !line.starts_with("- ");
        let [line, step] = [line, removed::upgraded(line)].map(|it| it.trim_start_matches("- "));
        let step = variables
            .iter()
            .fold(step.to_owned(), |step, (name, value)| {
                step.replace(&format!("{{{name}}}"), value)
            });
        let words: Vec<&str> = step.split(' ').collect();
        match words[..] {
            ["let", _, condition, path] => {
                let value = until(line, SOON, || poll(cluster, condition, path));
                variables.insert(line.split(' ').nth(1).unwrap(), value);
            }
            ["keys", file, pointer, path] => {
                let stored = get(cluster, path).unwrap_or_default();
                let stored = stored.pointer(pointer.trim_end_matches('/'));
                let stored = stored.unwrap_or(&Value::Null);
                add_values(&format!("{file} "), stored, &mut seen.file_keys);
            }
            ["shoal", ..] => {
                let mut command = shoal();
                command.env("SHOAL_ADDR", cluster.api());
                let output = command
                    .current_dir(directory)
                    .args(&words[1..])
                    .output()
                    .unwrap();
                let code = output.status.code().unwrap_or(-1);
                seen.exit_codes.insert(format!("{line} -> {code}"));
                if has_fields {
                    add_fields(line, &output.stdout, &mut seen.fields);
                }
            }
            _ => {
                let route = line.splitn(3, ' ').take(2).collect::<Vec<_>>().join(" ");
                let (status, body) = request(cluster, &step).expect(line);
                seen.routes.insert(format!("{route} -> {status}"));
                if has_fields {
                    let body = io::read_to_string(body).expect(line);
                    add_fields(&route, body.as_bytes(), &mut seen.fields);
                    if route == "GET /metrics" {
                        seen.metrics = body;
                    }
                }
            }
        }
    }
    seen
}

/// Sends `METHOD PATH [BODY]` and returns the status and a reader of the body. A path that starts with
/// `agent:` goes to the agent's port. A body that is not JSON is sent as a form.
fn request(cluster: &Cluster, request: &str) -> io::Result<(u16, impl Read + use<>)> {
    let api: SocketAddr = cluster.api().parse().unwrap();
    let (method, rest) = request.split_once(' ').expect("a method and a path");
    let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
    let (port, path) = match path.strip_prefix("agent:") {
        Some(path) => (api.port() + 1, path),
        None => (api.port(), path),
    };
    let kind = match body.is_empty() || body.starts_with(['{', '[']) {
        true => "json",
        false => "x-www-form-urlencoded",
    };
    let mut stream = TcpStream::connect((api.ip(), port))?;
    stream.set_read_timeout(Some(SOON))?;
    // HTTP/1.0 keeps the server from chunking the response.
    let (host, length) = (api, body.len());
    let message = format!(
        "{method} {path} HTTP/1.0\r\nHost: {host}\r\nContent-Type: application/{kind}\r\n\
         Accept: */*, text/event-stream\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(message.as_bytes())?;
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    Ok((status.ok_or(io::ErrorKind::InvalidData)?, reader))
}

fn get(cluster: &Cluster, path: &str) -> Result<Value, String> {
    let response = request(cluster, &format!("GET {path}"));
    let (_, body) = response.map_err(|why| why.to_string())?;
    serde_json::from_reader(body).map_err(|why| why.to_string())
}

/// The value at `POINTER`, if it is not null, or at `POINTER=VALUE`, if it is that value.
fn poll(cluster: &Cluster, condition: &str, path: &str) -> Result<String, String> {
    let (pointer, wanted) = condition.split_once('=').unwrap_or((condition, ""));
    let document = get(cluster, path)?;
    let value = document.pointer(pointer).filter(|value| !value.is_null());
    let text = value.map(|value| value.to_string().trim_matches('"').to_owned());
    let holds = text
        .as_ref()
        .is_some_and(|text| wanted.is_empty() || text == wanted);
    check(holds, || format!("the response is {document}"))?;
    Ok(text.unwrap_or_default())
}

/// Adds `STEP PATH TYPE` for each field of the JSON documents in `output`. The path of an event starts
/// with the event's type.
fn add_fields(step: &str, output: &[u8], items: &mut Items) {
    let documents = serde_json::Deserializer::from_slice(output).into_iter::<Value>();
    for document in documents.map_while(Result::ok) {
        let event = document["type"].as_str().unwrap_or_default();
        walk(&format!("{step} {event}"), &document, items);
    }
}

fn walk(path: &str, value: &Value, items: &mut Items) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(elements) => {
            for element in elements {
                walk(&format!("{path}[]"), element, items);
            }
            "array"
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                walk(&format!("{path}.{name}"), field, items);
            }
            "object"
        }
    };
    if !path.ends_with(' ') {
        items.insert(format!("{path} {kind}"));
    }
}

/// Whether a released field exists with a compatible type. Null is compatible with every type, because
/// some values are known only on some machines.
pub fn has_field(observed: &Items, released: &str) -> bool {
    let (path, kind) = released.rsplit_once(' ').unwrap();
    let prefix = format!("{path} ");
    let later = observed.range(prefix.clone()..);
    let mut same_path = later.map_while(|item| item.strip_prefix(&prefix));
    same_path.any(|other| other == kind || other == "null" || kind == "null")
}

/// Adds `PATH = VALUE` for each value of a stored definition, except those that change with time.
fn add_values(path: &str, value: &Value, items: &mut Items) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                if !name.starts_with("version") && name != "deployments" {
                    add_values(&format!("{path}.{name}"), field, items);
                }
            }
        }
        Value::Array(elements) => {
            for (index, element) in elements.iter().enumerate() {
                add_values(&format!("{path}[{index}]"), element, items);
            }
        }
        _ => {
            items.insert(format!("{path} = {value}"));
        }
    }
}

#[test]
fn a_removed_or_retyped_field_is_reported() {
    let mut now = Items::new();
    add_fields(
        "GET /",
        br#"{"rows": [{"id": 1, "cpu": null, "name_new": "a"}]}"#,
        &mut now,
    );
    for kept in [".rows[].id number", ".rows[].id null", ".rows[].cpu number"] {
        assert!(has_field(&now, &format!("GET / {kept}")), "{kept}");
    }
    for lost in [
        ".rows[].id string",
        ".rows[].name string",
        ".rows[].name null",
    ] {
        assert!(!has_field(&now, &format!("GET / {lost}")), "{lost}");
    }
}
