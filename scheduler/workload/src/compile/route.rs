//! Validates the `http` table of a port. Only the stored definition holds it, so a change replaces no instance.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::key::Key;
use crate::limits::{REWRITE_REGEX_BYTES, REWRITE_REGEXES, REWRITES, ROUTE_OPTIONS_BYTES};
use crate::model::{
    Duration, ForwardAuth, HttpOptions, Limit, Port, Protocol, Redirect, Rewrite, Service, Short,
    Size, has_path_pattern, is_default,
};

/// Headers that frame or route a message.
const RESERVED_HEADERS: [&str; 9] = [
    "connection",
    "content-length",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

pub(super) fn check(outer: &Key, service: &Service, port: &Port) {
    let (key, own) = (outer.at("http"), &port.http);
    if is_default(own) {
        return;
    }
    key.refuse_if(port.hostnames.is_empty(), "", "needs `hostnames`");
    let why = format!(
        "is too large: its size times the number of `hostnames` exceeds {ROUTE_OPTIONS_BYTES} bytes"
    );
    let bytes = own.encode().len().saturating_mul(port.hostnames.len());
    key.refuse_if(bytes > ROUTE_OPTIONS_BYTES, "", &why);
    if let Some(time) = own.response_timeout {
        key.within("response_timeout", time, Duration(1)..=Duration(86_400_000));
    }
    let why = "must be more than 0; \"unlimited\" removes the limit";
    key.refuse_if(own.max_body == Some(Limit::At(Size(0.0))), "max_body", why);
    let has_path = (port.hostnames.iter()).any(|it| it.trim_end_matches('/').contains('/'));
    let why = "needs a path in `hostnames`, such as \"example.org/api\"";
    key.refuse_if(own.strip_prefix && !has_path, "strip_prefix", why);
    check_headers(&key.at("response_headers"), &own.response_headers);
    let all = service.all_ports().map(|it| &it.1.http);
    let rewrites = all.flat_map(|it| it.before_auth.iter().chain(&it.after_auth));
    match rewrites.filter(|it| it.url_regex.is_some()).count() > REWRITE_REGEXES {
        true => key.refuse(
            "",
            format!("a service has at most {REWRITE_REGEXES} rewrites with `url_regex`"),
        ),
        false => check_rules(&key, port),
    }
    if let Some(Short(redirect)) = &own.redirect {
        check_redirect(&key.at("redirect"), redirect, &port.hostnames);
    }
    if own.is_protected() {
        check_protection(&key, own);
        check_bypass(&key, service, port);
    }
}

fn check_rules(key: &Key, port: &Port) {
    let own = &port.http;
    let has_pattern = port.hostnames.iter().any(|it| has_path_pattern(it));
    let why = "cannot be combined with a path that ends in `*` or `$`; use `after_auth`";
    key.refuse_if(has_pattern && own.strip_prefix, "strip_prefix", why);
    key.refuse_if(has_pattern && own.redirect.is_some(), "redirect", why);
    let lacks_prefix = own.redirect_to_slash && !own.strip_prefix;
    key.refuse_if(lacks_prefix, "redirect_to_slash", "needs `strip_prefix`");
    let (lacks_users, why) = (own.basic_auth.is_none(), "needs `basic_auth`");
    key.refuse_if(
        lacks_users && own.keep_authorization,
        "keep_authorization",
        why,
    );
    if let Some(name) = &own.user_header {
        key.refuse_if(lacks_users, "user_header", why);
        check_header(&key.at("user_header"), name);
    }
    let is_idle = own.exempt_preflight && lacks_users && own.forward_auth.is_none();
    key.refuse_if(
        is_idle,
        "exempt_preflight",
        "needs `basic_auth` or `forward_auth`",
    );
    let has_controls = own.closed.iter().any(|it| it.contains(char::is_control));
    key.refuse_if(has_controls, "closed", "must be one line of text");
    let names = own.middlewares.values().flat_map(BTreeMap::keys);
    let is_invalid = own.middleware_services().count() < own.middlewares.len()
        || names.flat_map(|it| it.chars()).any(char::is_control);
    key.refuse_if(
        is_invalid,
        "middlewares",
        "must name services and their middlewares",
    );
    for (name, all) in [
        ("before_auth", &own.before_auth),
        ("after_auth", &own.after_auth),
    ] {
        key.at_most(name, all.len(), REWRITES);
        for (index, rewrite) in all.iter().enumerate().take(REWRITES) {
            check_rewrite(&key.at(name).item(index), rewrite);
        }
    }
}

fn check_rewrite(key: &Key, own: &Rewrite) {
    let is_paired = own.url_regex.is_some() == own.redirect.is_some();
    key.refuse_if(
        !is_paired,
        "redirect",
        "must be set together with `url_regex`",
    );
    let is_invalid = own.url_regex.as_ref().is_some_and(|text| {
        let mut builder = regex::RegexBuilder::new(text);
        builder.size_limit(REWRITE_REGEX_BYTES).build().is_err()
    });
    key.refuse_if(
        is_invalid,
        "url_regex",
        "is not a regular expression, or is too complex",
    );
    let is_invalid = own
        .redirect
        .as_ref()
        .is_some_and(|it| !is_url_text(&it.replace('#', "")));
    key.refuse_if(is_invalid, "redirect", "must be the text of a URL");
    let is_path = |it: &String| it.starts_with('/') && is_url_text(it) && !it.contains('?');
    let why = "must be a path, such as \"/api\"";
    key.refuse_if(
        !own.strip_prefixes.iter().all(is_path),
        "strip_prefixes",
        why,
    );
    key.refuse_if(!own.add_prefix.iter().all(is_path), "add_prefix", why);
    check_headers(&key.at("headers"), &own.headers);
}

fn check_headers(key: &Key, all: &BTreeMap<String, String>) {
    for (name, value) in all {
        let key = key.item(name);
        check_header(&key, name);
        let is_printable = value.bytes().all(|it| it == b' ' || it.is_ascii_graphic());
        key.refuse_if(!is_printable, "", "must be one line of ASCII text");
    }
}

pub(super) fn is_secret_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_part = |part: &str| !matches!(part, "" | "." | "..") && part.bytes().all(is_allowed);
    let mut parts = name.strip_prefix('/').unwrap_or(name).split('/');
    parts.all(is_part)
}

