//! Percent-encodes and decodes query strings and path segments.

/// Percent-decodes a path segment or a query value. `None` if an escape is malformed or the result
/// is not UTF-8.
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

/// Whether all names and values of a query can be decoded.
pub fn is_readable(query: Option<&str>) -> bool {
    let mut words = query.into_iter().flat_map(|query| query.split(['&', '=']));
    words.all(|word| decode(word).is_some())
}

/// The first value of a key in a query that [`is_readable`]. `+` is a space.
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

/// Percent-encodes a string as a path segment or a query value.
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
