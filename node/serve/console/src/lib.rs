//! Serves the web console, whose files are embedded from `web/`. See `docs/internals/console.md`.

use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderValue, REFERRER_POLICY};
use include_dir::{Dir, DirEntry, File, include_dir};
use shoal_http::reply::{self, Reply};

static WEB: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/web");

const HTML: &str = "text/html; charset=utf-8";

/// The file at `path`, which has no leading slash. `masters` are the base URLs that its scripts may call.
pub fn file(path: &str, masters: &[String]) -> Option<Reply> {
    if path.is_empty() {
        return Some(page(index(), masters));
    }
    let (content_type, file) = (content_type(path)?, WEB.get_file(path)?);
    let mut reply = reply::whole(StatusCode::OK, content_type, file.contents());
    reply.extensions_mut().insert(shoal_http::gzip::Thorough);
    Some(protected(reply, masters))
}

/// An HTML page with the console's security headers.
pub fn page(html: String, masters: &[String]) -> Reply {
    protected(reply::whole(StatusCode::OK, HTML, html), masters)
}

/// Type declarations have none, and are not served.
fn content_type(path: &str) -> Option<&'static str> {
    match path.rsplit_once('.')?.1 {
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        "txt" => Some("text/plain; charset=utf-8"),
        _ => None,
    }
}

fn files(directory: &'static Dir<'_>) -> Vec<&'static File<'static>> {
    let entries = directory.entries().iter().flat_map(|entry| match entry {
        DirEntry::Dir(below) => files(below),
        DirEntry::File(file) => vec![file],
    });
    entries.collect()
}

/// The start page. It preloads all modules, which saves round trips and keeps them available if this master dies.
fn index() -> String {
    let paths = files(&WEB)
        .into_iter()
        .filter_map(|file| file.path().to_str());
    let modules = paths.filter(|path| content_type(path) == content_type(".js"));
    let links = modules.map(|path| format!("<link rel=\"modulepreload\" href=\"/{path}\">\n"));
    let head = links.collect::<Vec<_>>().concat() + "</head>";
    include_str!("../web/index.html").replacen("</head>", &head, 1)
}

fn policy(masters: &[String]) -> String {
    // The grammar of a policy has no IPv6 addresses.
    let is_source =
        |url: &&String| (url.chars()).all(|c| c.is_ascii_alphanumeric() || ":/.-".contains(c));
    let mut sources = vec!["'self'".to_owned()];
    for url in masters.iter().filter(is_source) {
        sources.extend([url.clone(), url.replacen("http", "ws", 1)]);
    }
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src {}; img-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        sources.join(" ")
    )
}

fn protected(mut reply: Reply, masters: &[String]) -> Reply {
    let policy = HeaderValue::try_from(policy(masters)).expect("the policy is ASCII");
    let headers = reply.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, policy);
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    reply
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    #[test]
    fn all_files_together_are_under_300_kb_as_they_are_served() {
        let sizes = files(&WEB).into_iter().map(|file| {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            encoder.write_all(file.contents()).unwrap();
            encoder.finish().unwrap().len()
        });
        let total: usize = sizes.sum();
        assert!(total < 300_000, "{total} bytes");
    }

    #[test]
    fn only_embedded_files_are_served() {
        assert!(index().contains("<link rel=\"modulepreload\" href=\"/page.js\">"));
        assert!(file("page.css", &[]).is_some());
        for path in ["console/../../build.rs", "console/", "console/types.d.ts"] {
            assert!(file(path, &[]).is_none(), "{path}");
        }
    }

    #[test]
    fn a_master_address_cannot_change_the_policy() {
        let masters = ["https://m1:5050", "http://a; script-src *:1"].map(String::from);
        let policy = policy(&masters);
        assert!(policy.contains("connect-src 'self' https://m1:5050 wss://m1:5050; img-src"));
    }

    #[test]
    fn no_script_turns_a_string_into_markup() {
        for file in files(&WEB) {
            let (path, text) = (file.path(), file.contents_utf8().unwrap());
            for sink in [
                "innerHTML",
                "SetInnerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "eval(",
            ] {
                assert!(
                    path.starts_with("console/vendor") || !text.contains(sink),
                    "{path:?}"
                );
            }
        }
    }
}
