//! Messages for Slack and Mattermost, in which a job's output cannot become a mention, a link or formatting.

use serde_json::{Value, json};

use super::form::Templates;

/// Invisible, and ends a mention or a run of backticks.
const ZERO_WIDTH_SPACE: char = '\u{200b}';

/// A chat service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chat {
    /// Slack.
    Slack,
    /// Mattermost, which reads Markdown and also Slack's `<…>` sequences.
    Mattermost,
}

impl Chat {
    /// The body for an incoming webhook. The markup of the channel's own template is kept.
    pub fn body(self, templates: &Templates, known: &Value) -> Vec<u8> {
        let mut escaped = known.clone();
        for value in escaped
            .as_object_mut()
            .into_iter()
            .flat_map(|all| all.values_mut())
        {
            if value.is_array() {
                *value = value.to_string().into();
            }
            if let Value::String(text) = value {
                *text = self.escape(text);
            }
        }
        let text = templates.text(&escaped);
        let body = match (&templates.text, self) {
            (Some(_), Chat::Slack | Chat::Mattermost) => json!({ "text": text }),
            (None, Chat::Slack) => {
                json!({ "text": format!("{}: {text}", templates.subject(&escaped)), "mrkdwn": false })
            }
            (None, Chat::Mattermost) => {
                json!({ "text": format!("{}: {text}", templates.subject(&escaped)) })
            }
        };
        body.to_string().into_bytes()
    }

    fn escape(self, text: &str) -> String {
        let mut escaped = String::with_capacity(text.len());
        let (mut previous, mut starts_line) = ('\n', true);
        for c in text.chars() {
            let is_markdown = "\\`*_~|#$".contains(c)
                || (previous == ']' && "([:".contains(c))
                || (starts_line && "-+=".contains(c));
            match (c, self) {
                ('&', _) => escaped.push_str("&amp;"),
                ('<', _) => escaped.push_str("&lt;"),
                ('>', _) => escaped.push_str("&gt;"),
                ('@', _) | ('`', Chat::Slack) => escaped.extend([c, ZERO_WIDTH_SPACE]),
                (_, Chat::Mattermost) if is_markdown => escaped.extend(['\\', c]),
                _ => escaped.push(c),
            }
            starts_line = matches!(c, '\n' | '\r') || (starts_line && c.is_whitespace());
            previous = c;
        }
        escaped
    }
}

#[cfg(test)]
mod tests {
    use super::super::template::Template;
    use super::*;

    fn body(chat: Chat, template: Option<&str>, output: &str) -> Value {
        let templates = Templates {
            text: template.map(|text| Template::parse(text).unwrap()),
            ..Templates::default()
        };
        let known = json!({ "subject": "[Chronos] failed", "text": output, "exit_code": 3 });
        serde_json::from_slice(&chat.body(&templates, &known)).unwrap()
    }

    #[test]
    fn slack_shows_output_as_text() {
        let found = body(Chat::Slack, None, "<!here> a&b <http://x|y>");
        let text = "[Chronos] failed: &lt;!here&gt; a&amp;b &lt;http://x|y&gt;";
        assert_eq!(found, json!({ "text": text, "mrkdwn": false }));
    }

    #[test]
    fn a_template_keeps_its_markup_and_output_cannot_end_a_code_block() {
        let found = body(
            Chat::Slack,
            Some("<!here> {exit_code} ```{text}```"),
            "```<@U1>",
        );
        let text = "<!here> 3 ````\u{200b}`\u{200b}`\u{200b}&lt;@\u{200b}U1&gt;```";
        assert_eq!(found, json!({ "text": text }));
    }

    #[test]
    fn mattermost_shows_output_as_text() {
        let output = "@all ![a](http://x) **b** <!channel>\n - c-d\n[e]: f";
        let text = "[Chronos] failed: @\u{200b}all ![a]\\(http://x) \\*\\*b\\*\\* &lt;!channel&gt;\n \\- c-d\n[e]\\: f";
        assert_eq!(
            body(Chat::Mattermost, None, output),
            json!({ "text": text })
        );
    }
}
