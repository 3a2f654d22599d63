//! The operations on loaded images.

use super::Operation;
use crate::images::ImageList;
use crate::responses::SlowResult;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("images", "List the loaded images").returns::<ImageList>(),
        Operation::new("PUT", "images/load", "Load the output of `docker save`")
            .query::<bool>(
                "dry_run",
                "Only check that an agent can store images, and ignore the body.",
            )
            .query::<String>("bundle", "Store the body as the bundle with this name.")
            .takes_raw("application/x-tar")
            .returns::<SlowResult<ImageList>>(),
        Operation::post("images/remove", "Remove a loaded image")
            .requires::<String>(
                "name",
                "Its name, for all versions, or at least 12 digits of the id of one.",
            )
            .returns::<ImageList>(),
    ]
}
