//! The notification about the beginning or the end of incidents.

use shoal_api::Timestamp;

use super::tracker::{Cause, Change};
use crate::limits::{PROBLEM_EFFECT_CHARS, PROBLEM_EFFECTS, WATCH_MESSAGE_CHARS};
use crate::notifications::{Consequence, Object, ProblemNotice, ServiceNotification};

/// The objects that a subject names. It counts the others.
const NAMED: usize = 3;

pub(super) fn of(change: &Change<'_>, calendar: Timestamp) -> ServiceNotification {
    let incidents = || change.incidents.iter().map(|(_, it)| it);
    let first = &change.incidents[0].1;
    let mut notice = ProblemNotice {
        audience: change.audience,
        condition: first.condition.clone(),
        objects: incidents().filter_map(|it| it.object.clone()).collect(),
        ..ProblemNotice::default()
    };
    let title = |most| title(&first.condition, &notice.objects, most);
    let (event, subject, message) = match &change.cause {
        Some(cause) => {
            let subject = format!("{}: {}", change.audience.severity(), title(NAMED));
            ("problem", subject, describe(cause, &mut notice))
        }
        None => {
            let since = incidents().map(|it| it.since).fold(first.since, i64::min);
            let (title, since, subject) = (
                title(usize::MAX),
                Timestamp::from_nanos(since),
                title(NAMED),
            );
            let message = format!("{title} has ended; it was reported at {since}");
            ("resolved", format!("resolved: {subject}"), message)
        }
    };
    ServiceNotification {
        service: first.problem.clone(),
        event: event.to_owned(),
        time: calendar.as_nanos(),
        subject,
        message,
        problem: Some(notice),
        ..ServiceNotification::default()
    }
}

/// Such as `agent_disconnected (agent a1, agent a2)`.
fn title(condition: &str, objects: &[Object], most: usize) -> String {
    let named = objects.iter().take(most);
    let names: Vec<String> = named.map(|it| format!("{} {}", it.kind, it.name)).collect();
    match (objects.len(), objects.len() - names.len()) {
        (0, _) => condition.to_owned(),
        (_, 0) => format!("{condition} ({})", names.join(", ")),
        (_, more) => format!("{condition} ({} and {more} more)", names.join(", ")),
    }
}

/// The message of a cause, with a line for each effect. It also adds them to the notice.
fn describe(cause: &Cause<'_>, notice: &mut ProblemNotice) -> String {
    let cut = |text: &str, most| text.chars().take(most).collect::<String>();
    let effects = cause.effects.iter().map(|it| Consequence {
        id: it.id.clone(),
        message: cut(&it.message, PROBLEM_EFFECT_CHARS),
    });
    notice.effects = effects.take(PROBLEM_EFFECTS).collect();
    notice.next = cut(&cause.root.next, WATCH_MESSAGE_CHARS);
    let mut lines = vec![cut(&cause.root.message, WATCH_MESSAGE_CHARS)];
    lines.extend(notice.effects.iter().map(|it| format!("- {}", it.message)));
    let more = cause.effects.len() - notice.effects.len();
    lines.extend((more > 0).then(|| format!("- and {more} more")));
    lines.join("\n")
}
