//! Refuses request bodies that an HTML form can send. `origin` has the other checks against foreign web pages.

use http::header::{CONTENT_TYPE, HeaderName};
use http::{HeaderMap, StatusCode};
use shoal_http::reply::{self, Reply};

/// Rejects a body whose content type is not JSON. A web page can send JSON to another origin only
/// after a CORS preflight, which these routes do not answer.
///
/// # Errors
/// The response: 415.
pub fn refuse_form(headers: &HeaderMap) -> Result<(), Box<Reply>> {
    let called = text(headers, CONTENT_TYPE).unwrap_or_default();
    let essence = called.split(';').next().unwrap_or_default().trim();
    if essence.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    Err(Box::new(reply::problem(
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "the body is not declared as JSON",
        format!("the Content-Type header is '{called}'"),
        "send it as Content-Type: application/json",
    )))
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    type Header = (&'static str, &'static str);

    fn headers(list: &[Header]) -> HeaderMap {
        let each = list.iter().map(|(name, value)| {
            let name = HeaderName::from_static(name);
            (name, HeaderValue::from_static(value))
        });
        each.collect()
    }

    #[test]
    fn a_form_is_no_json() {
        let form = |called| refuse_form(&headers(&[("content-type", called)])).is_err();
        assert!(!form("application/json; charset=utf-8"));
        assert!(form("text/plain") && refuse_form(&HeaderMap::new()).is_err());
    }
}