fn check_header(key: &Key, name: &str) {
    let is_token = |it: u8| it.is_ascii_alphanumeric() || b"-_.".contains(&it);
    let why = "a header name consists of letters, digits, `-`, `_` and `.`";
    key.refuse_if(name.is_empty() || !name.bytes().all(is_token), "", why);
    let is_reserved = RESERVED_HEADERS.contains(&name.to_ascii_lowercase().as_str());
    key.refuse_if(is_reserved, "", "the ingress manages this header");
}

fn is_url_text(text: &str) -> bool {
    text.bytes()
        .all(|it| it.is_ascii_graphic() && !b"\"#<>\\`".contains(&it))
}

fn check_redirect(key: &Key, own: &Redirect, hostnames: &[String]) {
    let (scheme, rest) = own.to.split_once("://").unwrap_or_default();
    let is_url = matches!(scheme, "http" | "https")
        && !rest.is_empty()
        && !rest.starts_with('/')
        && !rest.contains('?')
        && is_url_text(rest);
    let why = "must be a URL without a query, such as \"https://example.org\"";
    key.refuse_if(!is_url, "to", why);
    let target = rest.trim_end_matches('/');
    let loops = (hostnames.iter()).any(|it| it.trim_end_matches('/').eq_ignore_ascii_case(target));
    let why = "leads to this port's own `hostnames`; put the redirect on another port, or set `tls = true` to redirect to HTTPS";
    key.refuse_if(loops, "to", why);
    let is_redirect = matches!(own.status, None | Some(301..=303 | 307 | 308));
    key.refuse_if(!is_redirect, "status", "must be 301, 302, 303, 307 or 308");
}

