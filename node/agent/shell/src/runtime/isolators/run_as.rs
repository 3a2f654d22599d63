//! Decides which user a task runs as, and refuses a task whose user the agent cannot become.

use std::sync::Arc;

use rustix::process::{getgid, getuid};
use shoal_api::job;
use shoal_api::task::Assignment;
use shoal_auth::authorize::user_of;
use shoal_keeper::protocol::Identity;

use super::user;

/// The ids of the built-in frameworks.
const BUILT_IN: [&str; 4] = [
    "shoal-services",
    "shoal-runs",
    job::FRAMEWORK_ID,
    shoal_api::site::PINS_FRAMEWORK,
];

/// The ids with which the host's files are read for a user that only an image has. That user's own
/// ids are not trusted, because the image chooses them freely.
pub(crate) const NOBODY: &str = "65534:65534";

/// What an agent does with the user of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunAs {
    /// The agent is root, and switches to the task's user. A task that names none runs as `default`, or else as root.
    TaskUser { default: Option<Arc<str>> },
    /// The agent is not root, so it can run tasks only as these ids.
    Unprivileged { uid: u32, gid: u32 },
    /// `switch_user` is off.
    AgentUser,
}

impl Default for RunAs {
    fn default() -> RunAs {
        let (uid, gid) = (getuid().as_raw(), getgid().as_raw());
        match uid {
            0 => RunAs::TaskUser { default: None },
            _ => RunAs::Unprivileged { uid, gid },
        }
    }
}

impl RunAs {
    /// Whether tasks run as the users that they name.
    pub fn switches(&self) -> bool {
        matches!(self, RunAs::TaskUser { .. })
    }

