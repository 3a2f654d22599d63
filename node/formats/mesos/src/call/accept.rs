//! ACCEPT: its offers, its launches, its operations, and those that are refused.

use std::sync::Arc;

use shoal_api::call::{Call, Launch};
use shoal_api::operation::{Change, Flawed, Operation as Changed, OperationKind, Step};

use super::{change, filters, foreign, hosted, task};
use crate::proto::v1;
use crate::proto::v1::offer::Operation;
use crate::proto::v1::offer::operation::Type;
use crate::proto::v1::scheduler as wire;
use crate::refusal::Refusal;
use crate::resources;

/// Translates an ACCEPT. Invalid launches and operations are included, because the framework gets
/// an error for each.
///
/// # Errors
/// Too many tasks or operations.
pub fn accept(accept: wire::call::Accept, framework: &str) -> Result<Call, Refusal> {
    let filters = filters(accept.filters.as_ref());
    let offers = accept.offer_ids.iter().map(|id| {
        let text = id.value();
        text.parse().map_err(|_| foreign(text))
    });
    let offers = offers.collect();
    let limit = shoal_api::limits::TASKS_PER_ACCEPT;
    let (mut steps, mut count) = (Vec::new(), 0);
    for operation in accept.operations {
        let more = steps_of(operation, framework);
        count += more.iter().map(size).sum::<usize>();
        steps.extend(more);
        if count > limit {
            return Err(Refusal::Invalid(format!(
                "'accept' has more than {limit} tasks and operations"
            )));
        }
    }
    let launch = |step: &Step| matches!(step, Step::Launch(_));
    if !steps.iter().all(launch) {
        return Ok(Call::Operate {
            offers,
            steps,
            filters,
        });
    }
    let launches = steps.into_iter().filter_map(|step| match step {
        Step::Launch(launch) => Some(*launch),
        Step::Operation(_) => None,
    });
    Ok(Call::Accept {
        offers,
        launches: launches.collect(),
        filters,
    })
}

/// The number of tasks and operations in a step.
fn size(step: &Step) -> usize {
    match step {
        Step::Launch(launch) => launch.tasks(),
        Step::Operation(_) => 1,
    }
}

fn steps_of(operation: Operation, framework: &str) -> Vec<Step> {
    let launched = |launches: Vec<Launch>| {
        let launches = launches.into_iter();
        launches.map(|l| Step::Launch(Box::new(l))).collect()
    };
    match operation.r#type() {
        Type::Launch => launched(launches_of(operation, framework)),
        Type::LaunchGroup => launched(group_of(operation, framework)),
        // Mesos skips unknown operations.
        Type::Unknown => Vec::new(),
        Type::Reserve
        | Type::Unreserve
        | Type::Create
        | Type::Destroy
        | Type::GrowVolume
        | Type::ShrinkVolume
        | Type::CreateDisk
        | Type::DestroyDisk => vec![Step::Operation(operation_of(operation))],
    }
}

