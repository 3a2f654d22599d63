//! The definition of an alert: its condition, its message, its runbook and its test cases.

/// The urgency of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// It needs attention immediately.
    Critical,
    /// It can wait for working hours.
    Warning,
}

impl Severity {
    /// The value of the `severity` label.
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Critical => "critical",
            Severity::Warning => "warning",
        }
    }
}

/// Series of a made-up cluster, in the notation of `promtool test rules`, one sample per 15 s.
pub type Series = &'static [(&'static str, &'static str)];
/// Names and values of labels.
pub type Labels = &'static [(&'static str, &'static str)];

/// One alert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// Its name, which is also the anchor of its runbook.
    pub name: &'static str,
    /// Its urgency.
    pub severity: Severity,
    /// The PromQL expression. Each series that it returns fires the alert.
    pub expression: String,
    /// For how long it must hold.
    pub hold: &'static str,
    /// One line; may name the node as `{{ $labels.instance }}`.
    pub summary: &'static str,
    /// What it means for users of the cluster.
    pub meaning: &'static str,
    /// The steps to diagnose it.
    pub look: &'static [&'static str],
    /// The steps to fix it.
    pub act: &'static [&'static str],
    /// A cluster in which it fires 40 minutes after the first sample, once, with these labels.
    pub fires: (Series, Labels),
    /// A cluster in which it does not.
    pub quiet: Series,
}

impl Alert {
    /// Creates a critical alert.
    pub fn critical(name: &'static str, hold: &'static str, expression: String) -> Alert {
        Alert {
            name,
            severity: Severity::Critical,
            expression,
            hold,
            summary: "",
            meaning: "",
            look: &[],
            act: &[],
            fires: (&[], &[]),
            quiet: &[],
        }
    }

    /// Creates a warning.
    pub fn warning(name: &'static str, hold: &'static str, expression: String) -> Alert {
        Alert {
            severity: Severity::Warning,
            ..Alert::critical(name, hold, expression)
        }
    }

    /// Sets its summary and its meaning.
    pub fn says(mut self, summary: &'static str, meaning: &'static str) -> Alert {
        (self.summary, self.meaning) = (summary, meaning);
        self
    }

    /// Sets the steps to diagnose and to fix it.
    pub fn steps(mut self, look: &'static [&'static str], act: &'static [&'static str]) -> Alert {
        (self.look, self.act) = (look, act);
        self
    }

    /// Sets the test case in which it fires.
    pub fn fires(mut self, series: Series, labels: Labels) -> Alert {
        self.fires = (series, labels);
        self
    }

    /// Sets the test case in which it does not fire.
    pub fn quiet(mut self, series: Series) -> Alert {
        self.quiet = series;
        self
    }
}
