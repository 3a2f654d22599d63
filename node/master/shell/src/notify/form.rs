//! What people read: one text for all, and all that is known for programs; and the words that a channel has for it.

use serde_json::{Value, json};
use shoal_api::job::News;
use shoal_api::task::Exit;
use shoal_builtin::jobs::{LetterRow, OutputRow};

use super::template::{JsonTemplate, Template};

/// How a channel puts it; as others do where it says nothing.
#[derive(Clone, Debug, Default)]
pub struct Templates {
    /// The first line.
    pub subject: Option<Template>,
    /// What people read.
    pub text: Option<Template>,
    /// What programs get.
    pub body: Option<JsonTemplate>,
}

impl Templates {
    /// The first line of what is known.
    pub fn subject(&self, known: &Value) -> String {
        render(self.subject.as_ref(), known, "subject")
    }

    /// What people read of it.
    pub fn text(&self, known: &Value) -> String {
        render(self.text.as_ref(), known, "text")
    }

    /// What programs get of it.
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

/// The first line. Source: Chronos, facts 7, for what it tells, too.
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

/// The rest of it.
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

/// All that is known, by the names of [`super::template::PLACEHOLDERS`]. Who hears of one letter twice knows it by its id.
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

/// A letter about a job of this owner.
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
