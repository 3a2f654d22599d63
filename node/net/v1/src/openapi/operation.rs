//! Describes one operation, and collects the schemas of its types.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::consequences::{ACCEPT, ALLOW_SECOND_WRITER, DryRun, REVIEWED};
use crate::responses::ErrorBody;

const JSON: &str = "application/json";

type MakeSchema = fn(&mut SchemaGenerator) -> Schema;

/// One method of one route.
#[derive(Clone, Debug)]
pub struct Operation {
    method: &'static str,
    route: String,
    summary: String,
    /// The name, the description and the type of each query parameter, and whether it is required.
    query: Vec<(&'static str, &'static str, MakeSchema, bool)>,
    body: Option<MakeSchema>,
    /// The content type of a body that is not JSON.
    raw_body: Option<&'static str>,
    /// The status, the content type and the schema of each successful response.
    responses: Vec<(u16, &'static str, Option<MakeSchema>)>,
}

/// A field can be optional in a request and always present in a response, so each direction has a generator.
pub(super) struct Schemas {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

/// Client generators misread `anyOf` beside `properties`. Inside `allOf` it means the same.
fn nest_alternatives(schema: &mut Schema) {
    if schema.get("properties").is_some()
        && schema.get("allOf").is_none()
        && let Some(alternatives) = schema.remove("anyOf")
    {
        schema.insert("allOf".to_owned(), json!([{ "anyOf": alternatives }]));
    }
}

impl Schemas {
    pub(super) fn new() -> Schemas {
        let mut settings =
            SchemaSettings::draft2020_12().with_transform(RecursiveTransform(nest_alternatives));
        settings.definitions_path = "/components/schemas".into();
        Schemas {
            requests: settings.clone().for_deserialize().into_generator(),
            responses: settings.for_serialize().into_generator(),
        }
    }

    /// All named schemas. A type that is used in both directions has the form of a response.
    pub(super) fn finish(mut self) -> Map<String, Value> {
        let mut all = self.requests.take_definitions(true);
        all.extend(self.responses.take_definitions(true));
        all
    }
}

impl Operation {
    /// `route` is the path below `/shoal/v1/`.
    pub(super) fn new(
        method: &'static str,
        route: &'static str,
        summary: &'static str,
    ) -> Operation {
        Operation {
            method,
            route: route.to_owned(),
            summary: summary.to_owned(),
            query: Vec::new(),
            body: None,
            raw_body: None,
            responses: Vec::new(),
        }
    }

    pub(super) fn get(route: &'static str, summary: &'static str) -> Operation {
        Operation::new("GET", route, summary)
    }

    pub(super) fn post(route: &'static str, summary: &'static str) -> Operation {
        Operation::new("POST", route, summary)
    }

    /// Adds an optional query parameter.
    pub(super) fn query<T: JsonSchema>(
        mut self,
        name: &'static str,
        description: &'static str,
    ) -> Operation {
        self.query.push((
            name,
            description,
            SchemaGenerator::subschema_for::<T>,
            false,
        ));
        self
    }

    /// Adds a required query parameter.
    pub(super) fn requires<T: JsonSchema>(
        mut self,
        name: &'static str,
        description: &'static str,
    ) -> Operation {
        self.query
            .push((name, description, SchemaGenerator::subschema_for::<T>, true));
        self
    }

    /// Adds the parameters of a list that is searched and paged on the server.
    pub(super) fn paged(self) -> Operation {
        self.query::<String>(
            "q",
            "Only rows whose name contains each of these words, in any case.",
        )
        .query::<u32>("offset", "The number of matching rows to skip.")
        .query::<u32>("limit", "The maximum number of rows. All by default.")
    }

    /// Adds the parameter of a route that can read a master's own copy of the ledger.
    pub(super) fn stale(self) -> Operation {
        self.query::<String>("stale", "`ok` reads this master's state without a leader.")
    }

    /// Sets the JSON body of the request.
    pub(super) fn takes<T: JsonSchema>(mut self) -> Operation {
        self.body = Some(SchemaGenerator::subschema_for::<T>);
        self
    }

    /// Sets a request body of raw bytes.
    pub(super) fn takes_raw(mut self, content_type: &'static str) -> Operation {
        self.raw_body = Some(content_type);
        self
    }

