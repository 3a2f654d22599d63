//! Generates `docs/reference/spec.md` from the schema, and checks that the file is current.

use std::path::Path;

use schemars::generate::SchemaSettings;
use serde_json::Value;

const INTRODUCTION: &str = "\
# Service and job reference

This page lists every key of the native format. It is generated from the JSON Schema that `shoal schema` prints.
[Files](files.md) describes the syntaxes, variables and error messages, and `shoal init` writes an example.

```toml
[service.web]
command = \"python3 -m http.server $PORT_HTTP\"
instances = 3
ports.http = { publish = 8080 }
health = { http = \"/\", interval = \"2s\" }

[job.backup]
command = [\"sh\", \"-c\", \"echo saved\"]
schedule = \"0 3 * * *\"
```
";

/// Sections for the keys that several tables have in common: the title, the text and the tables.
const SHARED: &[(&str, &str, &[&str])] = &[
    (
        "Task keys",
        "Services, jobs, lanes and sidecars take these keys.",
        &["Service", "Job", "Lane", "Container"],
    ),
    (
        "Service and job keys",
        "Both services and jobs take these keys.",
        &["Service", "Job"],
    ),
    (
        "Check keys",
        "`health`, `ready` and `check` take these keys.",
        &["Health", "Ready", "Check"],
    ),
];

struct Section {
    title: String,
    text: String,
    rows: Vec<String>,
}

struct Page<'a> {
    definitions: &'a Value,
    /// The definitions that the page links to, in the order of their first use.
    linked: Vec<&'a str>,
    /// The meanings of the values that the current key can take.
    meanings: String,
}

fn description(schema: &Value) -> String {
    let text = schema["description"].as_str().unwrap_or_default();
    text.replace('\n', " ")
}

fn list(value: &Value) -> &[Value] {
    let one = std::slice::from_ref(value);
    value.as_array().map_or(one, Vec::as_slice)
}

impl<'a> Page<'a> {
    /// The forms that a value can take.
    fn forms(&mut self, schema: &'a Value) -> Vec<String> {
        if let Some(reference) = schema["$ref"].as_str() {
            let name = reference.rsplit('/').next().unwrap();
            let definitions = self.definitions;
            if let Some(values) = definitions[name]["oneOf"].as_array() {
                for value in values {
                    self.meanings += &format!(" <br>`{}`: {}", value["const"], description(value));
                }
                return vec!["string".to_owned()];
            }
            if !self.linked.contains(&name) {
                self.linked.push(name);
            }
            return vec![format!("[{name}](#{})", name.to_lowercase())];
        }
        if let Some(value) = schema.get("const") {
            return vec![format!("`{value}`")];
        }
        if let Some(forms) = schema["anyOf"].as_array() {
            return forms.iter().flat_map(|form| self.forms(form)).collect();
        }
        let types = list(&schema["type"]).iter().map(Value::as_str);
        let types = types.filter(|name| *name != Some("null"));
        let mut inner = |key: &str| self.forms(&schema[key]).join(" or ");
        let forms = types.map(|name| match name {
            Some("array") => format!("list of {}", inner("items")),
            Some("object") => format!("table of {}", inner("additionalProperties")),
            name => name.unwrap_or("any value").to_owned(),
        });
        forms.collect()
    }

    fn section(&mut self, name: &str, schema: &'a Value) -> Section {
        let mut rows = Vec::new();
        for (key, value) in schema["properties"].as_object().into_iter().flatten() {
            let is_required = list(&schema["required"]).iter().any(|it| it == key);
            let required = if is_required { "Required. " } else { "" };
            let forms = self.forms(value).join(" or ");
            let meanings = std::mem::take(&mut self.meanings);
            let about = format!("{required}{}{meanings}", description(value)).replace('|', "\\|");
            rows.push(format!("| `{key}` | {forms} | {about} |\n"));
        }
        Section {
            title: name.to_owned(),
            text: description(schema),
            rows,
        }
    }
}

/// Moves the rows that all of `tables` have to a new section, and links them to it.
fn share(sections: &mut [Section], title: &str, text: &str, tables: &[&str]) -> Section {
    let members: Vec<&mut Section> = sections
        .iter_mut()
        .filter(|it| tables.contains(&it.title.as_str()))
        .collect();
    assert_eq!(members.len(), tables.len(), "{title}: a table is missing");
    let mut rows = members[0].rows.clone();
    rows.retain(|row| members.iter().all(|it| it.rows.contains(row)));
    let name = title.to_lowercase();
    let link = format!(" It takes the [{name}](#{}).", name.replace(' ', "-"));
    for member in members {
        member.rows.retain(|row| !rows.contains(row));
        member.text += &link;
    }
    Section {
        title: title.to_owned(),
        text: text.to_owned(),
        rows,
    }
}

fn page() -> String {
    let schema = super::generate(SchemaSettings::draft2020_12());
    let mut page = Page {
        definitions: &schema["$defs"],
        linked: vec!["Service", "Job"],
        meanings: String::new(),
    };
    let mut sections = vec![page.section("Top level", &schema)];
    while let Some(name) = page.linked.get(sections.len() - 1).copied() {
        sections.push(page.section(name, &page.definitions[name]));
    }
    // The file, services, jobs and the shared keys come first, and the rest by name.
    sections[3..].sort_by_key(|it| it.title.clone());
    for (index, &(title, text, tables)) in SHARED.iter().enumerate() {
        let shared = share(&mut sections, title, text, tables);
        sections.insert(3 + index, shared);
    }
    let mut markdown = INTRODUCTION.to_owned();
    for Section { title, text, rows } in sections {
        markdown += &format!("\n## {title}\n\n{text}\n");
        if !rows.is_empty() {
            markdown += "\n| Key | Type | Description |\n| --- | --- | --- |\n";
            markdown.extend(rows);
        }
    }
    markdown
}

#[test]
fn the_spec_reference_is_current() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/spec.md");
    if std::env::var_os("SHOAL_WRITE_REFERENCE").is_some() {
        std::fs::write(&file, page()).unwrap();
    }
    assert!(
        std::fs::read_to_string(&file).is_ok_and(|written| written == page()),
        "docs/reference/spec.md is out of date: run `SHOAL_WRITE_REFERENCE=1 cargo test --lib reference`"
    );
}
