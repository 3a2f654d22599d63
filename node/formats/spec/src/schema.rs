//! The JSON Schema of a file in the native format.

#[cfg(test)]
mod reference;

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use serde_json::{Value, json};

use crate::model::Document;

/// The schema for editors, in draft 7, which they support best.
pub fn schema() -> Value {
    let settings = SchemaSettings::draft07().with_transform(RecursiveTransform(allow_variables));
    let mut schema = generate(settings);
    schema["title"] = json!("Shoal services and jobs");
    schema["patternProperties"] = json!({ r"^(x-|\$schema$)": {} });
    schema
}

fn generate(settings: SchemaSettings) -> Value {
    let schema = settings.into_generator().into_root_schema_for::<Document>();
    schema.to_value()
}

/// Lets a string that is only a variable stand for the value of any key of a table.
fn allow_variables(table: &mut Schema) {
    let keys = table.get_mut("properties").and_then(Value::as_object_mut);
    for (_, value) in keys.into_iter().flatten() {
        let description = value
            .as_object_mut()
            .and_then(|it| it.remove("description"));
        let variable = json!({ "type": "string", "pattern": r"^\$\{var\.[\w-]+\}$" });
        *value = json!({ "anyOf": [value.take(), variable] });
        if let Some(description) = description {
            value["description"] = description;
        }
    }
}
