//! Relays the `/metrics` of an agent through its tunnel, for agents that Prometheus cannot reach.

use http::StatusCode;
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_TYPE, HeaderValue};
use http_body_util::{BodyExt, Limited};
use shoal_http::{gzip, reply};
use shoal_master::State;
use shoal_v1::targets::ScrapeTarget;

use super::inside::{away, question};
use super::{Call, Outcome, names};
use crate::limits;

pub(super) async fn agent_metrics(call: &Call<'_>, name: &str) -> Outcome {
    let view = call.view().await?;
    let agent = names::agent_named(&view.state, name)?;
    let failed = |why: &str| {
        let error = format!("cannot relay the metrics of agent {agent}: {why}");
        Box::new(reply::problem(StatusCode::BAD_GATEWAY, error, "", ""))
    };
    // A scrape of a dark site must not wait for a tunnel.
    if !view
        .state
        .offers
        .agent(agent)
        .is_some_and(|row| row.is_connected())
    {
        return Err(failed("it is not connected"));
    }
    let mut request = question("/metrics", &[]);
    let coding = HeaderValue::from_static("gzip");
    request.headers_mut().insert(ACCEPT_ENCODING, coding);
    if let Some(accept) = call.headers.get(ACCEPT) {
        request.headers_mut().insert(ACCEPT, accept.clone());
    }
    let asked = call.api.tunnels.ask(call.master, agent, request).await;
    let (parts, body) = asked.map_err(|error| away(&error))?.into_parts();
    if parts.status == StatusCode::NOT_FOUND {
        return Err(failed(
            "it runs release 0.1; upgrade it, or scrape it directly",
        ));
    }
    let body = Limited::new(body, limits::HTTP_BODY_BYTES).collect().await;
    let body = body.map_err(|_| failed("its response was interrupted"))?;
    // The scraper's own request decides about the encoding of the reply.
    let body = gzip::unpacked(&parts.headers, body.to_bytes(), limits::HTTP_BODY_BYTES).await;
    let body = body.map_err(|_| failed("its response is damaged or too large"))?;
    let mut reply = reply::whole(parts.status, "text/plain", body);
    // The agent must not be able to serve a page from the master's origin.
    let kind = parts.headers.get(CONTENT_TYPE);
    if let Some(kind) = kind.filter(|it| it.to_str().is_ok_and(is_metrics)) {
        reply.headers_mut().insert(CONTENT_TYPE, kind.clone());
    }
    Ok(reply)
}

/// The scrape targets of the agents that gossip only within their sites. Disconnected ones stay listed, so that
/// Prometheus reports them as down.
pub(super) fn relayed_targets(call: &Call<'_>, state: &State) -> Vec<ScrapeTarget> {
    let remote = state
        .offers
        .agents()
        .filter(|(_, row)| row.info.is_confined());
    let targets = remote.map(|(agent, row)| {
        let (name, site) = (row.info.name.as_str(), row.info.site().unwrap_or_default());
        let labels = [
            ("__meta_shoal_node", name.to_owned()),
            ("__meta_shoal_roles", "agent".to_owned()),
            ("__meta_shoal_site", site.to_string()),
            (
                "__metrics_path__",
                format!("/shoal/v1/agents/{agent}/metrics"),
            ),
            ("__scheme__", call.api.scheme().to_owned()),
            // The address is the master's, so it cannot identify the agent.
            ("instance", format!("{site}/{name}")),
        ];
        ScrapeTarget {
            targets: vec![call.api.board.http().to_string()],
            labels: labels.map(|(key, value)| (key.to_owned(), value)).into(),
        }
    });
    targets.collect()
}

fn is_metrics(content_type: &str) -> bool {
    let (essence, _) = content_type.split_once(';').unwrap_or((content_type, ""));
    matches!(essence, "text/plain" | "application/openmetrics-text") && !content_type.contains(',')
}

#[cfg(test)]
mod tests {
    use super::is_metrics;

    #[test]
    fn only_the_content_types_of_metrics_are_relayed() {
        assert!(is_metrics("text/plain"));
        assert!(is_metrics("application/openmetrics-text; version=1.0.0"));
        assert!(!is_metrics("text/html"));
        assert!(!is_metrics("text/plain; charset=utf-8, text/html"));
    }
}
