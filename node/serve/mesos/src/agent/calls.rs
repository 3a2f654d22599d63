//! The read-only calls of an agent's operator API, and SET_LOGGING_LEVEL.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_agent::AgentView;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_auth::authorize::{Action, Caller, List, Object, Sight};
use shoal_http::reply::{self, Reply};
use shoal_mesos::agent::{Part, answers, containers, part};
use shoal_mesos::call::Head;
use shoal_mesos::codec::Codec;
use shoal_mesos::listing::Build;
use shoal_mesos::nested::container_of;
use shoal_mesos::nested::talk::{self, Form};
use shoal_mesos::operator::{self, Asked};
use shoal_mesos::proto::v1;
use shoal_mesos::proto::v1::agent::Call;
use shoal_mesos::proto::v1::agent::call::Type;
use shoal_mesos::refusal::Refusal;
use shoal_serve_core::identity;
use shoal_serve_core::lines::Written;
use shoal_serve_core::listing::aside;
use shoal_serve_core::route::needs::Wanted;
use shoal_serve_core::state::Api;

use super::attached::{self, MESSAGE_ACCEPT};
use super::containers::By;
use super::{Shown, WORK, files, metrics, stopping, with_state};
use crate::file_replies::failed;
use crate::logging;
use crate::node_log::{NodeLog, OF_AGENT};
use crate::v1::{Heading, message, read_call, refused, text};

/// Answers one call.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    window: &AgentHandle,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    let heading = Heading::of(&parts);
    let head = heading.head();
    let by = By {
        api,
        caller,
        window,
        token: identity::token(&parts.headers),
    };
    if talk::is_stream(head.content_type) {
        return attached::attach_input(&by, &parts, incoming).await;
    }
    let bytes = match read_call(&parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(refusal) => return *refusal,
    };
    let of_messages = text(&parts.headers, &MESSAGE_ACCEPT);
    let form = Form::of(head.accept, of_messages.as_deref());
    let head = match &form {
        // A streaming `Accept` type is checked later, once the call's type is known.
        Ok(form) if form.records => Head {
            accept: None,
            ..head
        },
        Ok(_) | Err(_) => head,
    };
    let read = operator::to_agent(&head, &bytes).and_then(|asked| Ok((asked, form?)));
    // A call can wait until its container ends.
    drop(bytes);
    let (Asked { codec, call }, form) = match read {
        Ok(read) => read,
        Err(refusal) => return refused(&refusal),
    };
    // An executor that must authenticate reaches only its own containers, and starts one for every command check.
    if !by.is_stranger() {
        crate::audit::agent_call(&call);
    }
    if let Some(path) = container_of(&call) {
        return super::containers::answer(&by, form, &path, call).await;
    }
    if by.is_stranger() {
        return identity::stranger();
    }
    if form.records {
        let name = call.r#type().as_str_name();
        let why = format!("Streaming response is not supported for {name} call");
        return refused(&Refusal::NotAcceptable(why));
    }
    let (action, object) = wanted(call.r#type());
    match api.policy.authorize(caller, action, object) {
        Ok(()) => served(api, caller, window, codec, call).await,
        Err(denied) => reply::forbidden(&denied),
    }
}

/// The ACL action and object that a call of this type needs.
fn wanted(kind: Type) -> Wanted {
    let list = match kind {
        Type::GetFlags => List::ViewFlags,
        Type::SetLoggingLevel => List::SetLogLevel,
        Type::PruneImages => List::PruneImages,
        Type::Unknown
        | Type::ListFiles
        | Type::ReadFile
        | Type::GetHealth
        | Type::GetVersion
        | Type::GetMetrics
        | Type::GetLoggingLevel
        | Type::GetState
        | Type::GetContainers
        | Type::GetFrameworks
        | Type::GetExecutors
        | Type::GetOperations
        | Type::GetTasks
        | Type::GetAgent
        | Type::GetResourceProviders
        // Container calls are authorized later, by the container's user. The others have no effect
        // for any caller.
        | Type::LaunchNestedContainer
        | Type::WaitNestedContainer
        | Type::KillNestedContainer
        | Type::RemoveNestedContainer
        | Type::LaunchNestedContainerSession
        | Type::AttachContainerInput
        | Type::AttachContainerOutput
        | Type::LaunchContainer
        | Type::WaitContainer
        | Type::KillContainer
        | Type::RemoveContainer
        | Type::AddResourceProviderConfig
        | Type::UpdateResourceProviderConfig
        | Type::RemoveResourceProviderConfig
        | Type::MarkResourceProviderGone => return (Action::Read, Object::Something),
    };
    (Action::Ruled(list), Object::Something)
}

