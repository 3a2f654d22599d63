//! Orders and abridges findings, and words what their messages share.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use shoal_v1::warning::{Code, Kind, Object, Severity, Warning};

use crate::limits::{FINDINGS_PER_CODE, LISTED_NAMES};

/// A warning whose message starts with the id of its service.
pub(crate) fn about(id: &shoal_api::ServiceId, code: Code, why: impl Display) -> Warning {
    Warning::new(code, format!("{id}: {why}")).about_service(id)
}

/// The first names, and the number of the others.
pub(crate) fn listed(names: impl IntoIterator<Item: Display>) -> String {
    let mut names = names.into_iter();
    let first = Vec::from_iter(names.by_ref().take(LISTED_NAMES).map(|it| it.to_string()));
    match (names.next(), names.count()) {
        (None, _) => first.join(", "),
        (Some(last), 0) => format!("{}, {last}", first.join(", ")),
        (Some(_), more) => format!("{} and {} more", first.join(", "), more + 1),
    }
}

/// A period in its largest whole unit, such as `3 h`.
pub(crate) fn period(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        172_800.. => format!("{} days", seconds / 86_400),
    }
}

/// Sorts the worst first. Beyond [`FINDINGS_PER_CODE`] findings of a code, one line stands for the rest. Every refusal
/// stays, because each needs its own consent.
pub(crate) fn calm(mut all: Vec<Warning>, is_for_sites: bool) -> Vec<Warning> {
    drop_superseded(&mut all);
    if is_for_sites {
        all = by_definition(all);
    }
    all.sort_by_key(|it| (it.rank(), it.code));
    let groups = all.chunk_by(|a, b| (a.severity, a.code) == (b.severity, b.code));
    let abridged = groups.flat_map(|group| {
        if group.len() <= FINDINGS_PER_CODE + 1 || group[0].severity == Severity::Refusal {
            return group.to_vec();
        }
        let (first, rest) = group.split_at(FINDINGS_PER_CODE);
        let names = rest.iter().filter_map(|it| Some(&it.objects.first()?.name));
        let summary = Warning {
            message: format!("the same holds for {}", listed(names)),
            remedy: String::new(),
            objects: rest.iter().flat_map(|it| it.objects.clone()).collect(),
            ..rest[0].clone()
        };
        first.iter().cloned().chain([summary]).collect()
    });
    abridged.collect()
}

/// A route that falls to an unprotected service is not also reported as removed.
fn drop_superseded(all: &mut Vec<Warning>) {
    let routes = |own: &Warning| {
        let routes = own.objects.iter().filter(|it| it.kind == Kind::Route);
        let service = own.service().map(str::to_owned);
        Vec::from_iter(routes.map(|it| (service.clone(), it.name.trim_end_matches('/').to_owned())))
    };
    let open = all.iter().filter(|it| it.code == Code::RouteUnprotected);
    let open = BTreeSet::from_iter(open.flat_map(routes));
    all.retain(|own| {
        let removed = (own.code == Code::RouteRemoved).then(|| routes(own));
        removed.is_none_or(|it| it.is_empty() || it.iter().any(|it| !open.contains(it)))
    });
}

/// Merges the findings of the sites of one definition that have the same code and routes. The first site's message stays.
fn by_definition(all: Vec<Warning>) -> Vec<Warning> {
    let (mut seen, mut groups) = (BTreeMap::new(), BTreeMap::<_, (Warning, usize)>::new());
    for finding in all {
        let routes = finding.objects.iter().filter(|it| it.kind == Kind::Route);
        let key = (
            finding.rank(),
            finding.code,
            Vec::<Object>::from_iter(routes.cloned()),
        );
        // One site can have several findings with the same key, for example one for each volume.
        let position = seen
            .entry((key.clone(), finding.service().map(str::to_owned)))
            .or_insert(0);
        *position += 1;
        let others = finding
            .objects
            .iter()
            .filter(|it| it.kind != Kind::Route)
            .cloned();
        let others = Vec::from_iter(others);
        let group = groups.entry((key, *position));
        let (_, count) = group
            .and_modify(|it| it.0.objects.extend(others))
            .or_insert((finding, 0));
        *count += 1;
    }
    let merged = groups.into_values().map(|(mut first, count)| {
        if count > 1 {
            first.message += &format!(" (in {count} sites)");
        }
        first
    });
    merged.collect()
}

#[cfg(test)]
mod tests {
    use shoal_api::ServiceId;
    use shoal_v1::warning::messages;

    use super::*;

    fn of(id: &str, code: Code, why: &str) -> Warning {
        about(&ServiceId::new(id).unwrap(), code, why)
    }

    #[test]
    fn sites_share_a_warning() {
        let all = by_definition(vec![
            of("/db/a", Code::VolumeShrinks, "one"),
            of("/db/b", Code::VolumeShrinks, "one"),
            of("/db/b", Code::VolumeShrinks, "two"),
            of("/db/a", Code::CertificateMissing, "a").about(Kind::Route, "a.test"),
            of("/db/b", Code::CertificateMissing, "b").about(Kind::Route, "b.test"),
        ]);
        let expected = [
            "/db/a: one (in 2 sites)",
            "/db/b: two",
            "/db/a: a",
            "/db/b: b",
        ];
        assert_eq!(messages(&all), expected);
        assert_eq!(
            Vec::from_iter(all[0].names(Kind::Service)),
            ["/db/a", "/db/b"]
        );
    }

    #[test]
    fn the_worst_comes_first_and_a_long_run_of_one_code_is_abridged() {
        let mut all =
            Vec::from_iter((0..20).map(|it| of(&format!("/s{it}"), Code::CannotStart, "x")));
        all.insert(0, Warning::note(Code::VolumeUnused, "note"));
        all.push(of("/db", Code::VolumesLost, "lost"));
        let all = calm(all, false);
        assert_eq!(all.len(), FINDINGS_PER_CODE + 3);
        let (first, rest, last) = (&all[0], &all[all.len() - 2], &all[all.len() - 1]);
        assert_eq!(
            (first.code, last.code),
            (Code::VolumesLost, Code::VolumeUnused)
        );
        assert_eq!(rest.objects.len(), 20 - FINDINGS_PER_CODE);
        assert!(rest.message.ends_with(" more"), "{rest}");
    }
}
