//! `/registrar(1)/registry`: a Mesos master's persistent registry, derived from the ledger.

use bytes::Bytes;
use shoal_api::{AgentId, Timestamp};

use super::stream::Stream;
use super::{Identity, Source, listed};
use crate::json::{Message as _, write};
use crate::operator::{answers, show};

/// The agents that are not admitted, each with the time of that change.
#[derive(Clone, Debug, Default)]
pub struct Outside {
    /// The unreachable agents, which may return.
    pub unreachable: Vec<(AgentId, Timestamp)>,
    /// The agents that are permanently gone.
    pub gone: Vec<(AgentId, Timestamp)>,
}

/// Writes the body, in chunks.
pub fn registry(
    identity: &Identity<'_>,
    source: &dyn Source,
    outside: &Outside,
    sink: &mut dyn FnMut(Bytes),
) {
    let mut out = Stream::new(sink);
    out.open('{');
    if let Some(leader) = &identity.leader {
        out.key("master");
        out.open('{');
        leader.info().put(out.key("info"));
        out.close('}');
    }
    out.key("slaves");
    out.open('{');
    out.key("slaves");
    out.open('[');
    for agent in listed(source) {
        out.item();
        out.open('{');
        show::agent_info(agent.id, agent.info).put(out.key("info"));
        if let Some(drain) = &agent.drain {
            show::drain(drain).put(out.key("drain_info"));
        }
        write::boolean(out.key("deactivated"), agent.deactivated);
        out.close('}');
    }
    out.close(']');
    out.close('}');
    for (name, agents) in [
        ("unreachable", &outside.unreachable),
        ("gone", &outside.gone),
    ] {
        out.key(name);
        out.open('{');
        out.key("slaves");
        out.open('[');
        for (agent, since) in agents {
            out.item();
            out.open('{');
            show::agent_id(*agent).put(out.key("id"));
            show::time(*since).put(out.key("timestamp"));
            out.close('}');
        }
        out.close(']');
        out.close('}');
    }
    out.key("weights");
    out.open('[');
    for weight in answers::weight_infos(source) {
        out.item();
        out.open('{');
        weight.put(out.key("info"));
        out.close('}');
    }
    out.close(']');
    let quotas = answers::quota_status(source).configs;
    write::list(out.key("quota_configs"), &quotas, |out, quota| {
        quota.put(out)
    });
    out.close('}');
    out.finish();
}
