//! Checks the loaded images of a new definition against the caller's prefix.

use std::sync::Arc;

use shoal_agent::image::ImageName;
use shoal_api::task::Demand;
use shoal_auth::authorize::{Caller, Denied};
use shoal_auth::prefix::Prefix;
use shoal_auth::workload::Workload;
use shoal_controllers::images::record::ImageRecord;
use shoal_master::State;

/// Whether the workloads of a prefix can name an image: it was loaded for everyone, or for a path within or above it.
pub fn is_visible(image: &ImageRecord, own: &Prefix) -> bool {
    (image.prefix.as_deref()).is_none_or(|it| own.covers(it) || own.is_below(it))
}

/// Checks that the caller may run the loaded images of `new`, apart from those that `old` has.
///
/// # Errors
/// [`Denied`]. An unknown id is refused too, because an agent may still have a removed image.
pub fn may_run<'a>(
    caller: &Caller,
    state: &State,
    new: impl IntoIterator<Item = Workload<'a>>,
    old: impl IntoIterator<Item = Workload<'a>>,
) -> Result<(), Denied> {
    let Some(prefix) = caller.prefix() else {
        return Ok(());
    };
    let kept = Vec::from_iter(old.into_iter().flat_map(names));
    for name in new.into_iter().flat_map(names) {
        let id = ImageName::parse(&name).ok();
        let Some(id) = id
            .as_ref()
            .and_then(ImageName::loaded_id)
            .map(ToString::to_string)
        else {
            continue;
        };
        let mut all = state.records.list::<ImageRecord>();
        if !kept.contains(&name) && !all.any(|(_, it)| it.id == id && is_visible(&it, prefix)) {
            return Err(Denied::Token {
                error: format!("a token that is limited to {prefix} may not use the image {name}"),
                hint: "load it with this token, or use one from `shoal image list`".to_owned(),
            });
        }
    }
    Ok(())
}

fn names(task: Workload<'_>) -> Vec<Arc<str>> {
    let mut all = Vec::from_iter(task.image.map(|it| Arc::clone(&it.name)));
    for demand in task.demands {
        if let Demand::Image(image) = demand {
            all.push(Arc::clone(&image.name));
        }
    }
    all
}
