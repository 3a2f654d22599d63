//! Parses the rule of a router, in the syntax of Traefik 2 or 3, into alternatives of one host name and one path.

use crate::limits::{NESTING, RULE_TERMS};

/// The paths that a rule matches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Paths {
    text: String,
    /// Otherwise `text` is a prefix of characters.
    is_exact: bool,
}

impl Paths {
    fn all() -> Paths {
        Paths {
            text: "/".to_owned(),
            is_exact: false,
        }
    }

    /// `None` for a path that `hostnames` cannot have, such as one with a pattern of Traefik 2.
    fn new(text: &str, is_exact: bool) -> Option<Paths> {
        let is_segment = |it: &str| {
            !matches!(it, "" | "." | "..")
                && it
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || b"-._~".contains(&it))
        };
        let is_plain = text
            .strip_prefix('/')?
            .split_terminator('/')
            .all(is_segment);
        is_plain.then(|| Paths {
            text: text.to_owned(),
            is_exact,
        })
    }

    pub fn includes(&self, other: &Paths) -> bool {
        self == other || !self.is_exact && other.text.starts_with(&self.text)
    }

    /// The entry of `hostnames`.
    pub fn entry(&self, host: &str) -> String {
        match (&*self.text, self.is_exact) {
            ("/", false) => host.to_owned(),
            (path, false) => format!("{host}{path}*"),
            (path, true) => format!("{host}{path}$"),
        }
    }
}

/// One alternative of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Term {
    /// In lower case. `None` if it matches names that it does not list.
    pub host: Option<String>,
    /// `None` if it has a condition that the ingress cannot test.
    pub paths: Option<Paths>,
}

const UNKNOWN: Term = Term {
    host: None,
    paths: None,
};

impl Term {
    fn of(matcher: &str, argument: &str) -> Term {
        match matcher {
            "host" | "hostheader" if !argument.contains(['*', '{', '/']) => Term {
                host: Some(argument.trim_end_matches('.').to_ascii_lowercase()),
                paths: Some(Paths::all()),
            },
            "path" | "pathprefix" => Term {
                host: None,
                paths: Paths::new(argument, matcher == "path"),
            },
            _ => UNKNOWN,
        }
    }

    /// `None` if no request matches both.
    fn and(&self, other: &Term) -> Option<Term> {
        let host = match (&self.host, &other.host) {
            (Some(a), Some(b)) if a != b => return None,
            (a, b) => a.clone().or(b.clone()),
        };
        let paths = match self.paths.as_ref().zip(other.paths.as_ref()) {
            Some((a, b)) if a.includes(b) => Some(b.clone()),
            Some((a, b)) if b.includes(a) => Some(a.clone()),
            Some(_) => return None,
            None => None,
        };
        Some(Term { host, paths })
    }
}

/// `None` if the rule is malformed or too large.
pub(super) fn parse(rule: &str) -> Option<Vec<Term>> {
    let mut parser = Parser(rule);
    parser.any(0).filter(|_| parser.0.trim().is_empty())
}

/// The text that remains.
struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn skip(&mut self, token: &str) -> bool {
        let rest = self.0.trim_start().strip_prefix(token);
        rest.map(|it| self.0 = it).is_some()
    }

    fn any(&mut self, depth: usize) -> Option<Vec<Term>> {
        let mut terms = self.all(depth)?;
        while terms.len() <= RULE_TERMS && self.skip("||") {
            terms.extend(self.all(depth)?);
        }
        (terms.len() <= RULE_TERMS).then_some(terms)
    }

    fn all(&mut self, depth: usize) -> Option<Vec<Term>> {
        let mut terms = self.one(depth)?;
        while self.skip("&&") {
            let others = self
                .one(depth)
                .filter(|it| it.len() * terms.len() <= RULE_TERMS)?;
            let pairs = terms
                .iter()
                .flat_map(|a| others.iter().filter_map(|b| a.and(b)));
            terms = pairs.collect();
        }
        Some(terms)
    }

    fn one(&mut self, depth: usize) -> Option<Vec<Term>> {
        if depth > NESTING {
            return None;
        } else if self.skip("!") {
            return self.one(depth + 1).map(|_| vec![UNKNOWN]);
        } else if self.skip("(") {
            return self.any(depth + 1).filter(|_| self.skip(")"));
        }
        let (matcher, rest) = self.0.split_once('(')?;
        let matcher = matcher.trim().to_ascii_lowercase();
        if !matcher.bytes().all(|it| it.is_ascii_alphabetic()) {
            return None;
        }
        self.0 = rest;
        // In Traefik 2, the arguments of a matcher are alternatives.
        let mut terms = vec![Term::of(&matcher, self.string()?)];
        while terms.len() < RULE_TERMS && self.skip(",") {
            terms.push(Term::of(&matcher, self.string()?));
        }
        self.skip(")").then_some(terms)
    }

    fn string(&mut self) -> Option<&'a str> {
        let quote = ["`", "\""].into_iter().find(|it| self.skip(it))?;
        let (text, rest) = self.0.split_once(quote)?;
        self.0 = rest;
        // Go reads escapes between double quotes.
        (quote == "`" || !text.contains('\\')).then_some(text)
    }
}