fn check_protection(key: &Key, own: &HttpOptions) {
    let why = "is empty; list the allowed clients, or remove the key to allow all";
    key.refuse_if(own.allow.as_ref().is_some_and(Vec::is_empty), "allow", why);
    for (index, range) in own.allow.iter().flatten().enumerate() {
        let why = "must be an IP address or a CIDR range, such as \"10.0.0.0/8\"";
        key.at("allow")
            .item(index)
            .refuse_if(!is_range(range), "", why);
    }
    if let Some(name) = &own.basic_auth {
        let why = "must be the name of a secret, such as \"shop/users\"";
        key.refuse_if(!is_secret_name(name), "basic_auth", why);
        let why = "cannot be combined with `forward_auth`";
        key.refuse_if(own.forward_auth.is_some(), "basic_auth", why);
    }
    if let Some(Short(auth)) = &own.forward_auth {
        check_forward_auth(&key.at("forward_auth"), auth);
    }
}

fn is_range(text: &str) -> bool {
    let (address, length) = text.split_once('/').unwrap_or((text, "0"));
    address.parse().is_ok_and(|address: IpAddr| {
        let most = if address.is_ipv4() { 32 } else { 128 };
        length
            .parse()
            .is_ok_and(|it: u8| it <= most && it.to_string().len() == length.len())
    })
}

fn check_forward_auth(key: &Key, own: &ForwardAuth) {
    let why = "must be the name of a service, such as \"shop/auth\"";
    key.refuse_if(own.id().is_none(), "service", why);
    key.refuse_if(
        own.port_name().is_empty(),
        "port",
        "must be the name of a port",
    );
    let is_path = (own.path.as_deref()).is_none_or(|it| it.starts_with('/') && is_url_text(it));
    key.refuse_if(!is_path, "path", "must be a path, such as \"/verify\"");
    for (index, name) in own.headers.iter().enumerate() {
        check_header(&key.at("headers").item(index), name);
    }
}

/// A published port forwards connections without reading their requests.
fn check_bypass(key: &Key, service: &Service, port: &Port) {
    for (name, other) in service.all_ports() {
        let is_same =
            other == port || (port.container > Some(0) && other.container == port.container);
        if is_same && other.publish.is_some() && other.published_protocol() != Protocol::Udp {
            let why = format!(
                "clients could bypass this protection, because port `{name}` publishes the same socket; remove its `publish`"
            );
            key.refuse("", why);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{KeyError, compile};

    #[test]
    fn each_invalid_option_is_refused_under_its_key() {
        for (keys, expected) in [
            ("http.allow = []", "http.allow`: is empty"),
            ("http.allow = ['::/64', '10.0.0.0/33']", "http.allow.1`"),
            ("http.basic_auth = '../a'", "http.basic_auth`"),
            ("http.forward_auth = 'http://a'", "forward_auth.service`"),
            ("http.max_body = 0", "http.max_body`"),
            ("http.redirect = 'b.test'", "must be a URL"),
            ("http.redirect = 'https://a.test/'", "own `hostnames`"),
            ("http.response_headers.Upgrade = 'a'", "manages this header"),
            ("http.response_headers.a = \"b\\nc\"", "one line"),
            ("http.strip_prefix = true", "needs a path"),
            ("http.redirect_to_slash = true", "needs `strip_prefix`"),
            ("http.exempt_preflight = true", "needs `basic_auth` or"),
            (
                "http.after_auth = [{ add_prefix = 'a' }]",
                "after_auth.0.add_prefix`",
            ),
            (
                "http.before_auth = [{ url_regex = '(', redirect = '/' }]",
                "url_regex`",
            ),
            ("http.basic_auth = 'a'\npublish = 80", "port `a` publishes"),
            (
                "http.allow = ['::1']\n[ports.b]\ncontainer = 80\npublish = 80",
                "port `b` publishes",
            ),
        ] {
            let text = format!(
                "command = 'a'\nnetwork = 'bridge'\n[ports.a]\ncontainer = 80\nhostnames = ['a.test']\n{keys}"
            );
            let errors = compile::service("a", &toml::from_str(&text).unwrap()).unwrap_err();
            assert!(KeyError::join(&errors).contains(expected), "{errors:?}");
        }
    }
}
