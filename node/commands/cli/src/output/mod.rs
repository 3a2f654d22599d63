//! Prints results, as a table or as the API's unchanged JSON.

pub mod ask;
pub(crate) mod page;
pub(crate) mod placement;
pub mod style;
pub mod terminal;

use std::fmt;
use std::io::{self, Write};

use clap::ValueEnum;
use serde_json::Value;
use shoal_api::Resources;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::warning::{self, Code, Severity, Warning};

mod findings;

pub(crate) use findings::Held;
pub use findings::report;

/// One column of a table: its heading, and how to get its text out of a row.
#[derive(Debug)]
pub struct ColumnOf<Row> {
    /// In capitals.
    pub heading: &'static str,
    /// The cell of one row; empty shows as `-`.
    pub cell: fn(&Row) -> String,
}

impl<Row> ColumnOf<Row> {
    /// A column with this heading.
    pub const fn new(heading: &'static str, cell: fn(&Row) -> String) -> ColumnOf<Row> {
        ColumnOf { heading, cell }
    }
}

/// A column of rows that are untyped JSON.
pub type Column = ColumnOf<Value>;

/// The cell of an optional value.
pub fn optional(value: Option<impl fmt::Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Prints a response unchanged as JSON, or the `rows` that were read from it as a table.
///
/// # Errors
/// [`Exit::Failed`] if standard output cannot be written.
pub fn print_rows<Row>(
    form: OutputForm,
    document: &Value,
    rows: &[Row],
    columns: &[ColumnOf<Row>],
) -> Result<(), Failure> {
    match form {
        OutputForm::Json => print_json(document),
        OutputForm::Table => print_text(&table(rows, columns)),
    }
}

/// Prints a document: all of it as JSON, or the rows under `list` as a table.
///
/// # Errors
/// [`Exit::Failed`] if standard output is gone.
pub fn print_list(
    form: OutputForm,
    document: &Value,
    list: &str,
    columns: &[Column],
) -> Result<(), Failure> {
    match form {
        OutputForm::Json => print_json(document),
        OutputForm::Table => {
            let none = Vec::new();
            let rows = document[list].as_array().unwrap_or(&none);
            print_text(&table(rows, columns))
        }
    }
}

/// Prints a document, indented.
///
/// # Errors
/// [`Exit::Failed`] if standard output is gone.
pub fn print_json(document: &Value) -> Result<(), Failure> {
    let mut text = serde_json::to_string_pretty(document).expect("a JSON value has a text");
    text.push('\n');
    print_text(&text)
}

/// Prints a string unchanged. A broken pipe is not an error.
///
/// # Errors
/// [`Exit::Failed`] if standard output cannot be written.
pub fn print_text(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(Failure::new(
            Exit::Failed,
            format!("cannot write to standard output: {error}"),
            "",
        )),
    }
}

/// Prints a message to standard error, and ignores write errors. The message may quote untrusted
/// input.
pub fn say(text: impl fmt::Display) {
    let _unread = writeln!(io::stderr(), "{}", escaped(&text.to_string()));
}

/// Prints the warnings of a response, which has them as strings and, from release 0.5, as findings.
pub fn report_received(messages: &[String], findings: &[Warning]) {
    match findings.is_empty() {
        true => report(warning::received(Severity::Warning, messages, findings)),
        false => report(findings.to_vec()),
    }
}

/// Prints a warning of the command line itself.
pub fn warn(code: Code, message: impl Into<String>) {
    report([Warning::new(code, message)]);
}

/// Prints a note of the command line itself.
pub fn note(code: Code, message: impl Into<String>) {
    report([Warning::note(code, message)]);
}

/// Escapes the control characters of a string, except newlines and tabs.
pub fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' | '\t' => out.push(c),
            _ if c.is_control() => out.extend(c.escape_default()),
            _ => out.push(c),
        }
    }
    out
}

/// Prints one line of a stream. Returns false after a broken pipe.
///
/// # Errors
/// [`Exit::Failed`] if standard output cannot be written.
pub fn print_line(line: &str) -> Result<bool, Failure> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{line}").and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::new(
            Exit::Failed,
            format!("cannot write to standard output: {error}"),
            "",
        )),
    }
}

/// Formats a Unix time as `2026-01-31T13:05:09.250Z`, and `None` as an empty string.
pub fn calendar(seconds: Option<f64>) -> String {
    let Some(seconds) = seconds.filter(|seconds| (0.0..253_402_300_800.0).contains(seconds)) else {
        return String::new();
    };
    let millis = (seconds * 1000.0) as u64;
    let (mut days, rest) = (millis / 86_400_000, millis % 86_400_000);
    let leap = |year: u64| {
        year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let mut year = 1970;
    while days >= 365 + u64::from(leap(year)) {
        days -= 365 + u64::from(leap(year));
        year += 1;
    }
    let mut month = 0;
    loop {
        let length = match month {
            1 => 28 + u64::from(leap(year)),
            3 | 5 | 8 | 10 => 30,
            _ => 31,
        };
        if days < length {
            break;
        }
        days -= length;
        month += 1;
    }
    let (hour, minute) = (rest / 3_600_000, rest / 60_000 % 60);
    let (second, milli) = (rest / 1000 % 60, rest % 1000);
    let (month, day) = (month + 1, days + 1);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z")
}

/// The value at a JSON pointer as a string. It is empty unless the value is a string, a number or a
/// boolean.
pub fn text_at(row: &Value, pointer: &str) -> String {
    match row.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Number(number)) => number.to_string(),
        Some(Value::Bool(flag)) => flag.to_string(),
        Some(Value::Null | Value::Array(_) | Value::Object(_)) | None => String::new(),
    }
}

