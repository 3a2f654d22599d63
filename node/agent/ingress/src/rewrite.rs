//! Changes the path or the headers of a request, or redirects it, as Traefik's middlewares do.

use std::collections::HashMap;

use bytes::Bytes;
use http::header::LOCATION;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Response, StatusCode, Uri};
use regex::{Regex, RegexBuilder};

use crate::config::Rewrite;
use crate::headers::{self, Edits};
use crate::refusal::Refusal;
use crate::{limits, paths};

pub(crate) static FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
pub(crate) const INVALID_PATH: Refusal = Refusal::Malformed("the path is invalid");

/// The regular expressions of one configuration, by their text. `None` for an invalid one.
#[derive(Debug, Default)]
pub(crate) struct Regexes(HashMap<String, Option<Regex>>);

impl Regexes {
    /// Routes change with every instance, so only the expressions that `previous` lacks are compiled.
    pub fn new<'a>(rewrites: impl Iterator<Item = &'a Rewrite>, previous: &Regexes) -> Regexes {
        let mut all = HashMap::new();
        for text in rewrites.filter_map(|it| it.url_regex.as_ref()) {
            let compile = || {
                let mut builder = RegexBuilder::new(text);
                builder.size_limit(limits::REWRITE_REGEX_BYTES).build().ok()
            };
            let known = || previous.0.get(text).cloned().unwrap_or_else(compile);
            all.entry(text.clone()).or_insert_with(known);
        }
        Regexes(all)
    }
}

/// A list of rewrites.
#[derive(Debug)]
pub(crate) struct Rewrites(Vec<(Rewrite, Option<Regex>, Edits)>);

impl Rewrites {
    /// `None` if a regular expression or a header is invalid.
    pub fn new(all: &[Rewrite], regexes: &Regexes) -> Option<Rewrites> {
        let parsed = all.iter().map(|it| {
            let regex = match &it.url_regex {
                Some(text) => Some(regexes.0.get(text)?.clone()?),
                None => None,
            };
            Some((it.clone(), regex, Edits::new(&it.headers)?))
        });
        parsed.collect::<Option<_>>().map(Rewrites)
    }

    /// Returns the response of the first redirect that matches.
    pub fn apply(&self, head: &mut Parts) -> Result<Option<Response<Bytes>>, Refusal> {
        for (rewrite, regex, edits) in &self.0 {
            if rewrite.clean_path {
                paths::refuse_dots(&paths::decode(head.uri.path()))?;
                if head.uri.path().contains('%') || head.uri.path().contains("//") {
                    set_path(head, &paths::clean(head.uri.path())?)?;
                }
            }
            if let Some(regex) = regex
                && let Some(response) = redirect(regex, rewrite, head)?
            {
                return Ok(Some(response));
            }
            strip(&rewrite.strip_prefixes, head)?;
            if !rewrite.add_prefix.is_empty() {
                set_path(head, &format!("{}{}", rewrite.add_prefix, head.uri.path()))?;
            }
            edits.apply(&mut head.headers);
        }
        Ok(None)
    }
}

fn set_path(head: &mut Parts, path: &str) -> Result<(), Refusal> {
    let path = path.strip_prefix('/').unwrap_or(path);
    let query = head.uri.query().map(|it| format!("?{it}"));
    let target = format!("/{path}{}", query.unwrap_or_default());
    head.uri = Uri::try_from(target).map_err(|_| INVALID_PATH)?;
    Ok(())
}

fn strip(prefixes: &[String], head: &mut Parts) -> Result<(), Refusal> {
    let found = |prefix| Some((prefix, paths::after(head.uri.path(), prefix)?.to_owned()));
    let Some((prefix, rest)) = prefixes.iter().map(String::as_str).find_map(found) else {
        return Ok(());
    };
    // Stripping can create a `..` segment, as when `/api` is removed from `/api../admin`.
    paths::refuse_dots(&paths::decode(&rest))?;
    // An authentication service would see `/%2Fadmin`, which an instance may read as `/admin`.
    if !rest.starts_with('/') && paths::after(&rest, "/").is_some() {
        return Err(Refusal::Malformed(
            "the path has an escaped slash after its prefix",
        ));
    }
    let prefix = HeaderValue::from_str(prefix).map_err(|_| INVALID_PATH)?;
    head.headers.append(&FORWARDED_PREFIX, prefix);
    set_path(head, &rest)
}

fn redirect(
    regex: &Regex,
    rewrite: &Rewrite,
    head: &Parts,
) -> Result<Option<Response<Bytes>>, Refusal> {
    let url = headers::url(head).ok_or(INVALID_PATH)?;
    let (mut location, mut end) = (String::new(), 0);
    for found in regex.captures_iter(&url) {
        let whole = found.get_match();
        location.push_str(&url[end..whole.start()]);
        found.expand(&rewrite.redirect, &mut location);
        end = whole.end();
        if location.len() > limits::REWRITE_LOCATION_BYTES {
            return Err(INVALID_PATH);
        }
    }
    location.push_str(&url[end..]);
    if location == url {
        return Ok(None);
    }
    let status = match (rewrite.is_permanent, head.method == Method::GET) {
        (false, true) => StatusCode::FOUND,
        (false, false) => StatusCode::TEMPORARY_REDIRECT,
        (true, true) => StatusCode::MOVED_PERMANENTLY,
        (true, false) => StatusCode::PERMANENT_REDIRECT,
    };
    moved(status, location).map(Some).ok_or(INVALID_PATH)
}

/// A redirect. `None` if the location is no valid header.
pub(crate) fn moved(status: StatusCode, location: String) -> Option<Response<Bytes>> {
    let response = Response::builder().status(status);
    response.header(LOCATION, location).body(Bytes::new()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewrites_apply_in_order_and_never_make_a_dot_segment() {
        let first = Rewrite {
            clean_path: true,
            url_regex: Some("^http://a.test/old/(.*)".to_owned()),
            redirect: "https://b.test/${1}".to_owned(),
            strip_prefixes: vec!["/api/v1".to_owned(), "/api".to_owned()],
            ..Rewrite::default()
        };
        let second = Rewrite {
            add_prefix: "/new".to_owned(),
            ..Rewrite::default()
        };
        let all = [first, second];
        let regexes = Regexes::new(all.iter(), &Regexes::default());
        let rewrites = Rewrites::new(&all, &regexes).unwrap();
        for (target, expected) in [
            ("///%61pi//v1/a%20b?c=//", Some("/new/a%20b?c=//")),
            ("/%61dmin%2f%%36%31", None),
            ("/%61dmin%2f%2561", Some("/new/admin%2f%2561")),
            ("/apiary", Some("/new/ary")),
            ("/other", Some("/new/other")),
            ("//old/a?b", Some("https://b.test/a?b")),
            ("/api%2e./admin", None),
            ("/a/../admin", None),
            ("/api%2Fadmin", None),
        ] {
            let request = http::Request::get(target).header("host", "a.test");
            let (mut head, ()) = request.body(()).unwrap().into_parts();
            let found = rewrites.apply(&mut head).ok().map(|it| match it {
                Some(response) => response.headers()[LOCATION].to_str().unwrap().to_owned(),
                None => head.uri.to_string(),
            });
            assert_eq!(found.as_deref(), expected, "{target}");
        }
    }
}