    /// Adds a JSON response with status 200.
    pub(super) fn returns<T: JsonSchema>(self) -> Operation {
        self.responds::<T>(200, JSON)
    }

    /// Adds a response. For a stream, `T` is the type of one item.
    pub(super) fn responds<T: JsonSchema>(
        mut self,
        status: u16,
        content_type: &'static str,
    ) -> Operation {
        self.responses.push((
            status,
            content_type,
            Some(SchemaGenerator::subschema_for::<T>),
        ));
        self
    }

    /// Adds a response of raw bytes. With an empty content type, it has no body.
    pub(super) fn responds_raw(mut self, status: u16, content_type: &'static str) -> Operation {
        self.responses.push((status, content_type, None));
        self
    }

    /// Whether its response has `findings`, and it has a dry run.
    pub(super) fn is_reviewed(&self) -> bool {
        self.method == "POST" && REVIEWED.contains(&self.route.as_str())
    }

    /// Adds the parameter of a route that can add a writer to a volume.
    pub(super) fn adds_writers(self) -> Operation {
        self.query::<bool>(
            ALLOW_SECOND_WRITER,
            "Let a volume with a database get a second writer.",
        )
    }

    /// Adds the parameter for consents, if a consequence can refuse it.
    pub(super) fn with_consents(self) -> Operation {
        let others = ["plan", "secrets/{secret}/set", "volumes/move"];
        match self.is_reviewed() || others.contains(&self.route.as_str()) {
            true => self.query::<Vec<String>>(
                ACCEPT,
                "Consent to a harm that would refuse the change, as `CODE:OBJECT`.",
            ),
            false => self,
        }
    }

    /// The operation that reports the same consequences, and changes nothing.
    pub(super) fn dry_run(&self) -> Operation {
        let dry = Operation {
            route: format!("dry-run/{}", self.route),
            summary: format!("{} (dry run)", self.summary),
            responses: Vec::new(),
            ..self.clone()
        };
        dry.returns::<DryRun>()
    }

    /// Its HTTP method, in upper case.
    pub fn method(&self) -> &'static str {
        self.method
    }

    /// Its full path.
    pub fn path(&self) -> String {
        format!("/shoal/v1/{}", self.route)
    }

    /// Its Operation Object.
    pub(super) fn describe(&self, tag: &str, schemas: &mut Schemas) -> Value {
        let error = schemas.responses.subschema_for::<ErrorBody>();
        let mut responses = json!({
            "default": { "description": "An error", "content": { JSON: { "schema": error } } },
        });
        for (status, content_type, schema) in &self.responses {
            let response = &mut responses[status.to_string()];
            response["description"] = if *status < 400 { "Success" } else { "An error" }.into();
            if !content_type.is_empty() {
                let schema = schema.map(|make| make(&mut schemas.responses));
                let media = schema.map_or_else(|| json!({}), |schema| json!({ "schema": schema }));
                response["content"][content_type] = media;
            }
        }
        let mut described = json!({
            "operationId": self.id(),
            "summary": self.summary,
            "tags": [tag],
            "parameters": self.parameters(&mut schemas.requests),
            "responses": responses,
        });
        if let Some(content_type) = self.raw_body {
            let schema = json!({ "type": "string", "format": "binary" });
            described["requestBody"]["content"][content_type]["schema"] = schema;
        }
        if let Some(make) = self.body {
            let schema = make(&mut schemas.requests);
            described["requestBody"] = json!({ "content": { JSON: { "schema": schema } } });
        }
        described
    }

    /// Such as `post_agents_agent_drain`.
    fn id(&self) -> String {
        let route = self
            .route
            .replace(['{', '}'], "")
            .replace(['/', '-', '.'], "_");
        format!("{}_{route}", self.method.to_ascii_lowercase())
    }

    fn parameters(&self, generator: &mut SchemaGenerator) -> Vec<Value> {
        let segments = self.route.split('/');
        let names = segments.filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
        let path = names.map(|name| {
            let schema = json!({ "type": "string", "minLength": 1 });
            json!({ "name": name, "in": "path", "required": true, "schema": schema })
        });
        let query = self
            .query
            .iter()
            .map(|(name, description, make, required)| {
                json!({
                    "name": name,
                    "in": "query",
                    "description": description,
                    "required": required,
                    "schema": make(generator),
                })
            });
        path.chain(query).collect()
    }
}