/// Sums resources by name, ignoring reservations and volumes. `text` is in the API's format, and is
/// returned unchanged if it cannot be parsed.
pub fn sums(text: &str) -> String {
    let (mut depth, mut in_value) = (0_u32, false);
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '(' | '[' | '{' | '<' => depth += 1,
            ':' if depth == 0 => in_value = true,
            ';' if depth == 0 => in_value = false,
            _ => {}
        }
        // Skips the reservations and volumes between a name and its value.
        if depth == 0 || in_value {
            plain.push(c);
        }
        if matches!(c, ')' | ']' | '}' | '>') {
            depth = depth.saturating_sub(1);
        }
    }
    Resources::parse(&plain).map_or_else(|_| text.to_owned(), |sums| sums.to_string())
}

/// Formats rows below their headings. Each column is as wide as its widest cell.
pub fn table<Row>(rows: &[Row], columns: &[ColumnOf<Row>]) -> String {
    let mut lines: Vec<Vec<String>> = vec![columns.iter().map(|c| c.heading.to_owned()).collect()];
    for row in rows {
        let cells = columns.iter().map(|column| printable(&(column.cell)(row)));
        lines.push(cells.collect());
    }
    let widths: Vec<usize> = (0..columns.len())
        .map(|i| {
            lines
                .iter()
                .map(|l| l[i].chars().count())
                .max()
                .unwrap_or(0)
        })
        .collect();
    let mut text = String::new();
    for line in &lines {
        let mut row = String::new();
        for (cell, width) in line.iter().zip(&widths) {
            row.push_str(cell);
            let pad = width - cell.chars().count() + 2;
            row.extend(std::iter::repeat_n(' ', pad));
        }
        text.push_str(row.trim_end());
        text.push('\n');
    }
    text
}

/// Makes a cell safe to print on one line: control characters become `?`, and an empty cell `-`.
pub fn printable(cell: &str) -> String {
    if cell.is_empty() {
        return "-".to_owned();
    }
    cell.chars()
        .map(|c| if c.is_control() { '?' } else { c })
        .collect()
}

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputForm {
    /// Human-readable columns.
    Table,
    /// One JSON document, as returned by the API.
    Json,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn seconds_become_dates() {
        for (seconds, text) in [
            (0.0, "1970-01-01T00:00:00.000Z"),
            (951_782_400.5, "2000-02-29T00:00:00.500Z"),
            (1_735_689_599.0, "2024-12-31T23:59:59.000Z"),
            (4_107_542_400.0, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(calendar(Some(seconds)), text);
        }
        assert_eq!(calendar(Some(-1.0)), "");
        assert_eq!(calendar(Some(f64::NAN)), "");
        assert_eq!(calendar(None), "");
    }

    #[test]
    fn what_is_quoted_steers_no_terminal() {
        assert_eq!(
            escaped("é\ta\u{1b}[31mb\r\u{9b}\nhint"),
            "é\ta\\u{1b}[31mb\\r\\u{9b}\nhint"
        );
    }

    #[test]
    fn resources_are_summed_by_name() {
        let terms = "(reservations: [(DYNAMIC,web,ops,{shoal_home: a; b})])";
        let text = format!(
            "cpus:1.5; cpus{terms}:0.5; disk{terms}[PATH:/d(i),v:data]<SHARED>:64; disk{{REV}}:6; \
             names:{{a, b}}; ports:[1-2, 7-8]; ports(reservations: [(STATIC,web)]):[3-4]"
        );
        assert_eq!(
            sums(&text),
            "cpus:2; disk:70; names:{a, b}; ports:[1-4, 7-8]"
        );
        for same in ["", "cpus:1; mem:32", "no resources"] {
            assert_eq!(sums(same), same);
        }
    }

    #[test]
    fn columns_line_up_and_terminals_are_safe() {
        let columns = [
            Column {
                heading: "NAME",
                cell: |row| text_at(row, "/name"),
            },
            Column {
                heading: "N",
                cell: |row| text_at(row, "/deep/n"),
            },
        ];
        let rows = [
            json!({"name": "é\u{1b}[31m", "deep": {"n": 7}}),
            json!({"name": "longer", "deep": {}}),
        ];
        assert_eq!(table(&rows, &columns), "NAME    N\né?[31m  7\nlonger  -\n");
    }
}
