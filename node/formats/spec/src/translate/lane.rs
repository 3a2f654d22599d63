//! A lane as the ledger stores it. Its task keys mean the same as a job's, so a job's translation reads them.

use shoal_api::Role;
use shoal_api::extension::Extension;
use shoal_api::lane::LaneSpec;
use shoal_api::task::Demand;
use shoal_builtin::extension::site;
use shoal_chronos::Dialect;

use super::KeyError;
use super::job::VALIDATED_AT;
use crate::defaults::{LANE_SLOTS, LANE_TIMEOUT};
use crate::limits::{LANE_MAX_SLOTS, LANE_MAX_TIMEOUT};
use crate::model::{Command, Job, Lane};

pub(super) fn translate(name: &str, lane: &Lane) -> Result<LaneSpec, Vec<KeyError>> {
    let slots = lane.slots.unwrap_or(LANE_SLOTS);
    if !(1..=LANE_MAX_SLOTS).contains(&slots) {
        let why = format!("must be between 1 and {LANE_MAX_SLOTS}");
        return Err(invalid("slots", why));
    }
    let timeout = std::time::Duration::from_millis(lane.timeout.unwrap_or(LANE_TIMEOUT).0);
    if timeout.is_zero() || timeout > LANE_MAX_TIMEOUT {
        let hours = LANE_MAX_TIMEOUT.as_secs() / 3_600;
        let why = format!("must be between 1ms and {hours}h; use a job for longer tasks");
        return Err(invalid("timeout", why));
    }
    let role = lane.role.as_deref().map_or(Ok(Role::any()), Role::new);
    let role = role.map_err(|error| invalid("role", error.to_string()))?;
    let extension = Extension {
        site: lane.site.clone(),
        ..Extension::default()
    };
    let policy = site::policy(&extension).map_err(|error| invalid("site", error.message))?;
    let job = read_task(name, lane)?;
    let (mut task, mut demands) = (job.spec.task, job.demands);
    task.context.clear();
    if lane.disk.is_none() {
        task.resources = task.resources.filter(|it| &*it.name != "disk");
    }
    if !job.spec.kept_uris.is_empty() {
        demands.push(Demand::Kept(job.spec.kept_uris));
    }
    if !job.spec.secrets.is_empty() {
        demands.push(Demand::Secrets(job.spec.secrets));
    }
    let in_site = policy.map(|policy| site::constraint(&policy.site));
    task.constraints.extend(in_site);
    Ok(LaneSpec {
        slots,
        task,
        is_command_fixed: lane.command.is_some() || !lane.args.is_empty(),
        demands,
        role,
        timeout,
    })
}

/// The task of a lane, as a job that has no schedule.
fn read_task(name: &str, lane: &Lane) -> Result<shoal_chronos::Job, Vec<KeyError>> {
    if name.starts_with('.') {
        return Err(invalid("", "invalid name: it cannot start with `.`".into()));
    }
    let mut job = Job {
        constraints: lane.constraints.clone(),
        network: lane.network.clone(),
        ..Job::from(lane.container())
    };
    if job.command.is_none() && job.image.is_none() {
        if !job.args.is_empty() {
            return Err(invalid("args", "needs `command` or `image`".into()));
        }
        // Every caller replaces it.
        job.command = Some(Command::Exec(vec!["true".to_owned()]));
    }
    let translated = super::job::translate(name, &job).map_err(|mut errors| {
        for error in &mut errors {
            error.message = error.message.replace("a job", "a lane");
        }
        errors
    })?;
    shoal_chronos::read(&translated.definition, Dialect::Three, VALIDATED_AT)
        .map_err(|why| invalid("", why))
}

fn invalid(key: &str, message: String) -> Vec<KeyError> {
    let path = Vec::from_iter((!key.is_empty()).then(|| key.to_owned()));
    vec![KeyError { path, message }]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(text: &str) -> Result<LaneSpec, String> {
        translate("quick", &toml::from_str(text).unwrap()).map_err(|all| all[0].to_string())
    }

    #[test]
    fn a_slot_reserves_only_what_the_lane_names() {
        let spec = lane("slots = 4\ncpus = 0.1\nmemory = '32MiB'").unwrap();
        let amount = |name| spec.task.resources.scalar(name).as_f64();
        assert_eq!([amount("cpus"), amount("mem")], [0.1, 32.0]);
        assert_eq!(spec.task.resources.len(), 2);
        assert_eq!((spec.slots, spec.timeout.as_secs()), (4, 600));
        assert!(!spec.is_command_fixed && spec.task.context.is_empty());
    }

    #[test]
    fn a_command_a_site_and_secrets_reach_the_stored_lane() {
        let spec =
            lane("command = ['convert']\nsite = 'shop-1'\nenv.K = { secret = 'k' }").unwrap();
        assert!(spec.is_command_fixed);
        assert_eq!(spec.task.constraints, [site::constraint("shop-1")]);
        assert!(matches!(&spec.demands[..], [Demand::Secrets(all)] if all.len() == 1));
    }

    #[test]
    fn errors_name_the_key() {
        for (text, error) in [
            ("slots = 0", "`slots`: must be between 1 and 1024"),
            ("args = ['x']", "`args`: needs `command` or `image`"),
            ("cpus = 0", "`cpus`: must be more than 0 in a lane"),
        ] {
            assert_eq!(lane(text).unwrap_err(), error);
        }
    }
}
