//! A problem at a position in a file.

use std::fmt;

use crate::warning::Code;

/// A line and a column, both counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The line.
    pub line: usize,
    /// The column.
    pub column: usize,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}

/// A problem and its position. It prints as `LINE:COLUMN: MESSAGE`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Diagnostic {
    /// Where the problem is.
    pub position: Position,
    /// The key, the problem and the fix.
    pub message: String,
    /// Its kind, if it is reported as a warning.
    pub code: Code,
}

impl Diagnostic {
    /// A problem at `position`. As a warning, it has [`Code::KeyIgnored`], and so fails `--strict`.
    pub fn new(position: Position, message: impl Into<String>) -> Diagnostic {
        let message = message.into();
        Diagnostic {
            position,
            message,
            code: Code::KeyIgnored,
        }
    }

    /// The same problem with another code.
    #[must_use]
    pub fn with_code(self, code: Code) -> Diagnostic {
        Diagnostic { code, ..self }
    }

    /// A problem with the value of `key`. The key of the whole document is empty.
    pub fn of_key(position: Position, key: &str, problem: &str) -> Diagnostic {
        match key {
            "" => Diagnostic::new(position, problem),
            key => Diagnostic::new(position, format!("`{key}`: {problem}")),
        }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.position, self.message)
    }
}

/// The offsets at which the lines of a text start.
pub(crate) struct Lines(Vec<usize>);

impl Lines {
    pub(crate) fn of(text: &str) -> Lines {
        let starts = text.match_indices('\n').map(|(offset, _)| offset + 1);
        Lines([0].into_iter().chain(starts).collect())
    }

    /// The position of a byte offset. Columns count bytes.
    pub(crate) fn position(&self, offset: usize) -> Position {
        let line = self.0.partition_point(|start| *start <= offset);
        let column = offset - self.0[line - 1] + 1;
        Position { line, column }
    }
}
