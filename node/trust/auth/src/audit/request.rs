//! Collects what handlers learn about the HTTP request of the current task, and records it when the request ends.
//!
//! A refusal is always recorded. Any other request is recorded if [`keep`] or [`name_call`] was called. Outside of
//! [`track`] these functions do nothing.

use std::cell::RefCell;
use std::net::IpAddr;

use http::{Method, StatusCode, Uri};

use crate::audit::entry::{Event, Outcome};
use crate::audit::limits;

tokio::task_local! {
    static CURRENT: RefCell<Tracked>;
}

/// Finds the object that a path names.
pub type Namer = fn(&str) -> Option<String>;

/// Records on drop, because the server drops a handler when its client disconnects, and the change may still commit.
#[derive(Debug)]
struct Tracked {
    method: Method,
    uri: Uri,
    source: IpAddr,
    namer: Namer,
    principal: Option<String>,
    call: Option<String>,
    objects: Vec<String>,
    is_kept: bool,
    denial: Option<String>,
    status: Option<StatusCode>,
}

/// Runs the handler of a request.
pub fn track<F: Future>(
    (method, uri): (Method, Uri),
    source: IpAddr,
    namer: Namer,
    handler: F,
) -> impl Future<Output = F::Output> {
    let tracked = Tracked {
        method,
        uri,
        source,
        namer,
        principal: None,
        call: None,
        objects: Vec::new(),
        is_kept: false,
        denial: None,
        status: None,
    };
    CURRENT.scope(RefCell::new(tracked), handler)
}

fn change(edit: impl FnOnce(&mut Tracked)) {
    let _untracked = CURRENT.try_with(|tracked| edit(&mut tracked.borrow_mut()));
}

/// Sets the authenticated caller.
pub fn identify(principal: &str) {
    change(|tracked| tracked.principal = Some(principal.to_owned()));
}

/// Records the request whatever its result: it is a change or a sensitive read.
pub fn keep() {
    change(|tracked| tracked.is_kept = true);
}

/// Like [`keep`], with the name of a call as the action in place of the method and the path.
pub fn name_call(api: &str, call: &str) {
    change(|tracked| (tracked.call, tracked.is_kept) = (Some(format!("{api} {call}")), true));
}

/// Adds an object that the body names. Pass only ids and names.
pub fn name_object(object: &str) {
    change(|tracked| {
        let objects = &mut tracked.objects;
        let has_room = objects.iter().map(String::len).sum::<usize>() <= limits::OBJECT_BYTES;
        if has_room && !object.is_empty() && !objects.iter().any(|known| known == object) {
            let end = object.floor_char_boundary(2 * limits::OBJECT_BYTES);
            objects.push(object[..end].to_owned());
        }
    });
}

/// Records the request as refused, whatever its status.
pub fn deny(reason: &str) {
    change(|tracked| _ = tracked.denial.get_or_insert_with(|| reason.to_owned()));
}

/// Sets the status of the response.
pub fn finish(status: StatusCode) {
    change(|tracked| tracked.status = Some(status));
}

impl Tracked {
    fn event(&mut self) -> Option<Event> {
        let status = self.status.map(|status| status.as_u16());
        let outcome = match status {
            _ if self.denial.is_some() => Outcome::Refused,
            Some(401 | 403 | 429) => Outcome::Refused,
            _ if !self.is_kept => return None,
            Some(..400) => Outcome::Ok,
            Some(400..500) => Outcome::Failed,
            Some(_) | None => Outcome::Unknown,
        };
        // The query is left out: it can hold arguments of jobs and, by mistake, credentials.
        let path = self.uri.path();
        let action = self.call.take();
        let action = action.unwrap_or_else(|| format!("{} {path}", self.method));
        if let Some(named) = (self.namer)(path).filter(|named| !named.is_empty()) {
            self.objects.retain(|object| *object != named);
            self.objects.insert(0, named);
        }
        let mut event = Event::new(&action, outcome)
            .source(self.source)
            .object(&self.objects.join(","))
            .detail(self.denial.as_deref().unwrap_or_default());
        event.0.status = status;
        Some(match &self.principal {
            Some(principal) => event.principal(principal),
            None => event,
        })
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        if let Some(event) = self.event() {
            event.record();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::audit::query::Query;

    #[tokio::test]
    async fn changes_and_refusals_are_recorded_even_if_the_client_disconnects() {
        let home = tempfile::tempdir().unwrap();
        crate::audit::start(&home.path().join("audit"), "m1", 0);
        type Handler = fn();
        let requests: [(&str, Handler, Option<u16>); 6] = [
            ("/read", || {}, Some(200)),
            ("/guess?password=hush", || {}, Some(401)),
            ("/api/v1", || name_call("operator", "TEARDOWN"), Some(200)),
            ("/invalid", keep, Some(422)),
            ("/subscribe", || deny("wrong role"), Some(200)),
            ("/abandoned", keep, None),
        ];
        for (path, handler, status) in requests {
            let line = (Method::POST, Uri::from_static(path));
            let served = track(line, [10, 0, 0, 9].into(), |_| None, async {
                identify("ann");
                name_object("/web");
                handler();
                match status {
                    Some(status) => finish(StatusCode::from_u16(status).unwrap()),
                    None => std::future::pending().await,
                }
            });
            let _abandoned = tokio::time::timeout(Duration::ZERO, served).await;
        }
        let report = crate::audit::read(&Query::default()).unwrap();
        let mut found: Vec<_> = report
            .entries
            .iter()
            .map(|entry| (&*entry.action, entry.result))
            .collect();
        found.sort_unstable();
        let expected = [
            ("POST /abandoned", Outcome::Unknown),
            ("POST /guess", Outcome::Refused),
            ("POST /invalid", Outcome::Failed),
            ("POST /subscribe", Outcome::Refused),
            ("operator TEARDOWN", Outcome::Ok),
        ];
        assert_eq!(found, expected);
        let entry = &report.entries[0];
        assert_eq!((&*entry.node, &*entry.object), ("m1", "/web"));
        assert_eq!(entry.principal.as_deref(), Some("ann"));
    }
}
