//! The volumes that release 0.3.0 guessed from the name of an image. Under Docker's rules, an agent inspects the image.

use super::Service;
use crate::context::Rules;
use crate::tree::Tree;

/// Where database images declare a `VOLUME`, which Compose keeps across updates.
const IMAGE_VOLUMES: [(&str, &str); 3] = [
    (
        "postgres postgis pgvector timescaledb",
        "/var/lib/postgresql",
    ),
    ("mysql mariadb percona", "/var/lib/mysql"),
    ("mongo", "/data/db"),
];

/// The data directory of a well-known database server. With another command, its image is usually a client.
pub(super) fn image_volume(service: &Service<'_>) -> Option<&'static str> {
    let written = (service.rules == Rules::Level3).then_some(service.written)?;
    let image = written
        .str("image")
        .rsplit('/')
        .next()?
        .split([':', '@'])
        .next()?;
    let (_, path) = IMAGE_VOLUMES
        .iter()
        .find(|it| it.0.split(' ').any(|it| it == image))?;
    let program = written.list("command").first().map_or("-", |it| it.str(""));
    let is_server =
        program.starts_with('-') || ["postgres", "mysqld", "mariadbd", "mongod"].contains(&program);
    (is_server && !written.has("entrypoint")).then_some(path)
}
