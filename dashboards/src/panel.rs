//! What a dashboard is made of, before it becomes Grafana's JSON.

/// The unit in which a panel shows its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A number.
    Count,
    /// A rate per second.
    PerSecond,
    /// Seconds.
    Seconds,
    /// Bytes.
    Bytes,
    /// Bytes per second.
    BytesPerSecond,
    /// A share from 0 to 1.
    Share,
    /// 1 is yes, 0 is no.
    YesNo,
}

/// The visualization of a panel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Look {
    /// One large number for each series.
    Number,
    /// Lines over time.
    Lines,
    /// Areas over time, on top of each other.
    Areas,
}

/// One query, and the legend of its series.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// PromQL.
    pub expression: String,
    /// Grafana's template for the name of a series.
    pub legend: &'static str,
}

/// One panel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Panel {
    /// Its title.
    pub title: &'static str,
    /// How it is drawn.
    pub look: Look,
    /// The unit of its values.
    pub unit: Unit,
    /// Its queries.
    pub queries: Vec<Query>,
}

/// A group of panels under a title.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The group's title.
    pub title: &'static str,
    /// The panels, in reading order.
    pub panels: Vec<Panel>,
}

/// A dashboard variable that lists the values of a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variable {
    /// The name of the label, and of the variable.
    pub label: &'static str,
    /// Its title.
    pub title: &'static str,
    /// The name of a metric that has the label.
    pub metric: &'static str,
}

/// A dashboard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Board {
    /// Its name in file names and URLs.
    pub name: &'static str,
    /// Its title.
    pub title: &'static str,
    /// One sentence.
    pub about: &'static str,
    /// A further variable, which chooses among objects.
    pub variable: Option<Variable>,
    /// Its rows, from top to bottom.
    pub rows: Vec<Row>,
}

/// A group of panels.
pub fn row(title: &'static str, panels: Vec<Panel>) -> Row {
    Row { title, panels }
}

/// A large number.
pub fn number(title: &'static str, unit: Unit, expression: String) -> Panel {
    panel(title, Look::Number, unit).with("", expression)
}

/// A panel without queries.
pub fn panel(title: &'static str, look: Look, unit: Unit) -> Panel {
    Panel {
        title,
        look,
        unit,
        queries: Vec::new(),
    }
}

/// Lines of one query.
pub fn lines(title: &'static str, unit: Unit, legend: &'static str, expression: String) -> Panel {
    panel(title, Look::Lines, unit).with(legend, expression)
}

/// Areas of one query.
pub fn areas(title: &'static str, unit: Unit, legend: &'static str, expression: String) -> Panel {
    panel(title, Look::Areas, unit).with(legend, expression)
}

impl Panel {
    /// Adds a query.
    pub fn with(mut self, legend: &'static str, expression: String) -> Panel {
        self.queries.push(Query { expression, legend });
        self
    }
}
