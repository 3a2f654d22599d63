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

struct Page<'a> {
    definitions: &'a Value,
    /// The definitions that the page links to, in the order of their first use.
    linked: Vec<&'a str>,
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

    fn section(&mut self, name: &str, schema: &'a Value) -> String {
        let mut text = format!("\n## {name}\n\n{}\n", description(schema));
        if let Some(keys) = schema["properties"].as_object() {
            text += "\n| Key | Type | Description |\n| --- | --- | --- |\n";
            for (key, value) in keys {
                let is_required = list(&schema["required"]).iter().any(|it| it == key);
                let required = if is_required { "Required. " } else { "" };
                let (forms, about) = (self.forms(value).join(" or "), description(value));
                let about = about.replace('|', "\\|");
                text += &format!("| `{key}` | {forms} | {required}{about} |\n");
            }
        } else if let Some(values) = schema["oneOf"].as_array() {
            text += "\n| Value | Meaning |\n| --- | --- |\n";
            for value in values {
                text += &format!("| `{}` | {} |\n", value["const"], description(value));
            }
        }
        text
    }
}

fn page() -> String {
    let schema = super::generate(SchemaSettings::draft2020_12());
    let mut page = Page {
        definitions: &schema["$defs"],
        linked: vec!["Service", "Job"],
    };
    let mut sections = vec![page.section("File", &schema)];
    while let Some(name) = page.linked.get(sections.len() - 1).copied() {
        sections.push(page.section(name, &page.definitions[name]));
    }
    // The file, services and jobs come first, and the rest by name.
    sections[3..].sort();
    INTRODUCTION.to_owned() + &sections.concat()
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
