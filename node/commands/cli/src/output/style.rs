//! Colour, on a terminal only. `NO_COLOR` (<https://no-color.org>) and `TERM=dumb` turn it off.

use std::ffi::OsStr;
use std::fmt::Display;
use std::io::{self, IsTerminal};

/// Whether an output stream gets colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    is_coloured: bool,
}

/// The meaning of a piece of text, which decides its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// Healthy or done: green.
    Good,
    /// In progress, or in need of attention: yellow.
    Warning,
    /// Failed: red.
    Bad,
    /// A heading: bold.
    Heading,
    /// Secondary detail: dim.
    Faint,
    /// The nth of several sources. Neighbours get different colours.
    Source(u64),
}

impl Style {
    /// No colour.
    pub const PLAIN: Style = Style { is_coloured: false };

    /// The style of standard output.
    pub fn stdout() -> Style {
        Style::of(&io::stdout())
    }

    /// The style of standard error.
    pub fn stderr() -> Style {
        Style::of(&io::stderr())
    }

    fn of(stream: &impl IsTerminal) -> Style {
        let (no_color, term) = (std::env::var_os("NO_COLOR"), std::env::var_os("TERM"));
        let is_coloured = stream.is_terminal() && allows(no_color.as_deref(), term.as_deref());
        Style { is_coloured }
    }

    /// The text in the colour of `tone`. Pad it first: the escape sequences count as characters.
    pub fn paint(self, tone: Tone, text: impl Display) -> String {
        if !self.is_coloured {
            return text.to_string();
        }
        // Source: ECMA-48, select graphic rendition.
        let code = match tone {
            Tone::Good => 32,
            Tone::Warning => 33,
            Tone::Bad => 31,
            Tone::Heading => 1,
            Tone::Faint => 2,
            Tone::Source(number) => [36, 35, 32, 34, 33][(number % 5) as usize],
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}

fn allows(no_color: Option<&OsStr>, term: Option<&OsStr>) -> bool {
    no_color.is_none_or(OsStr::is_empty) && term.is_none_or(|term| term != "dumb")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_needs_a_terminal_and_an_environment_that_allows_it() {
        let set = |text| Some(OsStr::new(text));
        assert!(allows(None, set("xterm")) && allows(set(""), None));
        assert!(!allows(set("1"), set("xterm")) && !allows(None, set("dumb")));
        assert_eq!(Style::of(&tempfile::tempfile().unwrap()), Style::PLAIN);
        assert_eq!(Style::PLAIN.paint(Tone::Bad, "down"), "down");
        let coloured = Style { is_coloured: true };
        assert_eq!(coloured.paint(Tone::Bad, "down"), "\x1b[31mdown\x1b[0m");
    }
}
