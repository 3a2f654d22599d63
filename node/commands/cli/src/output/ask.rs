//! What cannot be taken back is asked about first, at a terminal, or confirmed by `--yes`.

use std::io::{self, BufRead, IsTerminal, Write};

use shoal_host::failure::{Exit, Failure};

/// Looks whether there is anybody to ask; `what` is to be confirmed, and `follows` is what comes of it.
///
/// # Errors
/// [`Exit::Usage`] if there is not.
pub fn need_terminal(what: &str, follows: &str) -> Result<(), Failure> {
    if io::stdin().is_terminal() {
        return Ok(());
    }
    let error = format!("{what} needs confirmation, but standard input is not a terminal");
    let hint = format!("pass --yes to confirm: {follows}");
    Err(Failure::new(Exit::Usage, error, hint))
}

/// Asks a question whose only good answer is this word.
///
/// # Errors
/// [`Exit::Failed`] if the answer is another one.
pub fn ask(question: &str, word: &str) -> Result<(), Failure> {
    let mut line = String::new();
    // Who sees no question gives no answer.
    let read = write!(io::stderr(), "{question}")
        .and_then(|()| io::stderr().flush())
        .and_then(|()| io::stdin().lock().read_line(&mut line));
    if read.is_ok() && line.trim() == word {
        return Ok(());
    }
    let error = "not confirmed: nothing was changed";
    Err(Failure::new(Exit::Failed, error, ""))
}