    /// The user that a task names itself, unless its image resolves it or the agent does not switch users.
    pub fn own_user<'a>(&self, task: &'a Assignment) -> Option<&'a str> {
        task.spec
            .user
            .as_deref()
            .filter(|_| self.switches() && task.spec.settings().image_user.is_none())
    }

    /// The agent's `default_user`, if it applies: neither the task nor its framework names a user.
    pub fn default_for(&self, task: &Assignment) -> Option<&str> {
        match self {
            RunAs::TaskUser { default } => default.as_deref().filter(|_| user_of(task).is_empty()),
            RunAs::Unprivileged { .. } | RunAs::AgentUser => None,
        }
    }

    /// The task's own user, if the host lacks it and the task has an image that may have it. It may block.
    pub fn image_user<'a>(&self, task: &'a Assignment) -> Option<&'a str> {
        let name = task.spec.image().and(self.own_user(task))?;
        let is_unknown = || matches!(user::find(name), Err(user::LookupError::Unknown { .. }));
        (!matches!(name, "" | "root") && is_unknown()).then_some(name)
    }

    /// The ids of a task's processes, unless its image chooses others; `None` for the agent's own. It may block.
    ///
    /// # Errors
    /// The user is unknown, or the lookup failed.
    pub fn identity(&self, task: &Assignment) -> Result<Option<Identity>, String> {
        let default = self.default_for(task);
        let name = default.unwrap_or_else(|| user_of(task));
        if !self.switches() || matches!(name, "" | "root") {
            return Ok(None);
        }
        let name = self.image_user(task).map_or(name, |_| NOBODY);
        let found = user::find(name).map_err(|error| match default {
            Some(_) => format!("cannot run as the agent's `default_user`: {error}"),
            None => error.to_string(),
        })?;
        Ok(Some(found).filter(|found| (found.uid, found.gid) != (0, 0)))
    }

    /// Checks before a launch that the agent can honour the user of a service, a job or a run. It may block.
    ///
    /// Frameworks always send a user, often only the one that their scheduler runs as, so theirs is not checked. Nor is
    /// `root` in a job: Chronos writes that default into every job that it exports.
    ///
    /// # Errors
    /// The task would run as another user than it names.
    pub fn check(&self, task: &Assignment) -> Result<(), String> {
        let RunAs::Unprivileged { uid, gid } = *self else {
            return Ok(());
        };
        let framework = task.key.framework.as_str();
        let name = task.spec.user.as_deref().unwrap_or_default();
        let is_default = name.is_empty() || (framework, name) == (job::FRAMEWORK_ID, "root");
        if is_default || !BUILT_IN.contains(&framework) {
            return Ok(());
        }
        let has_group = |found: &Identity| found.gid == gid || !name.contains(':');
        match user::find(name) {
            Ok(found) if found.uid == uid && has_group(&found) => Ok(()),
            Err(error @ user::LookupError::Unavailable { .. }) => Err(error.to_string()),
            Ok(_) | Err(user::LookupError::Unknown { .. }) => Err(format!(
                "cannot run as user '{name}': the agent runs as uid {uid}; run it as root, or set \
                 `switch_user = false` (--switch-user=false) to run all tasks as the agent's user"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::FrameworkId;

    use super::*;
    use crate::runtime::sample;

    const ROOT: RunAs = RunAs::TaskUser { default: None };
    const UNPRIVILEGED: RunAs = RunAs::Unprivileged { uid: 4100, gid: 41 };

    fn task(framework: &str, user: Option<&str>) -> Assignment {
        let mut task = sample::assignment(None, &[]);
        task.key.framework = FrameworkId::new(framework).unwrap();
        Arc::make_mut(&mut task.spec).user = user.map(Arc::from);
        task
    }

    #[test]
    fn only_root_with_switch_user_switches() {
        let uid = |run_as: RunAs, user| {
            let identity = run_as.identity(&task("f", user));
            identity.map(|identity| identity.map(|identity| identity.uid))
        };
        assert_eq!(uid(ROOT, Some("12:34")), Ok(Some(12)));
        assert_eq!(uid(ROOT, Some("0:0")), Ok(None));
        assert!(uid(ROOT, None).unwrap_err().contains("no-such-user"));
        for run_as in [UNPRIVILEGED, RunAs::AgentUser] {
            assert_eq!(uid(run_as.clone(), Some("12:34")), Ok(None));
            assert_eq!(uid(run_as, None), Ok(None));
        }
    }

    #[test]
    fn the_default_user_replaces_only_a_missing_user() {
        let uid = |default: &str, framework_user: &str, user| {
            let mut task = task("f", user);
            task.framework_user = Arc::from(framework_user);
            let default = Some(Arc::from(default));
            let identity = RunAs::TaskUser { default }.identity(&task);
            identity.map(|identity| identity.map(|identity| identity.uid))
        };
        assert_eq!(uid("70:70", "", None), Ok(Some(70)));
        assert_eq!(uid("70:70", "root", Some("")), Ok(Some(70)));
        assert_eq!(uid("70:70", "12:34", None), Ok(Some(12)));
        assert_eq!(uid("70:70", "", Some("root")), Ok(None));
        assert!(
            uid("absent", "", None)
                .unwrap_err()
                .contains("default_user")
        );
    }

    #[test]
    fn an_unprivileged_agent_refuses_other_users_of_services_and_jobs() {
        for (framework, user, is_accepted) in [
            ("shoal-services", None, true),
            ("shoal-services", Some("4100"), true),
            ("shoal-services", Some("4100:41"), true),
            ("shoal-services", Some("4100:42"), false),
            ("shoal-services", Some("root"), false),
            ("shoal-services", Some("no-such-user"), false),
            ("shoal-jobs", Some("root"), true),
            ("shoal-jobs", Some("12"), false),
            ("spark", Some("12"), true),
        ] {
            let task = task(framework, user);
            match UNPRIVILEGED.check(&task) {
                Ok(()) => assert!(is_accepted, "{framework} {user:?}"),
                Err(why) => assert!(!is_accepted && why.contains("switch_user"), "{why}"),
            }
            assert_eq!(RunAs::AgentUser.check(&task), Ok(()));
        }
    }
}
