//! Scalars and the short syntax. Each error describes the value that was expected.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::Path;

use serde_json::{Value, json};

use crate::limits::RANGE_PORTS;

type Parsed = Result<Value, String>;

pub(super) fn flag(text: &str) -> Parsed {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Ok(json!(true)),
        "false" | "no" | "n" | "off" => Ok(json!(false)),
        _ => Err("true or false".to_owned()),
    }
}

pub(super) fn integer(text: &str) -> Parsed {
    let digits = text.strip_suffix(".0").unwrap_or(text).replace('_', "");
    Ok(json!(digits.parse::<i64>().or(Err("a whole number"))?))
}

pub(super) fn count(text: &str) -> Parsed {
    integer(if text == "all" { "-1" } else { text })
}

pub(super) fn number(text: &str) -> Parsed {
    let number = text
        .parse::<f64>()
        .ok()
        .filter(|it| it.is_finite() && *it >= 0.0);
    Ok(json!(number.ok_or("a number such as 0.5")?))
}

fn is_decimal(c: char) -> bool {
    c.is_ascii_digit() || c == '.'
}

pub(crate) fn bytes(text: &str) -> Parsed {
    const EXPECTED: &str = "a size such as 512m or 2gb";
    if let Ok(whole) = integer(text) {
        return Ok(whole);
    }
    let (number, unit) = text.split_at(text.find(|c| !is_decimal(c)).unwrap_or(text.len()));
    let unit = unit.trim().to_ascii_lowercase();
    let unit = unit
        .strip_suffix("ib")
        .or(unit.strip_suffix('b'))
        .unwrap_or(&unit);
    let power = ["", "k", "m", "g", "t", "p"]
        .iter()
        .position(|it| *it == unit)
        .ok_or(EXPECTED)?;
    let number: f64 = number.parse().or(Err(EXPECTED))?;
    Ok(json!((number * 1024_f64.powi(power as i32)) as i64))
}

/// The result is in seconds, or in milliseconds if it has a fraction.
pub(super) fn duration(text: &str) -> Parsed {
    const EXPECTED: &str = "a duration with a unit, such as 30s or 1m30s";
    let (mut rest, mut total) = (if text == "0" { "" } else { text }, 0.0);
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c| !is_decimal(c)).ok_or(EXPECTED)?);
        let (unit, tail) = tail.split_at(tail.find(is_decimal).unwrap_or(tail.len()));
        let length = match unit {
            "ns" => 1e-6,
            "us" | "µs" => 1e-3,
            "ms" => 1.0,
            "s" => 1e3,
            "m" => 60e3,
            "h" => 3_600e3,
            "d" => 86_400e3,
            "w" => 604_800e3,
            _ => return Err(EXPECTED.to_owned()),
        };
        total += length * number.parse::<f64>().or(Err(EXPECTED))?;
        rest = tail;
    }
    Ok(json!(match total.round() as u64 {
        whole if whole.is_multiple_of(1000) => format!("{}s", whole / 1000),
        fraction => format!("{fraction}ms"),
    }))
}

/// Parses octal permissions. Generated files write common modes in decimal, such as 420 for 0644,
/// so those numbers are read as decimal.
pub(super) fn mode(text: &str) -> Parsed {
    let usual = [
        0o400, 0o440, 0o444, 0o555, 0o600, 0o640, 0o644, 0o700, 0o755, 0o777, 0o1777,
    ];
    let decimal = usual.into_iter().find(|it: &u32| it.to_string() == text);
    let octal = u32::from_str_radix(text.trim_start_matches("0o"), 8).ok();
    let bits = decimal.or(octal).ok_or("octal permissions such as 0440")?;
    Ok(json!(format!("{bits:04o}")))
}

pub(super) fn restart(text: &str) -> Parsed {
    match text.split_once(':').unwrap_or((text, "")) {
        ("false", "") => Ok(json!("no")),
        ("no" | "none" | "always" | "any" | "unless-stopped" | "on-failure", "") => Ok(json!(text)),
        ("on-failure", count) if count.parse::<u32>().is_ok() => Ok(json!(text)),
        _ => Err("no, always, unless-stopped or on-failure".to_owned()),
    }
}

pub(super) fn test(text: &str) -> Parsed {
    Ok(json!(["CMD-SHELL", text]))
}

pub(super) fn ulimit(text: &str) -> Parsed {
    integer(text).map(|limit| json!({ "soft": limit, "hard": limit }))
}

pub(super) fn device(text: &str) -> Parsed {
    let (source, target, permissions) = match Vec::from_iter(text.split(':'))[..] {
        [source] => (source, source, "rwm"),
        [source, permissions] if !permissions.contains('/') => (source, source, permissions),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => return Err("HOST_PATH[:PATH[:PERMISSIONS]]".to_owned()),
    };
    Ok(json!({ "source": source, "target": target, "permissions": permissions }))
}

/// A port, or `FIRST-LAST`.
pub(crate) fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|it| !it.is_empty())
}

