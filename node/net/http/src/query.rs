//! Queries and segments of paths, without their percent signs.

/// A segment or a value of a query without its percent signs; `None` if it is not text.
pub fn decode(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let high = char::from(rest.next()?).to_digit(16)?;
        let low = char::from(rest.next()?).to_digit(16)?;
        bytes.push(u8::try_from(high * 16 + low).ok()?);
    }
    String::from_utf8(bytes).ok()
}

/// Whether all names and values of a query are texts.
pub fn is_readable(query: Option<&str>) -> bool {
    let mut words = query.into_iter().flat_map(|query| query.split(['&', '=']));
    words.all(|word| decode(word).is_some())
}

/// The value of a key in a query that [`is_readable`]; the first one counts, `+` is a space.
pub fn query(query: Option<&str>, key: &str) -> Option<String> {
    query?.split('&').find_map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (decode(name)? == key).then(|| decode(&value.replace('+', " ")))?
    })
}

/// All values of a key in such a query, in order.
pub fn queries(query: Option<&str>, key: &str) -> Vec<String> {
    let pairs = query.into_iter().flat_map(|query| query.split('&'));
    let values = pairs.filter_map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (decode(name)? == key).then(|| decode(&value.replace('+', " ")))?
    });
    values.collect()
}

/// A text as one segment of a path, or one value of a query.
pub fn encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                out.push(char::from(byte));
            }
            _ => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}
