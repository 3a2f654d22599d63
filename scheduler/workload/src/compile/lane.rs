//! A lane.

use serde_json::json;
use shoal_api::extension::Extension;
use shoal_api::lane::LaneSpec;
use shoal_builtin::extension::site;

use super::job;
use super::key::{Key, KeyError};
use crate::defaults::{LANE_SLOTS, LANE_TIMEOUT};
use crate::limits::{LANE_MAX_SLOTS, LANE_MAX_TIMEOUT};
use crate::model::Lane;

/// Compiles a lane.
///
/// # Errors
/// The keys that are invalid.
pub fn lane(name: &str, lane: &Lane) -> Result<LaneSpec, Vec<KeyError>> {
    let root = Key::root(&json!(lane));
    job::name(&root, name);
    root.refuse_if(
        name.starts_with('.'),
        "",
        "invalid name: it cannot start with `.`",
    );
    let timeout = lane.timeout.unwrap_or(LANE_TIMEOUT).to_std();
    let why = format!(
        "must be between 1ms and {}h; use a job for longer tasks",
        LANE_MAX_TIMEOUT.as_secs() / 3_600
    );
    root.refuse_if(
        timeout.is_zero() || timeout > LANE_MAX_TIMEOUT,
        "timeout",
        &why,
    );
    let is_open = lane.command.is_none() && lane.image.is_none();
    root.refuse_if(
        is_open && !lane.args.is_empty(),
        "args",
        "needs `command` or `image`",
    );
    let why = "idle slots would hold the GPUs of every matching agent; use a job";
    root.refuse_if(lane.gpus > Some(0), "gpus", why);
    let own = lane.as_job();
    let (mut task, demands) = job::task(&root, &own, &own.container()).into_parts();
    super::named::of_lane(&root, &demands);
    let policy = site::policy(&Extension {
        site: lane.site.clone(),
        ..Extension::default()
    });
    let policy = root
        .accept("site", policy.map_err(|it| it.message))
        .flatten();
    task.constraints
        .extend(policy.map(|it| site::constraint(&it.site)));
    let spec = LaneSpec {
        slots: root.within(
            "slots",
            lane.slots.unwrap_or(LANE_SLOTS),
            1..=LANE_MAX_SLOTS,
        ),
        task,
        is_command_fixed: lane.command.is_some()
            || lane.entrypoint.is_some()
            || !lane.args.is_empty(),
        demands,
        role: root.role(lane.role.as_deref().unwrap_or("*")),
        timeout,
    };
    root.finish(Some(spec))
}
