//! Extracts the job from the output of `aurora job inspect --raw`, which is Python's `repr` of a Thrift struct.

use serde_json::{Map, Value};

/// The JSON in `executorConfig.data`, with the number of instances that the client removes from it.
pub(super) fn job(text: &str) -> Option<String> {
    let (mut code, mut data, mut characters) = (String::new(), None, text.chars());
    while let Some(character) = characters.next() {
        if matches!(character, '\'' | '"') {
            let string = string(&mut characters, character)?;
            if (code.ends_with("data=") || code.ends_with("data=u"))
                && data.replace(string).is_some()
            {
                return None;
            }
        }
        code.push(character);
    }
    let count = code.split_once("instanceCount=")?.1;
    let count: u32 = count
        .split(|it: char| !it.is_ascii_digit())
        .next()?
        .parse()
        .ok()?;
    let mut job: Map<String, Value> = serde_json::from_str(&data?).ok()?;
    job.insert("instances".to_owned(), count.into());
    Some(Value::Object(job).to_string())
}

/// The client's JSON is printable ASCII, so only quotes and backslashes are escaped.
fn string(characters: &mut std::str::Chars<'_>, quote: char) -> Option<String> {
    let mut string = String::new();
    loop {
        match characters.next()? {
            '\\' => string.push(characters.next()?),
            character if character == quote => return Some(string),
            character => string.push(character),
        }
    }
}
