//! The patterns of a rule, whose `*` never extends the name of an owner or a mail domain.

use shoal_v1::sso::SsoRule;

use crate::error::SsoError;

/// What precedes the owner in a subject of GitHub or GitLab.
const OWNER_KEYS: [&str; 3] = ["project_path:", "repo:", "repository_owner:"];
const OWNER_ENDS: [char; 3] = ['/', '@', ':'];
/// Claims that identify one owner, whatever the subject is.
const OWNER_IDS: [&str; 4] = [
    "namespace_id",
    "project_id",
    "repository_id",
    "repository_owner_id",
];
/// Claims that hold a person's mail address at some providers, and a plain name at others.
const LOGINS: [&str; 4] = ["preferred_username", "sub", "unique_name", "upn"];

/// The part of a value that a stranger can register under a similar name.
#[derive(Clone, Copy)]
enum Name {
    Owner,
    Domain,
}

impl Name {
    /// The name that a `*` of the pattern joins.
    fn joined(rule: &SsoRule, claim: &str, pattern: &str) -> Option<Name> {
        let ((start, _), (_, end)) = (pattern.split_once('*')?, pattern.rsplit_once('*')?);
        if claim == "sub" && rule.audience.is_some() {
            let is_open = |key: &&str| match start.strip_prefix(*key) {
                Some(owner) => !owner.contains(OWNER_ENDS),
                None => key.starts_with(start),
            };
            let is_pinned = |id: &&str| rule.claims.get(*id).is_some_and(|it| !it.contains('*'));
            let is_joined = OWNER_KEYS.iter().any(is_open) && !OWNER_IDS.iter().any(is_pinned);
            return is_joined.then_some(Name::Owner);
        }
        let is_address = LOGINS.contains(&claim) && (pattern.contains('@') || end.contains('.'));
        let has_domain = is_email(claim) || claim == "hd" || is_address;
        let domain = Name::Domain.of(pattern)?;
        let parent = domain.strip_prefix("*.").unwrap_or(domain);
        (has_domain && domain != "*" && parent.contains('*')).then_some(Name::Domain)
    }

    fn of(self, text: &str) -> Option<&str> {
        match self {
            Name::Owner => {
                let path = OWNER_KEYS.iter().find_map(|it| text.strip_prefix(*it))?;
                path.split(OWNER_ENDS).next()
            }
            Name::Domain => text.rsplit('@').next(),
        }
    }
}

pub(crate) fn is_email(claim: &str) -> bool {
    claim == "email" || claim == "/email" || claim.starts_with("/email/")
}

/// Each claim that a rule requires, with its pattern.
pub(crate) fn conditions(rule: &SsoRule) -> impl Iterator<Item = (&str, &str)> {
    let subject = rule.subject.as_deref().map(|it| ("sub", it));
    let claims = rule.claims.iter();
    let claims = claims.map(|(claim, it)| (claim.as_str(), it.as_str()));
    subject.into_iter().chain(claims)
}

/// Refuses a rule with a `*` that joins an owner or a mail domain.
pub(crate) fn check(rule: &SsoRule) -> Result<(), SsoError> {
    conditions(rule).try_for_each(|(claim, pattern)| {
        let why = match Name::joined(rule, claim, pattern) {
            None => return Ok(()),
            Some(Name::Owner) => {
                "other owners; write the owner's whole name before `/` or `@`, in one rule for each owner"
            }
            Some(Name::Domain) => {
                "other mail domains; write the whole domain, as in `*@example.org` or `*@*.example.org`"
            }
        };
        Err(SsoError::Invalid(format!(
            "the pattern {claim:.100}={pattern:.200} also admits {why}"
        )))
    })
}

/// Whether a value of a claim passes. In a stored rule that `check` refuses, a `*` adds nothing to the name that it joins.
pub(crate) fn admits(rule: &SsoRule, claim: &str, pattern: &str, value: &str) -> bool {
    let is_same = |name: Name| {
        let both = name.of(pattern).zip(name.of(value));
        both.is_some_and(|(written, found)| written.replace('*', "") == found)
    };
    matches(pattern, value) && Name::joined(rule, claim, pattern).is_none_or(is_same)
}

/// Whether the whole text matches a pattern in which `*` stands for any characters.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    text.strip_prefix(first)
        .and_then(|text| text.strip_suffix(last))
        .and_then(|text| {
            middle
                .split('*')
                .try_fold(text, |text, part| text.split_once(part).map(|it| it.1))
        })
        .is_some()
}

#[cfg(test)]
mod tests {
    use shoal_v1::sso::SsoRule;

    #[test]
    fn a_stored_pattern_admits_only_the_owner_or_the_domain_that_it_names() {
        let rule = SsoRule {
            audience: Some("prod".to_owned()),
            ..SsoRule::default()
        };
        for (claim, pattern, value, expected) in [
            ("email", "*a.org", "ann@a.org", true),
            ("email", "*a.org", "ann@nota.org", false),
            ("email", "*@a.org*", "ann@a.org.test", false),
            ("email", "*@*.a.org", "ann@eu.a.org", true),
            ("sub", "repo:a*/web*", "repo:a/web:ref:main", true),
            ("sub", "repo:a*/web*", "repo:a@9/web@1:ref:main", true),
            ("sub", "repo:a*/web*", "repo:a-b/web:ref:main", false),
            ("sub", "repo*a/web", "repo:nota/web", false),
        ] {
            let is_admitted = super::admits(&rule, claim, pattern, value);
            assert_eq!(is_admitted, expected, "{pattern} {value}");
        }
    }

    #[test]
    fn a_pattern_matches_the_whole_text() {
        for (pattern, text, expected) in [
            ("main", "main2", false),
            ("*@a.org", "ann@a.org", true),
            ("*@a.org", "ann@a.org.test", false),
            ("repo:a/*:ref:*", "repo:a/web:ref:main", true),
            ("repo:a/*:ref:*", "repo:a/web:pull_request", false),
            ("ab*ba", "aba", false),
        ] {
            assert_eq!(super::matches(pattern, text), expected, "{pattern} {text}");
        }
    }
}