pub(super) fn ports(text: &str) -> Parsed {
    const EXPECTED: &str =
        "[[ADDRESS:]PUBLISHED:]PORT[/udp] with ports up to 65535, such as \"8080:80\"";
    let text = text.trim().to_ascii_lowercase();
    let (numbers, protocol) = text.split_once('/').unwrap_or((&text, "tcp"));
    let mut parts = numbers.rsplitn(3, ':');
    let targets = parts.next().and_then(range).ok_or(EXPECTED)?;
    let written = parts.next().filter(|it| !it.is_empty());
    let published = written.map(|it| range(it).ok_or(EXPECTED)).transpose()?;
    let address = parts
        .next()
        .map(|it| it.trim_matches(['[', ']']))
        .filter(|it| !it.is_empty());
    if address.is_some_and(|it| it.parse::<IpAddr>().is_err())
        || !["tcp", "udp", "sctp"].contains(&protocol)
    {
        return Err(EXPECTED.to_owned());
    }
    let count = targets.len();
    if count > RANGE_PORTS {
        return Err(format!(
            "a range of at most {RANGE_PORTS} ports (for more, use `network_mode: host`)"
        ));
    }
    if count > 1 && published.as_ref().is_some_and(|it| it.len() != count) {
        return Err("two ranges of the same length".to_owned());
    }
    let mut published = published.into_iter().flatten();
    let each = targets.map(|target| {
        let published = match count {
            1 => written.map(str::to_owned),
            _ => published.next().map(|it| it.to_string()),
        };
        json!({ "target": target, "published": published, "host_ip": address, "protocol": protocol })
    });
    Ok(each.collect())
}

/// Whether a path starts with a drive or a server.
fn is_windows(path: &str) -> bool {
    matches!(
        path.as_bytes(),
        [_, b':', b'\\', ..] | [b'A'..=b'Z', b':', b'/', ..] | [b'\\', b'\\', ..]
    )
}

/// Whether it is a Windows path on another system. On Windows it is local, like a relative path.
pub(crate) fn is_foreign(path: &str) -> bool {
    !cfg!(windows) && is_windows(path)
}

pub(super) fn mount(text: &str) -> Parsed {
    if is_foreign(text) {
        return Err("a Linux path, or one that is relative to the Compose file".to_owned());
    }
    let mut parts = Vec::from_iter(text.split(':'));
    let has_drive =
        cfg!(windows) && parts.len() > 2 && parts[0].len() == 1 && Path::new(text).is_absolute();
    if has_drive {
        parts.remove(0);
        parts[0] = &text[..2 + parts[0].len()];
    }
    if parts.len() > 3 || parts.contains(&"") {
        return Err("[SOURCE:]TARGET[:OPTIONS] without an empty part".to_owned());
    }
    let [source, target, options @ ..] = &parts[..] else {
        return Ok(json!({ "type": "volume", "target": text }));
    };
    let kind = if source.starts_with(['.', '/', '~']) || Path::new(source).is_absolute() {
        "bind"
    } else {
        "volume"
    };
    let mut mount = json!({ "type": kind, "source": source, "target": target });
    for option in options.iter().flat_map(|it| it.split(',')) {
        match option {
            "ro" | "rw" => mount["read_only"] = json!(option == "ro"),
            "nocopy" => mount["volume"]["nocopy"] = json!(true),
            "z" | "Z" => mount["bind"]["selinux"] = json!(option),
            "shared" | "rshared" | "slave" | "rslave" | "private" | "rprivate" => {
                mount["bind"]["propagation"] = json!(option)
            }
            // These tune Docker Desktop's file sharing, and mean nothing on Linux.
            "cached" | "delegated" | "consistent" => {}
            _ => mount["option"] = json!(option),
        }
    }
    Ok(mount)
}

/// Splits a command into words, up to the first unquoted shell operator, which is also returned.
pub(super) fn words(text: &str) -> Result<(Vec<String>, Option<char>), String> {
    const EXPECTED: &str = "a command whose quotes are closed";
    let (mut words, mut word, mut closing) = (Vec::new(), None::<String>, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (c, closing) {
            ('\\', _) if closing != Some('\'') => {
                word.get_or_insert_default()
                    .push(match chars.next().ok_or(EXPECTED)? {
                        'n' => '\n',
                        't' => '\t',
                        c => c,
                    })
            }
            ('"' | '\'', None) => {
                closing = Some(c);
                word.get_or_insert_default();
            }
            ('"' | '\'', Some(quote)) if c == quote => closing = None,
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            (';' | '&' | '|' | '<' | '>', None) => {
                // The number in `2>` belongs to the operator.
                words.extend(word.filter(|it| c != '>' || it.parse::<u8>().is_err()));
                return Ok((words, Some(c)));
            }
            _ => {
                // A command substitution stays in one word, with its delimiters.
                closing = match (c, closing) {
                    ('`', None) => Some('`'),
                    ('(', None) => Some(')'),
                    _ => closing.filter(|it| *it != c),
                };
                word.get_or_insert_default().push(c);
            }
        }
    }
    words.extend(word);
    closing.map_or(Ok((words, None)), |_| Err(EXPECTED.to_owned()))
}
