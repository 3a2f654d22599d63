//! The files of `shoal import aurora` and `shoal import serf`.

use shoal_document::Format;
use shoal_import::{Report, aurora, serf};
use shoal_spec::export::Specs;
use shoal_spec::read::{Variables, read};

use crate::target::{Memory, Target, Verdict};

const JOBS: [&str; 3] = [
    include_str!("../../../../node/formats/import/samples/aurora-service.json"),
    include_str!("../../../../node/formats/import/samples/aurora-cron.json"),
    r#"JobConfiguration(instanceCount=2, data='{"role": "r", "environment": "{{role}}", "container": {"image": "i"},
    "task": {"resources": {"cpu": 1, "ram": 99999999, "disk": 1}, "processes": [{"name": "p", "cmdline": "{{name}}"}]}}')"#,
];
const AGENT: &str = include_str!("../../../../node/formats/import/samples/serf.json");

const MEMORY: Memory = Memory {
    fixed: 32 * shoal_import::limits::EXPANSION_BYTES,
    per_byte: 1024,
};

pub(super) const AURORA: Target = Target {
    name: "aurora-job",
    covers: "the JSON of Aurora jobs, until it is a valid native file",
    run: jobs,
    seeds: || JOBS.iter().map(|it| it.as_bytes().to_vec()).collect(),
    memory: MEMORY,
};

pub(super) const SERF: Target = Target {
    name: "serf-configuration",
    covers: "the configuration of a Serf agent, until it is TOML",
    run: agent,
    seeds: || vec![AGENT.into()],
    memory: MEMORY,
};

fn jobs(input: &[u8]) -> Verdict {
    let (mut specs, mut report) = (Specs::default(), Report::default());
    aurora::convert(
        "job",
        &String::from_utf8_lossy(input),
        &mut specs,
        &mut report,
    );
    if !report.errors.is_empty() {
        return Verdict::Refused;
    }
    let documents = Format::Toml
        .parse(&specs.to_toml())
        .expect("the output is TOML");
    let mut errors = Vec::new();
    let objects = read(
        documents,
        &mut Variables::default(),
        &|_| Ok(String::new()),
        &mut errors,
    );
    assert!(errors.is_empty() && !objects.is_empty(), "{errors:?}");
    Verdict::Accepted
}

/// Has no files, and accepts every value.
struct Lenient;

impl serf::Host for Lenient {
    fn read(&self, _: &str) -> Result<String, String> {
        Err("no such file".to_owned())
    }

    fn resolve(&self, _: &str) -> Vec<std::net::SocketAddr> {
        Vec::new()
    }

    fn refusal(&self, _: &str) -> Option<String> {
        None
    }
}

fn agent(input: &[u8]) -> Verdict {
    let files = [(
        "serf.json".to_owned(),
        String::from_utf8_lossy(input).into_owned(),
    )];
    let mut report = Report::default();
    let (settings, _) = serf::convert(&files, &Lenient, &mut report);
    Format::Toml
        .parse(&settings.to_string())
        .expect("the output is TOML");
    match report.errors.is_empty() {
        true => Verdict::Accepted,
        false => Verdict::Refused,
    }
}
