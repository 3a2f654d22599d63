//! Builds the JSON document of a job's notification, and renders it with a channel's templates.

use serde_json::{Value, json};
use shoal_api::job::News;
use shoal_api::task::Exit;
use shoal_builtin::jobs::{LetterRow, OutputRow};

use super::template::{JsonTemplate, Template};

/// A channel's templates. A missing one selects the default format.
#[derive(Clone, Debug, Default)]
pub struct Templates {
    /// The subject line.
    pub subject: Option<Template>,
    /// The human-readable message.
    pub text: Option<Template>,
    /// The JSON body for webhooks and commands.
    pub body: Option<JsonTemplate>,
}

impl Templates {
    /// Renders the subject line of a notification.
    pub fn subject(&self, known: &Value) -> String {
        render(self.subject.as_ref(), known, "subject")
    }

    /// Renders the human-readable message.
    pub fn text(&self, known: &Value) -> String {
        render(self.text.as_ref(), known, "text")
    }

    /// Renders the JSON body.
    pub fn body(&self, known: &Value) -> Vec<u8> {
        let own = self.body.as_ref().map(|shape| shape.fill(known));
        own.as_ref().unwrap_or(known).to_string().into_bytes()
    }
}

fn render(own: Option<&Template>, known: &Value, usual: &str) -> String {
    match own {
        Some(template) => template.fill(known),
        None => known[usual].as_str().unwrap_or_default().to_owned(),
    }
}

/// The default subject line. Source: Chronos' mails, for the events that Chronos also reports.
fn subject(letter: &LetterRow) -> String {
    let job = &letter.job;
    let what = match letter.news {
        News::Failure => format!("job '{job}' failed!"),
        News::Completion => format!("job '{job}' succeeded"),
        News::Lateness => format!("job '{job}' is late"),
        News::Recovery => format!("job '{job}' recovered"),
        News::Disabled => format!("job '{job}' disabled"),
        News::Removed => format!("Your job '{job}' was deleted!"),
    };
    format!("[Chronos] {what}")
}

/// The default message.
fn text(letter: &LetterRow, output: &OutputRow) -> String {
    let mut lines = vec![format!("{}: {}", letter.at, letter.message)];
    if let Some((id, run)) = &letter.run {
        lines.push(format!(
            "It was due at {}, attempt {}.",
            run.due,
            run.attempt + 1
        ));
        if let Some(place) = &run.place {
            lines.push(format!("It ran on {}.", place.host));
        }
        let id = run.named(*id);
        if let Ok(task) = id.task_id(&letter.job, run.due, run.attempt) {
            lines.push(format!("Task id: {task}"));
        }
    }
    let wrote = [&output.stderr, &output.stdout].map(|tail| tail.text.trim_end());
    let wrote = wrote.into_iter().find(|text| !text.is_empty());
    if let Some(wrote) = wrote.filter(|_| letter.news == News::Failure) {
        lines.push(format!("Last output:\n{wrote}"));
    }
    lines.join("\n")
}

/// The document of a job's notification, with the keys of [`super::template::PLACEHOLDERS`]. A
/// receiver can detect duplicates by `id`.
pub fn document(id: &str, letter: &LetterRow, output: Option<&OutputRow>) -> Value {
    let run = letter.run.as_ref();
    let task = run.and_then(|(id, run)| {
        let id = run.named(*id);
        id.task_id(&letter.job, run.due, run.attempt).ok()
    });
    let run = run.map(|(_, run)| run);
    let place = run.and_then(|run| run.place.as_ref());
    let output = output.cloned().unwrap_or_default();
    json!({
        "id": id,
        "event": letter.news.as_str(),
        "job": letter.job.as_str(),
        "name": letter.job.as_str(),
        "owner": &*letter.owner,
        "time": letter.at.to_string(),
        "subject": subject(letter),
        "message": &*letter.message,
        "text": text(letter, &output),
        "due": run.map(|run| run.due.to_string()),
        "attempt": run.map(|run| run.attempt),
        "state": run.map(|run| run.fate.as_str()),
        "host": place.map(|place| &*place.host),
        "started": place.and_then(|place| Some(place.started?.to_string())),
        "ended": run.map(|run| run.ended.to_string()),
        "exit_code": run.and_then(|run| match run.exit? {
            Exit::Code(code) => Some(code),
            Exit::Signal(_) => None,
        }),
        "task": task.map(|task| task.to_string()),
        "stdout": &*output.stdout.text,
        "stderr": &*output.stderr.text,
        "service": null,
        "healthy": null,
        "desired": null,
        "deployment": null,
    })
}

/// A sample notification about a job of this owner.
#[cfg(test)]
pub fn sample(owner: &str) -> LetterRow {
    use std::sync::Arc;

    use shoal_api::Timestamp;
    use shoal_api::job::JobName;

    LetterRow {
        job: JobName::new("backup").unwrap(),
        owner: Arc::from(owner),
        news: News::Failure,
        at: Timestamp::from_nanos(0),
        run: None,
        message: Arc::from("no disk"),
        delivered: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_builtin::jobs::Tail;

    use super::super::template::PLACEHOLDERS;
    use super::*;

    #[test]
    fn every_document_key_has_a_placeholder() {
        let output = OutputRow {
            stdout: Tail::default(),
            stderr: Tail {
                size: 9,
                text: Arc::from("no route\n"),
            },
        };
        let known = document("1", &sample(""), Some(&output));
        let mut places = PLACEHOLDERS.to_vec();
        places.sort_unstable();
        let mut keys: Vec<&String> = known.as_object().unwrap().keys().collect();
        keys.sort_unstable();
        assert_eq!(keys, places);
        let usual = Templates::default();
        assert_eq!(usual.subject(&known), "[Chronos] job 'backup' failed!");
        let text = usual.text(&known);
        assert!(text.ends_with("Last output:\nno route"), "{text}");
        let own = Templates {
            text: Some(Template::parse("{job}: {stderr}").unwrap()),
            body: Some(JsonTemplate::parse(&json!({ "content": "{subject}" })).unwrap()),
            ..Templates::default()
        };
        assert_eq!(own.text(&known), "backup: no route\n");
        let body = String::from_utf8(own.body(&known)).unwrap();
        assert_eq!(body, r#"{"content":"[Chronos] job 'backup' failed!"}"#);
    }
}
