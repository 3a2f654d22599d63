//! Files in the native format, their templates, and the routes of their published ports.

use prost::Message;
use shoal_builtin::extension::template;
use shoal_document::{Content, Format};
use shoal_feed::{Publisher, Table, Update};
use shoal_proxy::exposure::Selection;
use shoal_proxy::protocol::{Address, Failure, Greeting, Route, Routes, Selector};
use shoal_spec::read::{Variables, is_native, read};

use super::{PLAIN, samples};
use crate::target::{Memory, Target, Verdict};

const TEMPLATE_TEXT: &str =
    "listen {{ host }}:{{port.http}}\n{{{ index }}} {{ env.A }} {{ secret \"a/b\" }} {{ \"{{\" }}";

const TOML: &str = r#"variables = { count = 2, tag = "1" }
[service."shop/web"]
command = "serve ${var.given}"
image = "web:${var.tag}"
instances = "${var.count}"
env = { A = 1.10, KEY = { secret = "shop/key" } }
constraints = ["rack == 'r 1'", "os !~ a.*", "max 2 per @zone"]
ports.http = { publish = 8080, publish_on = ["edge == true"] }
health = { http = "/", interval = "1m30s" }
templates."a.conf" = { source = "a.tpl" }
update = { canaries = [1, "25%"] }
"#;

const YAML: &str = r#"x-base: &base { command: [sleep, 1], memory: 1GiB }
service:
  web:
    <<: *base
    sidecars:
      log: *base
---
job:
  backup:
    command: backup ${var.given}
    schedule: "0 3 * * *"
"#;

const JSON: &str = r#"{"variables": {"n": 1}, "service": {"${var.given}": {"command": "x", "cpus": "${var.n}", "init": ["a"]}}}"#;

pub(super) const FILE: Target = Target {
    name: "native-file",
    covers: "a TOML, YAML or JSON file with variables, until it is services and jobs",
    run: |input| std::str::from_utf8(input).map_or(Verdict::Refused, file),
    seeds: || {
        [shoal_spec::EXAMPLE, TOML, YAML, JSON]
            .map(Vec::from)
            .into()
    },
    memory: Memory {
        // Aliases and variables expand up to their limits, and the typed reader copies the result.
        fixed: 4 * (shoal_document::limits::ALIAS_BYTES + shoal_spec::limits::EXPANSION_BYTES),
        per_byte: 1024,
    },
};

pub(super) const TEMPLATE: Target = Target {
    name: "template",
    covers: "the text of a template and its placeholders",
    run: |input| std::str::from_utf8(input).map_or(Verdict::Refused, tokens),
    seeds: || vec![TEMPLATE_TEXT.into()],
    memory: Memory {
        // One byte can be a token, and the list of tokens grows by doubling.
        per_byte: 256,
        ..PLAIN
    },
};

pub(super) const ROUTES: Target = Target {
    name: "proxy-routes",
    covers: "the routes that an agent receives and saves, their updates, and its greeting to a master",
    run: |input| {
        routes(input)
            .or(update(input))
            .or(Verdict::of(Greeting::decode(input).ok()))
    },
    seeds: route_messages,
    memory: Memory {
        // A selector can compile a regular expression.
        fixed: 64 * 1024 * 1024,
        per_byte: 512,
    },
};

/// Applies the input as an update, and checks that a patch reproduces it as a table.
fn update(input: &[u8]) -> Verdict {
    let mut held = Table::new(input[input.len() / 2..].to_vec().into());
    let mut publisher = Publisher::default();
    publisher.publish(held.clone());
    publisher.publish(Table::new(input.to_vec().into()));
    assert_eq!(held.apply(&publisher.update(held.version())), Ok(()));
    Verdict::of(
        Update::decode(input)
            .ok()
            .and_then(|it| held.apply(&it).ok()),
    )
}

fn file(text: &str) -> Verdict {
    let all = [Format::Toml, Format::Yaml, Format::Json].map(|format| {
        let Ok(mut documents) = format.parse(text) else {
            return Verdict::Refused;
        };
        documents.retain(is_native);
        let (mut variables, mut errors) = (Variables::default(), Vec::new());
        variables.set("given", Content::String("value".to_owned()));
        let source = |_: &str| Ok("{{ index }} ${var.given}".to_owned());
        let objects = read(documents, &mut variables, &source, &mut errors);
        Verdict::when(errors.is_empty() && !objects.is_empty())
    });
    all.into_iter().fold(Verdict::Refused, Verdict::or)
}

fn tokens(text: &str) -> Verdict {
    let Ok(tokens) = template::parse(text) else {
        return Verdict::Refused;
    };
    let sources: String = tokens.iter().map(|token| token.source).collect();
    assert_eq!(sources, text, "the tokens cover the whole template");
    Verdict::Accepted
}

fn routes(input: &[u8]) -> Verdict {
    let Ok(routes) = Routes::decode(input) else {
        return Verdict::Refused;
    };
    let saved = Routes::decode(&routes.encode_to_vec()[..]);
    assert_eq!(saved.as_ref(), Ok(&routes), "saved routes load unchanged");
    let agent = samples::info();
    for route in &routes.routes {
        let selection = Selection::of(route.publish_on.iter().map(|it| &it.words));
        let is_selected = selection.filter()(&agent);
        assert!(
            is_selected || !route.publish_on.is_empty(),
            "a route without selectors is on every agent"
        );
    }
    Verdict::Accepted
}

fn route_messages() -> Vec<Vec<u8>> {
    let route = Route {
        service: "/shop/web".to_owned(),
        port: 8080,
        listener: None,
        publish_on: vec![Selector {
            words: ["hostname", "LIKE", "edge-[0-9]+"]
                .map(str::to_owned)
                .into(),
        }],
        backends: vec![Address {
            host: "127.0.0.1".to_owned(),
            port: 31_000,
        }],
    };
    let greeting = Greeting {
        faults: vec![Default::default()],
        follows: true,
        broken_paths: vec![Default::default()],
        failed_neighbours: vec![Default::default()],
        network: Some(Default::default()),
        forwarding: Some(Default::default()),
        nfs: Some(Default::default()),
        secret_files: vec![Default::default()],
        databases: [Default::default()].into(),
        floating: Some(Default::default()),
        failures: vec![Failure {
            service: route.service.clone(),
            port: route.port,
            error: "address in use".to_owned(),
            ..Failure::default()
        }],
    };
    let routes = vec![route, Route::default()];
    vec![
        Routes {
            routes,
            ..Routes::default()
        }
        .encode_to_vec(),
        greeting.encode_to_vec(),
        Update::full(&Table::of(&greeting)).encode_to_vec(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_accepted() {
        for target in [FILE, TEMPLATE, ROUTES] {
            for seed in (target.seeds)() {
                let text = String::from_utf8_lossy(&seed);
                assert_eq!((target.run)(&seed), Verdict::Accepted, "{text}");
            }
        }
    }
}
