//! How the time of Marathon's `GET /v2/apps` grows with the number of apps.

use std::ops::Range;
use std::time::Instant;

use http::Method;
use serde_json::json;
use shoal_host::failure::Failure;

use crate::Measured;
use crate::api::Http;
use crate::cluster::{Cluster, Plan, Security};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median};
use crate::flags::AppsFlags;

const ROUNDS: usize = 21;

/// Runs the measurement.
pub(super) async fn run(flags: &AppsFlags) -> Result<Measured, Failure> {
    let tenth = flags.apps / 10;
    let measure = async |cluster: &Cluster| {
        let api = Http::of(cluster)?;
        Ok((
            grow(&api, 0..tenth).await?,
            grow(&api, tenth..flags.apps).await?,
        ))
    };
    let (few, many) = Plan::masters(1)
        .run_with(Security::Tls, &flags.cluster, measure)
        .await?;
    Ok(Measured {
        figures: vec![Figure::new("apps.list", many, "ms").beside("a tenth of the apps", few)],
        setup: vec![format!(
            "1 master with TLS and no agent; {} apps with one waiting instance each; the median of {ROUNDS} requests",
            flags.apps
        )],
    })
}

/// Creates apps, and returns the milliseconds that listing all apps takes.
async fn grow(api: &Http, numbers: Range<u32>) -> Result<f64, Failure> {
    let apps =
        numbers.map(|it| json!({ "id": format!("/team{}/app{it}", it % 10), "cmd": "./serve" }));
    api.send(Method::PUT, "/v2/apps?partialUpdate=false", &apps.collect())
        .await?;
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let began = Instant::now();
        api.get("/v2/apps").await?;
        times.push(milliseconds(began.elapsed()));
    }
    Ok(median(&times))
}
