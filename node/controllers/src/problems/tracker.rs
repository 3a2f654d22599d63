//! Decides which incidents have begun or ended, from successive lists of problems.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{Instant, Timestamp};

use super::{Incident, Problem};
use crate::limits::{
    PROBLEM_HOLD, PROBLEM_OBJECTS, PROBLEM_OUTLAST, PROBLEM_SETTLE, PROBLEM_WARM_UP,
    PROBLEMS_REPORTED, WATCH_FLAPPING,
};
use crate::notifications::{Audience, Object};

/// The incidents of one notification.
#[derive(Debug)]
pub(super) struct Change<'a> {
    /// `None` if they have ended.
    pub cause: Option<Cause<'a>>,
    pub audience: Audience,
    /// By the names of their records. It is never empty.
    pub incidents: Vec<(String, Incident)>,
}

/// A root problem with the problems that it causes.
#[derive(Clone, Debug)]
pub(super) struct Cause<'a> {
    pub root: &'a Problem,
    pub effects: Vec<&'a Problem>,
}

impl<'a> Cause<'a> {
    fn all(problems: &'a [Problem]) -> Vec<Cause<'a>> {
        let mut effects: BTreeMap<&str, Vec<&Problem>> = BTreeMap::new();
        for effect in problems.iter().filter(|it| it.cause != it.id) {
            effects.entry(&effect.cause).or_default().push(effect);
        }
        let roots = problems.iter().filter(|it| it.cause == it.id);
        let causes = roots.map(|root| Cause {
            root,
            effects: effects.get(root.id.as_str()).cloned().unwrap_or_default(),
        });
        causes.collect()
    }

    /// A warning that causes an error is an error.
    fn is_error(&self) -> bool {
        self.root.is_error || self.effects.iter().any(|it| it.is_error)
    }
}

/// The names of the incidents of a problem, with their objects.
fn incidents(problem: &Problem) -> impl Iterator<Item = (String, Option<&Object>)> {
    let topic = &problem.topic;
    let objects = problem.objects.iter();
    let named = objects.map(move |it| (format!("{topic} {} {}", it.kind, it.name), Some(it)));
    named.chain(problem.objects.is_empty().then(|| (topic.clone(), None)))
}

/// The key under which an effect is tracked: its object, or else the name of its incident.
fn victim(key: &str, object: Option<&Object>) -> String {
    object.map_or_else(|| key.to_owned(), |it| format!("{} {}", it.kind, it.name))
}

/// An incident that exists as a root cause.
#[derive(Debug)]
struct Present {
    since: Instant,
    seen: Instant,
    /// Since when it has been an error.
    error: Option<Instant>,
    /// The number of its effects, and when that last changed.
    effects: (usize, Instant),
}

/// An object that has been the effect of a cause, and has not been free of problems for a while since.
#[derive(Debug)]
struct Affected {
    as_effect: Instant,
    seen: Instant,
}

/// The incidents that could share one notification, each with the time at which it is due.
type Candidates = Vec<(Instant, String, Incident)>;

/// The timers of one leader. Each entry mirrors a current problem or a record, or expires.
#[derive(Debug)]
pub(super) struct Tracker {
    started: Instant,
    present: BTreeMap<String, Present>,
    affected: BTreeMap<String, Affected>,
    /// Since when each reported incident has been gone.
    absent: BTreeMap<String, Instant>,
    /// When an incident ended, and its flaps.
    ended: BTreeMap<String, (Instant, u32)>,
}

impl Tracker {
    pub fn new(now: Instant) -> Tracker {
        Tracker {
            started: now,
            present: BTreeMap::new(),
            affected: BTreeMap::new(),
            absent: BTreeMap::new(),
            ended: BTreeMap::new(),
        }
    }

