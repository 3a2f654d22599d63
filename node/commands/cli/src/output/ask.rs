//! Confirmation prompts for irreversible actions. `--yes` skips them.

use std::io::{self, BufRead, IsTerminal, Write};

use shoal_host::failure::{Exit, Failure};

/// Checks that there is a terminal to prompt on. `what` names the action, and `follows` its
/// consequence.
///
/// [`Exit::Usage`] if there is no terminal.
pub fn need_terminal(what: &str, follows: &str) -> Result<(), Failure> {
    if io::stdin().is_terminal() {
        return Ok(());
    }
    let error = format!("{what} needs confirmation, but standard input is not a terminal");
    let hint = format!("pass --yes to confirm: {follows}");
    Err(Failure::new(Exit::Usage, error, hint))
}

/// Prints a question, and requires `word` as the answer.
///
/// [`Exit::Failed`] for any other answer.
pub fn ask(question: &str, word: &str) -> Result<(), Failure> {
    let mut line = String::new();
    // If the prompt cannot be written, no answer is read.
    let read = write!(io::stderr(), "{question}")
        .and_then(|()| io::stderr().flush())
        .and_then(|()| io::stdin().lock().read_line(&mut line));
    if read.is_ok() && line.trim() == word {
        return Ok(());
    }
    let error = "not confirmed: nothing was changed";
    Err(Failure::new(Exit::Failed, error, ""))
}