/// Removes images that no task uses, apart from those that the call names.
async fn prune_images(window: &AgentHandle, call: Call) -> Reply {
    let kept = call.prune_images.unwrap_or_default().excluded_images;
    let names = kept.into_iter().filter_map(|image| image.docker?.name);
    match window.prune_images(names.collect()).await {
        Ok(()) => reply::empty(StatusCode::OK),
        Err(why) => reply::text(StatusCode::INTERNAL_SERVER_ERROR, why),
    }
}

async fn served(
    api: &Arc<Api>,
    caller: &Caller,
    window: &AgentHandle,
    codec: Codec,
    call: Call,
) -> Reply {
    let of_state = match call.r#type() {
        Type::GetHealth => return message(codec, &answers::health()),
        Type::GetFlags => return message(codec, &answers::flags(&api.facts.agent_flags)),
        Type::GetVersion => return message(codec, &answers::version(&Build::default())),
        Type::GetLoggingLevel => {
            return message(codec, &answers::logging_level(logging::level()));
        }
        Type::SetLoggingLevel => {
            let set = call.set_logging_level.unwrap_or_default();
            return logging::call(set.level(), set.duration);
        }
        Type::GetOperations => return message(codec, &answers::operations()),
        Type::GetResourceProviders => {
            return message(codec, &answers::resource_providers());
        }
        Type::ListFiles | Type::ReadFile => {
            return of_files(api, caller, window, codec, call).await;
        }
        Type::GetContainers => {
            let inner = call.get_containers.unwrap_or_default().show_nested();
            return in_containers(api, caller, window, codec, inner).await;
        }
        Type::PruneImages => return prune_images(window, call).await,
        Type::GetMetrics | Type::GetAgent => None,
        Type::GetState => Some(Part::State),
        Type::GetTasks => Some(Part::Tasks),
        Type::GetExecutors => Some(Part::Executors),
        Type::GetFrameworks => Some(Part::Frameworks),
        Type::Unknown
        | Type::LaunchNestedContainer
        | Type::WaitNestedContainer
        | Type::KillNestedContainer
        | Type::RemoveNestedContainer
        | Type::LaunchNestedContainerSession
        | Type::AttachContainerInput
        | Type::AttachContainerOutput
        | Type::LaunchContainer
        | Type::WaitContainer
        | Type::KillContainer
        | Type::RemoveContainer
        | Type::AddResourceProviderConfig
        | Type::UpdateResourceProviderConfig
        | Type::RemoveResourceProviderConfig
        | Type::MarkResourceProviderGone => return not_served(call.r#type()),
    };
    let Some(view) = window.view().await else {
        return stopping();
    };
    let sight = api.policy.sight(caller);
    let Some(of_state) = of_state else {
        let response = match call.r#type() {
            Type::GetMetrics => answers::metrics(&metrics(api, window, &view)),
            _ => {
                let shown = Shown(&sight, WORK);
                with_state(api, window, &view, &BTreeMap::new(), shown, answers::agent)
            }
        };
        return message(codec, &response);
    };
    of_part(api, window, codec, of_state, view, sight).await
}

