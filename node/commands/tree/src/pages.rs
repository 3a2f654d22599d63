//! Generates shell completions and manual pages from the command tree.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::{Args, Command};
use shoal_cli::output::print_text;
use shoal_host::failure::{Exit, Failure};

use crate::name_completion;

/// `shoal completions`.
///
/// # Errors
/// Standard output cannot be written.
pub fn completions(flags: &CompletionsFlags, mut tree: Command) -> Result<(), Failure> {
    let mut text = Vec::new();
    clap_complete::generate(flags.shell, &mut tree, "shoal", &mut text);
    let script = String::from_utf8_lossy(&text);
    print_text(&name_completion::extend(flags.shell, &script))
}

/// `shoal man`.
///
/// # Errors
/// [`Exit::Failed`] if the directory cannot be written.
pub fn man(flags: &ManFlags, tree: Command) -> Result<(), Failure> {
    let count = write(&flags.dir, tree).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format!(
                "cannot write manual pages to {}: {error}",
                flags.dir.display()
            ),
            "pass a writable directory to --dir",
        )
    })?;
    let dir = flags.dir.display();
    print_text(&format!(
        "wrote {count} pages to {dir}; start with `man -l {dir}/shoal.1`\n"
    ))
}

fn write(dir: &Path, tree: Command) -> io::Result<usize> {
    fs::create_dir_all(dir)?;
    clap_mangen::generate_to(tree, dir)?;
    let pages = fs::read_dir(dir)?.filter_map(Result::ok);
    let pages = pages.filter(|entry| entry.file_name().to_string_lossy().starts_with("shoal"));
    Ok(pages.count())
}

/// `shoal completions`.
#[derive(Args, Clone, Debug)]
pub struct CompletionsFlags {
    /// The shell to generate the script for.
    #[arg(value_enum)]
    pub shell: clap_complete::Shell,
}

/// `shoal man`.
#[derive(Args, Clone, Debug)]
pub struct ManFlags {
    /// The output directory. It is created if missing, and existing pages are replaced.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
}
