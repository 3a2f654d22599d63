//! The part of `shoal plan` that asks the master whether the definitions fit.

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::placement::{Forecast, PLAN_PATH, PlanRequest, Shortfall, Unplaced};
use shoal_v1::services::Plan;

use crate::output::placement;
use crate::output::printable;
use crate::response::{found, parse, to_json};

/// `None` from a master of release 0.1.0.
pub(super) fn ask(client: &Client, request: &PlanRequest) -> Result<Option<Plan>, Failure> {
    found(client.post(PLAN_PATH, &to_json(request)))?
        .map(parse)
        .transpose()
}

/// A paragraph for each service or job that would not fit.
pub(super) fn describe(forecast: &Forecast) -> String {
    let mut text: String = forecast.unplaced.iter().map(paragraph).collect();
    if !forecast.complete {
        text += "\nthe plan is too large to try every instance\n";
    }
    text
}

fn paragraph(unplaced: &Unplaced) -> String {
    let name = printable(&unplaced.name);
    let heading = match unplaced.shortfall {
        Shortfall::Instances { wanted: 1, .. } => format!("{name}: its instance would not fit"),
        Shortfall::Instances { missing, wanted } => {
            format!("{name}: {missing} of {wanted} instances would not fit")
        }
        Shortfall::Surge => {
            format!("{name}: the update would stall, because its first new instance would not fit")
        }
        Shortfall::Run => format!("job {name}: a run would not fit"),
    };
    let mut text = format!("\n{heading}\n{}", placement::reasons(&unplaced.placement));
    if unplaced.shortfall == Shortfall::Surge {
        text += "  lower `update.min_healthy` to stop an old instance first\n";
    }
    if unplaced.may_preempt {
        text += "  it may make room by preempting tasks of lower priority\n";
    }
    text
}

/// The failure of `--strict`, if anything would not fit.
pub(super) fn require_fit(forecast: &Forecast) -> Result<(), Failure> {
    let Some(first) = forecast.unplaced.first() else {
        return Ok(());
    };
    let error = match forecast.unplaced.len() - 1 {
        0 => format!("{} would not fit", first.name),
        more => format!("{} and {more} more would not fit", first.name),
    };
    Err(Failure::new(
        Exit::Failed,
        error,
        "change the definitions, or add capacity",
    ))
}
