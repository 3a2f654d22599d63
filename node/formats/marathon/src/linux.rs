//! `tty` and `linuxInfo` of apps, pods and their containers. Source: Marathon's `LinuxInfo` and its validation.

use serde_json::{Map, Value, json};
use shoal_api::isolation::SystemCalls;
use shoal_api::linux::{Ipc, Terminal};
use shoal_api::task::Demand;

use crate::app::Reader;
use crate::fields::{Fields, Mistakes};

const NAME: &str = "linuxInfo";

impl Reader<'_> {
    /// The demands of an app's `tty` and `container.linuxInfo`.
    pub(crate) fn app_linux(&mut self) -> Vec<Demand> {
        let mut demands = Vec::from_iter(self.tty());
        let Some(container) = self.fields.get("container").and_then(Value::as_object) else {
            return demands;
        };
        let path = self.fields.at("container");
        let shown = linux_info(Fields::new(container, &path), self.mistakes, &mut demands);
        if let Some(shown) = shown {
            self.show_container(&[(NAME, shown)]);
            if self.out["container"].get("type").is_none() {
                self.show_container(&[("type", json!("MESOS"))]);
            }
        }
        demands
    }

    /// The IPC mode of a pod.
    pub(crate) fn pod_ipc(&mut self) -> Option<Ipc> {
        let demands = self.linux_info();
        if demands
            .iter()
            .any(|demand| !matches!(demand, Demand::Ipc(_)))
        {
            let at = format!("{}/seccomp", self.fields.at(NAME));
            let why = "Seccomp configuration on executor level is not supported";
            self.mistakes.of_rule(&at, why);
        }
        Ipc::among(&demands)
    }

    /// The demands of a container's `tty` and `linuxInfo`, in a pod with this IPC mode.
    pub(crate) fn container_linux(&mut self, pod: Option<Ipc>) -> Vec<Demand> {
        let mut demands = self.linux_info();
        demands.extend(self.tty());
        Ipc::inherit(&mut demands, pod);
        demands
    }

    fn tty(&mut self) -> Option<Demand> {
        self.fields.flag("tty", self.mistakes).filter(|tty| *tty)?;
        self.put("tty", json!(true));
        Some(Demand::Terminal(Terminal::default()))
    }

    fn linux_info(&mut self) -> Vec<Demand> {
        let mut demands = Vec::new();
        if let Some(shown) = linux_info(self.fields, self.mistakes, &mut demands) {
            self.put(NAME, shown);
        }
        demands
    }
}

/// Adds the demands of the `linuxInfo` in `outer`, and returns it as it is stored.
fn linux_info(
    outer: Fields<'_, '_>,
    mistakes: &mut Mistakes,
    demands: &mut Vec<Demand>,
) -> Option<Value> {
    let (given, path) = (outer.object(NAME, mistakes)?, outer.at(NAME));
    let (fields, mut shown) = (Fields::new(given, &path), Map::new());
    for key in given.keys().filter(|key| fields.get(key).is_some()) {
        let at = fields.at(key);
        let read = match key.as_str() {
            "seccomp" => seccomp,
            "ipcInfo" => ipc_info,
            _ => {
                mistakes.of_rule(&at, "is unknown; linuxInfo has only seccomp and ipcInfo");
                continue;
            }
        };
        let object = fields.object(key, mistakes);
        if let Some((demand, value)) = object.and_then(|object| read(object, &at, mistakes)) {
            demands.push(demand);
            shown.insert(key.clone(), value);
        }
    }
    (!shown.is_empty()).then_some(Value::Object(shown))
}

fn seccomp(
    object: &Map<String, Value>,
    path: &str,
    mistakes: &mut Mistakes,
) -> Option<(Demand, Value)> {
    let fields = Fields::new(object, path);
    let unconfined = fields.flag("unconfined", mistakes).unwrap_or(false);
    let (at, why) = match (fields.text("profileName", mistakes), unconfined) {
        (None, true) => {
            let demand = Demand::SystemCalls(SystemCalls::All);
            return Some((demand, json!({ "unconfined": true })));
        }
        (Some(name), false) => match Demand::seccomp_profile(name) {
            Ok(demand) => {
                return Some((demand, json!({ "profileName": name, "unconfined": false })));
            }
            Err(why) => ("profileName", why),
        },
        (Some(_), true) => (
            "unconfined",
            "Seccomp unconfined can NOT be true when Profile is defined",
        ),
        (None, false) => (
            "unconfined",
            "Seccomp unconfined must be true when Profile is NOT defined",
        ),
    };
    mistakes.of_rule(&fields.at(at), why);
    None
}

