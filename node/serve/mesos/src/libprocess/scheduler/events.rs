//! Translates v1 events to the messages of a scheduler driver. Source: `messages.proto` of Mesos.

use std::collections::BTreeSet;

use shoal_mesos::proto::v1::TaskStatus;
use shoal_mesos::proto::v1::scheduler::Event;
use shoal_mesos::proto::v1::scheduler::event::Type;

use crate::libprocess::link::Outgoing;
use crate::libprocess::wire::Writer;

/// The message for an event of `framework`, or `None` if v0 has none. `master` is this master's pid.
pub(crate) fn translate(event: &Event, framework: &str, master: &str) -> Option<Outgoing> {
    let new = Writer::new();
    Some(match event.r#type() {
        Type::Offers => {
            // A driver needs one agent pid per offer. An empty one makes it send framework messages to the master.
            let offers = event.offers.as_ref()?.offers.iter();
            let body = offers.fold(new, |body, offer| body.message(1, Some(offer)).bytes(2, ""));
            ("ResourceOffers", body)
        }
        Type::Rescind => rescind(event.rescind.as_ref()?.offer_id.as_ref()?.value()),
        Type::Update => update(event.update.as_ref()?.status.as_ref()?, framework, master),
        Type::Message => {
            let message = event.message.as_ref()?;
            let body = new.message(1, message.agent_id.as_ref()).id(2, framework);
            let body = body.message(3, message.executor_id.as_ref());
            ("ExecutorToFramework", body.bytes(4, message.data()))
        }
        Type::Failure => {
            let failure = event.failure.as_ref()?;
            let body = new.message(1, failure.agent_id.as_ref());
            match &failure.executor_id {
                Some(executor) => {
                    let body = body.id(2, framework).id(3, executor.value());
                    ("ExitedExecutor", body.int(4, failure.status()))
                }
                None => ("LostSlave", body),
            }
        }
        Type::Error => error(event.error.as_ref()?.message()),
        Type::Unknown
        | Type::Subscribed
        | Type::Heartbeat
        | Type::InverseOffers
        | Type::RescindInverseOffer
        | Type::UpdateOperationStatus => return None,
    })
}

/// A driver acknowledges an update that has a pid, so only one with a uuid gets a pid.
fn update(status: &TaskStatus, framework: &str, master: &str) -> Outgoing {
    let update = Writer::new()
        .id(1, framework)
        .message(2, status.executor_id.as_ref())
        .message(3, status.agent_id.as_ref())
        .message(4, Some(status))
        .double(5, status.timestamp());
    let body = match &status.uuid {
        Some(uuid) => Writer::new()
            .bytes(1, update.bytes(6, uuid))
            .bytes(2, master),
        None => Writer::new().bytes(1, update),
    };
    ("StatusUpdate", body)
}

pub(crate) fn rescind(offer: &str) -> Outgoing {
    ("RescindResourceOffer", Writer::new().id(1, offer))
}

/// Makes the driver abort.
pub(crate) fn error(why: &str) -> Outgoing {
    ("FrameworkError", Writer::new().bytes(2, why))
}

/// Applies an event to the ids of the outstanding offers.
pub(crate) fn track_offers(offers: &mut BTreeSet<String>, event: &Event) {
    let made = event.offers.iter().flat_map(|made| &made.offers);
    offers.extend(made.filter_map(|offer| offer.id.clone()?.value));
    if let Some(id) = event.rescind.as_ref().and_then(|it| it.offer_id.as_ref()) {
        offers.remove(id.value());
    }
}

#[cfg(test)]
mod tests {
    use shoal_mesos::codec::Codec;

    use super::*;
    use crate::libprocess::wire::Fields;

    fn translated(json: &str) -> Option<Outgoing> {
        let event = Codec::Json.decode(json.replace('\'', "\"").as_bytes());
        translate(&event.unwrap(), "f", "master@192.0.2.1:5050")
    }

    #[test]
    fn only_an_update_with_a_uuid_has_a_pid() {
        for (uuid, is_acknowledged) in [(",'uuid':'YWJj'", true), ("", false)] {
            let status = format!("{{'task_id':{{'value':'t'}},'state':'TASK_RUNNING'{uuid}}}");
            let (_, body) = translated(&format!(
                "{{'type':'UPDATE','update':{{'status':{status}}}}}"
            ))
            .unwrap();
            let fields = Fields::of(body.as_ref()).unwrap();
            assert_eq!(fields.bytes(2).is_some(), is_acknowledged);
            assert_eq!(
                fields.nested(1).unwrap().bytes(6).is_some(),
                is_acknowledged
            );
        }
    }

    #[test]
    fn a_failure_is_of_an_agent_or_of_an_executor() {
        let failure = |rest| {
            translated(&format!(
                "{{'type':'FAILURE','failure':{{'agent_id':{{'value':'a'}}{rest}}}}}"
            ))
        };
        let agent = Writer::new().id(1, "a");
        assert_eq!(failure(""), Some(("LostSlave", agent.clone())));
        let exited = ("ExitedExecutor", agent.id(2, "f").id(3, "e").int(4, -1));
        assert_eq!(
            failure(",'executor_id':{'value':'e'},'status':-1"),
            Some(exited)
        );
        assert_eq!(translated("{'type':'HEARTBEAT'}"), None);
    }
}
