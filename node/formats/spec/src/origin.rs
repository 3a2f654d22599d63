//! Where the files of a Compose project come from.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_api::ServiceId;

use crate::limits::ORIGIN_BYTES;

/// The directory of a Compose project. The cluster records that of the apply which creates the project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ProjectOrigin")]
pub struct Origin {
    /// The absolute path of the project, such as `/shop`.
    pub project: String,
    /// The git remote and the path inside the repository, such as `git.example.org/shop/deploy`.
    pub repository: Option<String>,
    /// The machine and the path on it, such as `laptop:/srv/shop/deploy`.
    pub directory: String,
    /// Whether the project is named after this directory. Only then must the origin be the recorded one.
    pub names_project: bool,
}

impl Origin {
    /// Whether both are checkouts of one repository, or else the same directory.
    ///
    /// Two remotes decide alone, because a build machine checks out many repositories at one path. A local remote is a directory.
    pub fn is_same(&self, other: &Origin) -> bool {
        let is_clone = |one: &Origin, of: &Origin| one.repository.as_ref() == Some(&of.directory);
        let is_equal = match (&self.repository, &other.repository) {
            (Some(own), Some(other)) => own == other,
            _ => self.directory == other.directory,
        };
        is_equal || is_clone(self, other) || is_clone(other, self)
    }

    /// Validates it.
    ///
    /// # Errors
    /// `project` is no absolute path, or a field is too long.
    pub fn check(&self) -> Result<(), String> {
        if !ServiceId::new(&self.project).is_ok_and(|it| it.as_str() == self.project) {
            return Err("`project` must be an absolute path, such as /shop".to_owned());
        }
        match self
            .repository
            .iter()
            .chain([&self.directory])
            .all(|it| it.len() <= ORIGIN_BYTES)
        {
            true => Ok(()),
            false => Err(format!("a path has more than {ORIGIN_BYTES} bytes")),
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.repository.as_ref().unwrap_or(&self.directory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remotes_decide_before_directories() {
        let origin = |repository: &str, directory: &str| Origin {
            repository: Some(repository.to_owned()).filter(|it| !it.is_empty()),
            directory: directory.to_owned(),
            ..Origin::default()
        };
        for (one, other, is_same) in [
            (("git/shop", "a:/x"), ("git/shop", "b:/y"), true),
            (("git/shop", "a:/x"), ("git/blog", "a:/x"), false),
            (("", "a:/x"), ("git/shop", "a:/x"), true),
            (("", "a:/x"), ("a:/x", "a:/clone"), true),
            (("", "a:/x"), ("", "b:/x"), false),
        ] {
            let (one, other) = (origin(one.0, one.1), origin(other.0, other.1));
            assert_eq!(
                [one.is_same(&other), other.is_same(&one)],
                [is_same; 2],
                "{one:?} {other:?}"
            );
        }
    }
}
