//! Reads the causes that agents before release 0.5 report only as text.

use shoal_proxy::protocol::Failure;
use shoal_v1::ingress::IngressFailureCause;

/// Routes and certificates share port 0.
pub(crate) fn ingress_cause(failure: &Failure) -> IngressFailureCause {
    match failure.port {
        0 if failure.error.contains(" answers 503: ") => IngressFailureCause::Route,
        0 => IngressFailureCause::Certificate,
        _ => IngressFailureCause::Port,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reports_of_an_old_ingress_have_a_cause() {
        for (port, error, cause) in [
            (
                0,
                "a.test/ answers 503: no users",
                IngressFailureCause::Route,
            ),
            (0, "a.test: invalid key", IngressFailureCause::Certificate),
            (
                80,
                "0.0.0.0:80 is already in use",
                IngressFailureCause::Port,
            ),
        ] {
            let failure = Failure {
                port,
                error: error.to_owned(),
                ..Failure::default()
            };
            assert_eq!(ingress_cause(&failure), cause);
        }
    }
}
