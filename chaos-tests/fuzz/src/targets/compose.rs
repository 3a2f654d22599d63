//! Compose projects, until they are native services.

use std::collections::BTreeMap;
use std::path::PathBuf;

use shoal_compose::{Context, Report, Request, load, translate};
use shoal_spec::read::{Variables, read};

use crate::target::{Memory, Target, Verdict};

/// The files of a project. A NUL separates their contents in the input.
const PATHS: [&str; 4] = [
    "/p/compose.yaml",
    "/p/.env",
    "/p/compose.override.yaml",
    "/p/d/b.yml",
];

const FILES: [&str; 4] = [
    r#"include: [d/b.yml]
x-base: &base { image: "web:${TAG:-1}", restart: "on-failure:2" }
services:
  web:
    <<: *base
    command: serve "a b" $$HOME
    env_file: .env
    ports: ["127.0.0.1:80-81:90-91/udp", { target: 443, published: 8443 }]
    volumes: ["./d:/etc/d:ro", "./data:/data", "v:/v"]
    tmpfs: /run:size=1m,mode=755
    secrets: [{ source: s, mode: 0440 }]
    healthcheck: { test: [CMD, check], interval: 1m }
    depends_on: { b: { condition: service_completed_successfully } }
    deploy: { replicas: 2, placement: { constraints: [node.labels.a == b] } }
    labels:
      - traefik.http.routers.a.rule=Host(`a.test`) && (PathPrefix(`/a`) || Path(`/`))
      - traefik.http.routers.a.middlewares=b
      - traefik.http.middlewares.b.stripprefix.prefixes=/a
    x-shoal: { ports: { http: { container: 80, hostnames: [example.org] } } }
  side:
    extends: { file: d/b.yml, service: b }
    network_mode: service:web
volumes: { v: }
secrets: { s: { environment: TAG } }
"#,
    "export TAG=2 # comment\nA=\"${TAG:?}\\n\"\n",
    "services: { web: { command: !reset null, dns: !override [a] } }",
    "services: { b: { image: b, mem_limit: 1g, ulimits: { nofile: -1 } } }",
];

pub(super) const PROJECT: Target = Target {
    name: "compose",
    covers: "a Compose file with its .env, an override and an include, until it is services",
    run: project,
    seeds: || vec![FILES.join("\0").into(), FILES[3].into()],
    memory: Memory {
        // The translation and the native reader copy the expanded project.
        fixed: 4 * (shoal_document::limits::ALIAS_BYTES + shoal_compose::limits::EXPANSION_BYTES),
        per_byte: 1024,
    },
};

fn project(input: &[u8]) -> Verdict {
    let contents = input.split(|byte| *byte == 0).map(Vec::from);
    let files = BTreeMap::from_iter(PATHS.map(PathBuf::from).into_iter().zip(contents));
    let request = Request {
        files: vec![PATHS[0].into()],
        ..Request::default()
    };
    let mut report = Report::default();
    // Both ways of reading Traefik's labels are covered.
    let context = Context {
        traefik: files
            .values()
            .next()
            .filter(|it| it.len() % 2 == 0)
            .map(|_| Default::default()),
        ..Context::default()
    };
    let translation = load(&request, &files, &mut report)
        .and_then(|it| translate(&it, &files, &context, &mut report));
    assert_eq!(translation.is_some(), report.errors.is_empty());
    let documents = Vec::from_iter(translation.map(|it| it.document));
    read(
        documents,
        &mut Variables::default(),
        &|_| Ok(String::new()),
        &mut report.errors,
    );
    for problem in report.errors.iter().chain(&report.warnings) {
        assert!(
            files.contains_key(report.locate(problem.position).0),
            "{problem}"
        );
    }
    match report.errors.is_empty() {
        true => Verdict::Accepted,
        false => Verdict::Refused,
    }
}