/// Answers a call about files of tasks.
async fn of_files(
    api: &Api,
    caller: &Caller,
    window: &AgentHandle,
    codec: Codec,
    call: Call,
) -> Reply {
    let (to_list, to_read) = (call.list_files, call.read_file.unwrap_or_default());
    let path = to_list
        .as_ref()
        .map_or(to_read.path(), |asked| asked.path());
    match NodeLog::at(api, caller, OF_AGENT, path) {
        Ok(Some(_)) if to_list.is_some() => return message(codec, &answers::files(Vec::new())),
        Ok(Some(log)) => {
            return match log.read(to_read.offset(), to_read.length).await {
                Ok(piece) => message(codec, &answers::read(piece.size, piece.bytes)),
                Err(refusal) => *refusal,
            };
        }
        Ok(None) => {}
        Err(refusal) => return *refusal,
    }
    if to_list.is_none()
        && let Err(denied) = caller.may_read_sandbox_file(path)
    {
        return reply::forbidden(&denied);
    }
    if let Err(denied) = files::may_read(api, caller, window, path).await {
        return reply::forbidden(&denied);
    }
    match to_list {
        Some(asked) => list(window, codec, asked).await,
        None => read(window, codec, to_read).await,
    }
}

/// Answers a call for a part of the agent's state, filtered by what the caller may see.
async fn of_part(
    api: &Arc<Api>,
    window: &AgentHandle,
    codec: Codec,
    of_state: Part,
    view: AgentView,
    sight: Sight,
) -> Reply {
    let (for_writer, window) = (Arc::clone(api), window.clone());
    let write = move || {
        let lists = match of_state {
            Part::State => WORK,
            Part::Tasks => &[List::ViewFrameworks, List::ViewTasks],
            Part::Executors => &[List::ViewFrameworks, List::ViewExecutors],
            Part::Frameworks => &[List::ViewFrameworks],
        };
        let shown = Shown(&sight, lists);
        with_state(
            &for_writer,
            &window,
            &view,
            &BTreeMap::new(),
            shown,
            |state| part(of_state, state, codec),
        )
    };
    match aside(api, write).await {
        Ok(Written { pieces, held }) => {
            reply::pieces(StatusCode::OK, codec.media_type(), pieces, Some(held))
        }
        Err(refusal) => *refusal,
    }
}

/// Answers GET_CONTAINERS. It includes nested containers on request.
async fn in_containers(
    api: &Arc<Api>,
    caller: &Caller,
    window: &AgentHandle,
    codec: Codec,
    inner: bool,
) -> Reply {
    let sight = api.policy.sight(caller);
    let Some(seen) = window.snapshot().await else {
        return stopping();
    };
    window.containers.prune(&seen);
    let inner = match inner {
        true => window.containers.running(),
        false => Vec::new(),
    };
    let (for_writer, window) = (Arc::clone(api), window.clone());
    let write = move || {
        let usage = window.measure(&seen.pids);
        let shown = Shown(&sight, &[List::ViewContainers]);
        with_state(&for_writer, &window, &seen.view, &usage, shown, |state| {
            containers(state, &inner, codec)
        })
    };
    match aside(api, write).await {
        Ok(Written { pieces, held }) => {
            reply::pieces(StatusCode::OK, codec.media_type(), pieces, Some(held))
        }
        Err(refusal) => *refusal,
    }
}

async fn list(window: &AgentHandle, codec: Codec, asked: v1::agent::call::ListFiles) -> Reply {
    match files::listed(window, asked.path().to_owned()).await {
        Ok(found) => {
            let files = found.into_iter().map(|file| file.message()).collect();
            message(codec, &answers::files(files))
        }
        Err(fault) => failed(&fault),
    }
}

async fn read(window: &AgentHandle, codec: Codec, asked: v1::agent::call::ReadFile) -> Reply {
    let path = asked.path().to_owned();
    match files::piece(window, path, asked.offset, asked.length).await {
        Ok(piece) => message(codec, &answers::read(piece.size, piece.bytes)),
        Err(fault) => failed(&fault),
    }
}

fn not_served(kind: Type) -> Reply {
    refused(&Refusal::NotImplemented(format!(
        "Call '{}' is not supported: this agent has no resource providers",
        kind.as_str_name()
    )))
}
