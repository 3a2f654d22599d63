//! The writes that failovers have lost, and `shoal volumes acknowledge`.

use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::volumes::{AcknowledgedLosses, LostWrites};

use super::{Selection, route};
use crate::list::confirm;
use crate::output::OutputForm;
use crate::output::page::{Page, span};
use crate::response::{parse, to_json};

pub(crate) fn describe_loss(page: &Page, lost: &LostWrites) -> String {
    let length = span(lost.until.saturating_sub(lost.from) as f64);
    format!(
        "up to {length} of writes after {}",
        page.moment(lost.from as f64)
    )
}

pub(super) fn acknowledge(
    client: &Client,
    form: OutputForm,
    selection: &Selection,
) -> Result<(), Failure> {
    let answer = client.post(&route("acknowledge", &[]), &to_json(&selection.selector()))?;
    let answer: AcknowledgedLosses = parse(answer)?;
    let line = match answer.acknowledged.len() {
        0 => "there are no lost writes to acknowledge\n".to_owned(),
        1 => "acknowledged 1 period of lost writes\n".to_owned(),
        count => format!("acknowledged {count} periods of lost writes\n"),
    };
    confirm(form, &to_json(&answer), &line)
}
