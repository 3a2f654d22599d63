//! Parses a registry's `WWW-Authenticate` header.

/// The authentication that a registry requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Challenge {
    /// User and password.
    Basic,
    /// A token from an authorization service.
    Bearer {
        /// The URL of that service.
        realm: String,
        /// The query parameters of the token request.
        parameters: Vec<(String, String)>,
    },
}

impl Challenge {
    /// `None` for another scheme, or without a bearer realm. Source: RFC 9110, 11.6.1, and Docker's token
    /// authentication.
    pub fn parse(header: &str) -> Option<Challenge> {
        let (scheme, rest) = header.trim().split_once(' ').unwrap_or((header.trim(), ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Challenge::Basic);
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let (mut realm, mut parameters) = (None, Vec::new());
        for (name, value) in pairs(rest) {
            match name.as_str() {
                "realm" => realm = Some(value),
                "service" | "scope" => parameters.push((name, value)),
                _ => {}
            }
        }
        Some(Challenge::Bearer {
            realm: realm?,
            parameters,
        })
    }
}

/// `name="value", name=value`, where a value in quotes may have commas.
fn pairs(mut text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    while let Some((name, rest)) = text.split_once('=') {
        let name = name.trim_matches([' ', ',']).to_ascii_lowercase();
        let (value, rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => rest.split_once(',').unwrap_or((rest, "")),
        };
        found.push((name, value.trim().to_owned()));
        text = rest;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_basic_and_bearer_challenges() {
        let header = "Bearer realm=\"https://a.example/token\",service=\"a b\", scope=\"repository:x:pull,push\"";
        let expected = Challenge::Bearer {
            realm: "https://a.example/token".to_owned(),
            parameters: [("service", "a b"), ("scope", "repository:x:pull,push")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .to_vec(),
        };
        assert_eq!(Challenge::parse(header), Some(expected));
        assert_eq!(Challenge::parse("basic realm=x"), Some(Challenge::Basic));
        for bad in [
            "",
            "Negotiate",
            "Bearer",
            "Bearer realm",
            "Bearer =",
            "Bearer a=\"",
        ] {
            assert_eq!(Challenge::parse(bad), None, "{bad}");
        }
    }
}