fn ipc_info(
    object: &Map<String, Value>,
    path: &str,
    mistakes: &mut Mistakes,
) -> Option<(Demand, Value)> {
    let fields = Fields::new(object, path);
    let mode = fields.text("mode", mistakes).unwrap_or("PRIVATE");
    let size = fields.whole("shmSize", i32::MAX.unsigned_abs().into(), mistakes);
    let ipc = match (mode, size) {
        // To tmpfs a size of 0 means no limit.
        ("PRIVATE", Some(0)) => Err("must be at least 1"),
        ("PRIVATE", size) => Ok(Ipc::Private(size.map(|size| size as u32))),
        ("SHARE_PARENT", None) => Ok(Ipc::Host),
        ("SHARE_PARENT", Some(_)) => {
            Err("ipcInfo shmSize can NOT be set when mode is SHARE_PARENT")
        }
        _ => {
            mistakes.of_type(&fields.at("mode"), "error.unknown.enum.literal");
            return None;
        }
    };
    let ipc = ipc.map_err(|why| mistakes.of_rule(&fields.at("shmSize"), why));
    let mut shown = json!({ "mode": mode });
    if let Some(size) = size {
        shown["shmSize"] = json!(size);
    }
    Some((Demand::Ipc(ipc.ok()?), shown))
}

#[cfg(test)]
mod tests {
    use shoal_api::FormatLevel;

    use super::*;
    use crate::{App, Problem, stored};

    fn app(linux: &Value, tty: bool) -> Result<App, Problem> {
        let app =
            json!({ "id": "/a", "cmd": "x", "tty": tty, "container": { "linuxInfo": linux } });
        App::read_named(app.as_object().unwrap())
    }

    #[test]
    fn an_app_keeps_its_terminal_and_linux_info() {
        let linux = json!({
            "ipcInfo": { "mode": "PRIVATE", "shmSize": 48 },
            "seccomp": { "profileName": "web.json", "unconfined": false },
        });
        let read = app(&linux, true).unwrap();
        for demand in [
            Demand::Terminal(Terminal::default()),
            Demand::Ipc(Ipc::Private(Some(48))),
            Demand::SeccompProfile("web.json".into()),
        ] {
            assert!(read.spec.demands.contains(&demand), "{demand:?}");
        }
        assert_eq!(read.spec.task_level(), FormatLevel(2));
        let mut kept = stored(&read.spec);
        assert_eq!(
            (&kept["tty"], &kept["container"][NAME]),
            (&json!(true), &linux)
        );
        kept.insert("id".to_owned(), json!("/a"));
        assert_eq!(App::read_named(&kept).unwrap(), read);
        let plain = json!({ "id": "/a", "cmd": "x" });
        let plain = App::read_named(plain.as_object().unwrap()).unwrap();
        assert_eq!(app(&json!({}), false).unwrap(), plain);
    }

    #[test]
    fn contradictions_are_refused() {
        for (linux, expected) in [
            (json!({ "seccomp": {} }), "must be true"),
            (
                json!({ "seccomp": { "profileName": "a", "unconfined": true } }),
                "can NOT",
            ),
            (
                json!({ "seccomp": { "profileName": "../a" } }),
                "seccomp/profileName",
            ),
            (
                json!({ "ipcInfo": { "mode": "SHARE_PARENT", "shmSize": 1 } }),
                "can NOT",
            ),
            (json!({ "ipcInfo": { "shmSize": 0 } }), "at least 1"),
            (json!({ "ipcInfo": { "mode": "HOST" } }), "ipcInfo/mode"),
            (json!({ "apparmor": {} }), "linuxInfo/apparmor"),
        ] {
            let problem = app(&linux, false).unwrap_err().to_json().to_string();
            assert!(problem.contains(expected), "{linux}: {problem}");
        }
    }

    #[test]
    fn containers_share_the_ipc_namespace_of_their_pod() {
        let container = |name: &str, ipc: Value| {
            let exec = json!({ "command": { "shell": "x" } });
            json!({ "name": name, "exec": exec, "linuxInfo": { "ipcInfo": ipc } })
        };
        let pod = json!({
            "id": "/p",
            "linuxInfo": { "ipcInfo": { "mode": "PRIVATE", "shmSize": 8 } },
            "containers": [
                container("a", json!({ "mode": "SHARE_PARENT" })),
                container("b", Value::Null),
                container("c", json!({ "mode": "private" })),
            ],
        });
        let spec = App::read_named_pod(pod.as_object().unwrap()).unwrap().spec;
        let modes = spec.containers().iter().map(|one| Ipc::among(&one.demands));
        let expected = [Ipc::Pod(Some(8)), Ipc::Pod(Some(8)), Ipc::Private(None)];
        assert_eq!(modes.collect::<Vec<_>>(), expected.map(Some));
        assert_eq!(stored(&spec)[NAME], pod[NAME]);
    }
}