    /// The changes that are due. It returns them again until `reported` reflects them.
    pub fn step<'a>(
        &mut self,
        now: Instant,
        calendar: Timestamp,
        problems: &'a [Problem],
        reported: &BTreeMap<&str, Incident>,
    ) -> Vec<Change<'a>> {
        let causes = Cause::all(problems);
        self.observe_causes(now, &causes);
        self.observe_effects(now, problems);
        self.observe_absences(now, problems, reported);
        if now < self.started + PROBLEM_WARM_UP {
            return Vec::new();
        }
        let (mut changes, mut taken) = (Vec::new(), BTreeSet::new());
        for cause in causes {
            for (audience, mut all) in self.beginnings(calendar, &cause, reported) {
                // Two entries of `shoal status` can describe one incident.
                all.retain(|(_, key, _)| taken.insert(key.clone()));
                changes.extend(due(now, all).map(|incidents| Change {
                    cause: Some(cause.clone()),
                    audience,
                    incidents,
                }));
            }
        }
        let mut room = PROBLEMS_REPORTED.saturating_sub(reported.len());
        changes.retain(|it| {
            let left = room.checked_sub(it.incidents.len());
            room = left.unwrap_or(room);
            left.is_some() || it.audience.is_escalation
        });
        changes.extend(self.endings(now, reported));
        changes
    }

    fn observe_causes(&mut self, now: Instant, causes: &[Cause<'_>]) {
        let mut current: BTreeMap<String, (bool, usize)> = BTreeMap::new();
        for cause in causes {
            let is_error = cause.is_error();
            for (key, _) in incidents(cause.root) {
                let known = current.entry(key).or_default();
                *known = (known.0 || is_error, known.1 + cause.effects.len());
            }
        }
        for (key, (is_error, effects)) in current {
            let present = self.present.entry(key).or_insert(Present {
                since: now,
                seen: now,
                error: None,
                effects: (effects, now),
            });
            present.seen = now;
            present.error = present.error.or(Some(now)).filter(|_| is_error);
            if present.effects.0 != effects {
                present.effects = (effects, now);
            }
        }
        self.present.retain(|_, it| now < it.seen + PROBLEM_SETTLE);
    }

    fn observe_effects(&mut self, now: Instant, problems: &[Problem]) {
        for problem in problems {
            for object in &problem.disturbs {
                let (as_effect, seen) = (now, now);
                self.affected
                    .insert(victim("", Some(object)), Affected { as_effect, seen });
            }
            for (key, object) in incidents(problem) {
                let victim = victim(&key, object);
                if problem.cause != problem.id {
                    let (as_effect, seen) = (now, now);
                    self.affected.insert(victim, Affected { as_effect, seen });
                } else if let Some(affected) = self.affected.get_mut(&victim) {
                    affected.seen = now;
                }
            }
        }
        self.affected.retain(|_, it| now < it.seen + PROBLEM_HOLD);
    }

    /// A reported incident also lasts while it is the effect of another cause, or while its object cannot report.
    fn observe_absences(
        &mut self,
        now: Instant,
        problems: &[Problem],
        reported: &BTreeMap<&str, Incident>,
    ) {
        let current: BTreeSet<String> =
            problems.iter().flat_map(incidents).map(|it| it.0).collect();
        let silent: BTreeSet<&Object> = problems.iter().flat_map(|it| &it.silences).collect();
        let gone = reported.iter().filter(|(key, incident)| {
            !current.contains(**key) && incident.object.iter().all(|it| !silent.contains(it))
        });
        let timed = gone.map(|(key, _)| {
            let since = self.absent.get(*key).copied();
            ((*key).to_owned(), since.unwrap_or(now))
        });
        self.absent = timed.collect();
        self.ended.retain(|_, it| now < it.0 + WATCH_FLAPPING);
    }

    /// The incidents of a cause that are new, or that were reported as a warning and have become an error.
    fn beginnings(
        &self,
        calendar: Timestamp,
        cause: &Cause<'_>,
        reported: &BTreeMap<&str, Incident>,
    ) -> BTreeMap<Audience, Candidates> {
        let mut groups: BTreeMap<Audience, Candidates> = BTreeMap::new();
        for (key, object) in incidents(cause.root) {
            let present = &self.present[&key];
            let (since, mut incident) = match (reported.get(key.as_str()), present.error) {
                (Some(known), Some(since)) if !known.audience.errors => (since, known.clone()),
                (Some(_), _) => continue,
                (None, _) => {
                    let incident = Incident {
                        problem: cause.root.id.clone(),
                        condition: cause.root.condition.clone(),
                        object: object.cloned(),
                        audience: Audience::default(),
                        since: calendar.as_nanos(),
                        flaps: self.ended.get(&key).map_or(0, |it| it.1.saturating_add(1)),
                    };
                    (present.since, incident)
                }
            };
            let audience = Audience {
                errors: present.error.is_some(),
                warnings: present.error.is_none(),
                is_escalation: incident.audience.warnings,
            };
            incident.audience.errors |= audience.errors;
            incident.audience.warnings |= audience.warnings;
            let held = since + PROBLEM_HOLD;
            let mut due = (present.effects.1 + PROBLEM_SETTLE).clamp(held, held + PROBLEM_HOLD);
            if let Some(affected) = self.affected.get(&victim(&key, object)) {
                // Delay a problem of an object that another cause has affected. The delay counts at
                // most from the problem's start, so a lasting cause cannot extend it.
                due = due.max(affected.as_effect.min(since) + PROBLEM_OUTLAST);
            }
            groups
                .entry(audience)
                .or_default()
                .push((due, key, incident));
        }
        groups
    }

    /// Each flap doubles the wait, so that a problem which keeps returning stays one incident.
    fn endings(
        &mut self,
        now: Instant,
        reported: &BTreeMap<&str, Incident>,
    ) -> Vec<Change<'static>> {
        let mut groups: BTreeMap<(&str, Audience), Candidates> = BTreeMap::new();
        for (key, since) in &self.absent {
            let incident = &reported[key.as_str()];
            let hold = (PROBLEM_HOLD * 2u32.saturating_pow(incident.flaps)).min(WATCH_FLAPPING);
            let group = groups.entry((&incident.problem, incident.audience));
            group
                .or_default()
                .push((*since + hold, key.clone(), incident.clone()));
        }
        let changes = groups.into_iter().filter_map(|((_, audience), all)| {
            let incidents = due(now, all)?;
            let ended = incidents.iter();
            self.ended
                .extend(ended.map(|(key, it)| (key.clone(), (now, it.flaps))));
            Some(Change {
                cause: None,
                audience,
                incidents,
            })
        });
        changes.collect()
    }
}

/// Once one incident is due, those that are due soon join it.
fn due(now: Instant, mut all: Candidates) -> Option<Vec<(String, Incident)>> {
    all.iter().find(|it| it.0 <= now)?;
    all.retain(|it| it.0 + PROBLEM_SETTLE <= now + PROBLEM_HOLD);
    let listed = all.into_iter().take(PROBLEM_OBJECTS);
    Some(listed.map(|(_, key, incident)| (key, incident)).collect())
}
