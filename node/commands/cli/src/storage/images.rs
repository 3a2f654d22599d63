//! `shoal image`: loads the output of `docker save` into the cluster.

use std::cell::OnceCell;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::images::{ImageList, LoadedImage, PATH};

use crate::definitions::Definition;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows};
use crate::response::{parse, parse_slow, to_json};
use crate::tasks::top::size;

/// `shoal image`.
#[derive(Clone, Debug, Subcommand)]
pub enum ImageCommand {
    /// Store images in the cluster, so that `shoal apply` uses them without a registry.
    Load {
        /// The output of `docker save`, also compressed with gzip. `-` is standard input.
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// List the loaded images, oldest first.
    List,
    /// Remove a loaded image that is not in use.
    Remove {
        /// A name such as web:1, for all its versions, or the id of one version.
        image: String,
    },
}

const COLUMNS: [ColumnOf<LoadedImage>; 6] = [
    ColumnOf::new("IMAGE", |row| row.name.clone()),
    ColumnOf::new("ID", short_id),
    ColumnOf::new("SIZE", |row| size(Some(row.size_bytes as f64))),
    ColumnOf::new("LOADED", |row| calendar(Some(row.loaded as f64))),
    ColumnOf::new("PREFIX", |row| optional(row.prefix.as_ref())),
    ColumnOf::new("STORED ON", |row| row.agents.join(",")),
];

fn short_id(image: &LoadedImage) -> String {
    format!("{:.12}", image.id.trim_start_matches("sha256:"))
}

/// Runs `shoal image`.
///
/// # Errors
/// The archive cannot be read, or the API refuses.
pub fn run(client: &Client, form: OutputForm, command: &ImageCommand) -> Result<(), Failure> {
    let (verb, list): (_, ImageList) = match command {
        ImageCommand::Load { file } => {
            let archive = open(file)?;
            // A refusal during the upload could be lost with the connection.
            client.send("PUT", &format!("{PATH}/load?dry_run=true"), None)?;
            (
                "loaded",
                parse_slow(client.put_archive(&format!("{PATH}/load"), archive)?)?,
            )
        }
        ImageCommand::Remove { image } => (
            "removed",
            parse(client.send(
                "POST",
                &format!("{PATH}/remove?name={}", encode(image)),
                None,
            )?)?,
        ),
        ImageCommand::List => {
            let list: ImageList = parse(client.get(PATH)?)?;
            return print_rows(form, &to_json(&list), &list.images, &COLUMNS);
        }
    };
    let lines = list
        .images
        .iter()
        .map(|it| format!("{verb} {} ({})\n", it.name, short_id(it)));
    confirm(form, &to_json(&list), &String::from_iter(lines))
}

fn open(file: &Path) -> Result<Box<dyn Read + Send>, Failure> {
    let hint = "pass an archive, as in `docker save web:1 | shoal image load -`";
    let unreadable = |why: String| {
        Failure::new(
            Exit::Usage,
            format!("cannot read {}: {why}", file.display()),
            hint,
        )
    };
    match file == Path::new("-") {
        true if io::stdin().is_terminal() => {
            Err(unreadable("standard input is a terminal".to_owned()))
        }
        true => Ok(Box::new(io::stdin())),
        false if file.is_dir() => Err(unreadable("it is a directory".to_owned())),
        false => Ok(Box::new(
            File::open(file).map_err(|error| unreadable(error.to_string()))?,
        )),
    }
}

/// The loaded images. A master of release 0.2 has none.
pub(crate) fn loaded(client: &Client) -> Result<ImageList, Failure> {
    match client.get(PATH) {
        Err(failure) if failure.exit == Exit::NotFound => Ok(ImageList::default()),
        answer => parse(answer?),
    }
}

/// Replaces the names of loaded images in native definitions by their references. `known` keeps the list for the next call.
pub(crate) fn pin(
    client: &Client,
    known: &OnceCell<ImageList>,
    mut definitions: Vec<Definition>,
) -> Result<Vec<Definition>, Failure> {
    if definitions.iter().all(|it| it.native.is_none()) {
        return Ok(definitions);
    }
    let images = match known.get() {
        Some(images) => images,
        None => loaded(client).map(|it| known.get_or_init(|| it))?,
    };
    for Definition {
        name,
        native,
        sites,
        ..
    } in &mut definitions
    {
        native.iter_mut().for_each(|it| images.pin(name, it));
        sites
            .iter_mut()
            .for_each(|it| images.pin_keys(name, &mut it.definition));
    }
    Ok(definitions)
}