fn operation_of(operation: Operation) -> Changed {
    let id = operation.id.as_ref().map(|id| Arc::from(id.value()));
    let kind = kind_of(operation.r#type());
    match changed(operation) {
        Ok((change, role)) => Changed {
            id,
            change: Ok(change),
            allocated: role.map(Arc::from),
        },
        Err(why) => Changed {
            id,
            change: Err(Flawed {
                kind,
                why: Arc::from(why),
            }),
            allocated: None,
        },
    }
}

fn kind_of(kind: Type) -> OperationKind {
    match kind {
        Type::Reserve => OperationKind::Reserve,
        Type::Unreserve => OperationKind::Unreserve,
        Type::Create => OperationKind::Create,
        Type::Destroy => OperationKind::Destroy,
        Type::GrowVolume => OperationKind::GrowVolume,
        Type::ShrinkVolume => OperationKind::ShrinkVolume,
        Type::CreateDisk => OperationKind::CreateDisk,
        Type::DestroyDisk => OperationKind::DestroyDisk,
        Type::Launch | Type::LaunchGroup | Type::Unknown => {
            unreachable!("a launch changes no resources")
        }
    }
}

fn changed(operation: Operation) -> change::Changed {
    let invalid = |why: String| {
        let why = why.strip_prefix("Invalid resources: ").unwrap_or(&why);
        format!("Operation attempted with invalid resources: {why}")
    };
    let changed = match operation.r#type() {
        Type::Reserve => {
            let reserve = operation.reserve.unwrap_or_default();
            if reserve.source.is_empty() {
                change::all(&reserve.resources, Change::Reserve)
            } else {
                Err("Reservation updates are not yet implemented for the scheduler API.".to_owned())
            }
        }
        Type::Unreserve => {
            let unreserve = operation.unreserve.unwrap_or_default();
            change::all(&unreserve.resources, Change::Unreserve)
        }
        Type::Create => {
            let create = operation.create.unwrap_or_default();
            change::all(&create.volumes, Change::Create)
        }
        Type::Destroy => {
            let destroy = operation.destroy.unwrap_or_default();
            change::all(&destroy.volumes, Change::Destroy)
        }
        Type::GrowVolume => {
            let grow = operation.grow_volume.unwrap_or_default();
            change::grow(grow.volume, grow.addition)
        }
        Type::ShrinkVolume => {
            let shrink = operation.shrink_volume.unwrap_or_default();
            change::shrink(shrink.volume, shrink.subtract)
        }
        Type::CreateDisk => {
            let create = operation.create_disk.unwrap_or_default();
            return Err(without_provider(create.source, &invalid));
        }
        Type::DestroyDisk => {
            let destroy = operation.destroy_disk.unwrap_or_default();
            return Err(without_provider(destroy.source, &invalid));
        }
        Type::Launch | Type::LaunchGroup | Type::Unknown => {
            unreachable!("a launch changes no resources")
        }
    };
    changed.map_err(invalid)
}

/// The error for creating or destroying a disk, which needs a resource provider.
fn without_provider(source: Option<v1::Resource>, invalid: &dyn Fn(String) -> String) -> String {
    let source = source.unwrap_or_default();
    let provider = source.provider_id.clone();
    match (change::all(&[source], Change::Reserve), provider) {
        (Err(why), _) => invalid(why),
        (Ok(_), None) => "'source' is not managed by a resource provider".to_owned(),
        (Ok(_), Some(id)) => format!("Resource provider '{}' is not known", id.value()),
    }
}

fn launches_of(operation: Operation, framework: &str) -> Vec<Launch> {
    let named = operation.id.is_some();
    let tasks = operation.launch.unwrap_or_default().task_infos;
    if let Err(why) = check_whole(None, &tasks, named.then_some("LAUNCH")) {
        return task::all_invalid(&tasks, &why);
    }
    let tasks = tasks.into_iter();
    tasks.map(|task| task::launch(task, framework)).collect()
}

fn group_of(operation: Operation, framework: &str) -> Vec<Launch> {
    let named = operation.id.is_some();
    let group = operation.launch_group.unwrap_or_default();
    let tasks = group.task_group.as_ref();
    let tasks = tasks.map_or(&[][..], |group| &group.tasks);
    let name = named.then_some("LAUNCH_GROUP");
    match check_whole(group.executor.as_ref(), tasks, name) {
        Err(why) => task::all_of_group(tasks, &why),
        Ok(()) => hosted::group(group, framework),
    }
}

/// The checks that reject a launch with all its tasks: malformed resources, and an operation id.
/// `named` is the name of the operation if it has an id. Source: Mesos.
fn check_whole(
    executor: Option<&v1::ExecutorInfo>,
    tasks: &[v1::TaskInfo],
    named: Option<&str>,
) -> Result<(), String> {
    let of = |executor: &v1::ExecutorInfo| resources::check(&executor.resources);
    executor.map_or(Ok(()), of)?;
    for task in tasks {
        resources::check(&task.resources)?;
        task.executor.as_ref().map_or(Ok(()), of)?;
    }
    match named {
        None => Ok(()),
        Some(name) => Err(format!("The `id` field cannot be set on {name} operations")),
    }
}
