//! The four models, on the ledger of a real master whose agents start and stop tasks at once.

mod connections;
mod data;
mod exposure;
mod harness;
mod mounts;
mod needs;
mod scope;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Mutex;

use shoal_api::*;
use shoal_auth::authorize::Sight;
use shoal_v1::warning::{Code, Warning};

use self::harness::{Harness, NOW, file, id, ingress};
use crate::{Change, Context, Departure, Exit, Index, Reports, analyze};

struct Cluster {
    harness: Harness,
    index: Mutex<Index>,
    /// The volumes that hold a database.
    databases: Vec<&'static str>,
}

impl Deref for Cluster {
    type Target = Harness;

    fn deref(&self) -> &Harness {
        &self.harness
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Harness {
        &mut self.harness
    }
}

impl Reports for Cluster {
    fn database_in(&self, _: NodeId, volume: &str) -> Option<String> {
        self.databases
            .contains(&volume)
            .then(|| "PostgreSQL".to_owned())
    }

    fn has_secret_file(&self, name: &str) -> bool {
        name == "/file"
    }

    fn image_volumes(&self, _: AgentId, image: &str) -> Vec<String> {
        Vec::from_iter((image == "db").then(|| "/data".to_owned()))
    }
}

fn removal(names: &[&str]) -> Change {
    let mut change = Change::default();
    change.remove(names.iter().map(|it| id(it)));
    change
}

/// Each finding as its severity, its code and its objects.
fn brief(all: &[Warning]) -> Vec<String> {
    let line = |it: &Warning| {
        let objects = Vec::from_iter(it.objects.iter().map(|it| it.name.as_str()));
        format!("{:?} {:?} {}", it.severity, it.code, objects.join(" "))
            .trim_end()
            .to_owned()
    };
    for one in all
        .iter()
        .filter(|it| it.severity != shoal_v1::warning::Severity::Note)
    {
        assert!(!one.remedy.is_empty() && one.code != Code::Other, "{one}");
    }
    all.iter().map(line).collect()
}

impl Cluster {
    fn new(agents: &[&str]) -> Cluster {
        Cluster {
            harness: Harness::new(agents),
            index: Mutex::default(),
            databases: Vec::new(),
        }
    }

    fn with<T>(&mut self, sight: &Sight, work: impl FnOnce(&Context<'_>) -> T) -> T {
        let (view, key) = (self.view(), shoal_pki::ClusterKey::generate());
        work(&Context::new(
            (&view, NOW),
            sight,
            self,
            Some(&key),
            &self.index,
        ))
    }

    fn findings(&mut self, change: &Change) -> Vec<Warning> {
        self.with(&Sight::default(), |it| analyze(it, change))
    }

    fn of(&mut self, change: &Change) -> Vec<String> {
        brief(&self.findings(change))
    }

    fn plan(&mut self, text: &str) -> Vec<String> {
        self.of(&file(text))
    }

    fn standing(&mut self, service: &str) -> Vec<String> {
        brief(&self.with(&Sight::default(), |it| crate::standing(it, &id(service))))
    }

    fn stray(&mut self, service: &str) -> Option<shoal_api::ServiceId> {
        self.with(&Sight::default(), |it| {
            crate::stray_companion(it, &id(service))
        })
    }

    fn departure(&self, names: &[&str], exit: Exit) -> Departure {
        let agents = names.iter().map(|it| self.agent(it)).collect();
        Departure {
            agents,
            nodes: Default::default(),
            exit,
        }
    }

    fn without(&mut self, name: &str, exit: Exit) -> Vec<String> {
        self.of(&Change::of_agent(self.agent(name), exit))
    }
}

const DRAIN: Exit = Exit::Drain {
    migrates: true,
    moves_volumes: false,
    is_permanent: false,
};
