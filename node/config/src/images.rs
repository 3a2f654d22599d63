//! The image sources of an agent's tasks, with the option names of Mesos and Docker.

use shoal_images::Place;

use crate::key::{Setting, Shape};

/// Whether tasks may have images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Providers {
    /// Docker and OCI images are allowed.
    Docker,
    /// Images are disabled.
    Nobody,
}

impl Setting for Providers {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "`docker`, which includes OCI images, or `none`";
    const PLACEHOLDER: &'static str = "PROVIDER";

    fn read(texts: &[String]) -> Result<Self, String> {
        let words: Vec<String> = texts.iter().map(|text| text.to_lowercase()).collect();
        match &words[..] {
            [one] if one == "none" => Ok(Providers::Nobody),
            some if !some.is_empty() && some.iter().all(|one| one == "docker") => {
                Ok(Providers::Docker)
            }
            _ => Err("expected `docker` or `none`; appc images are not supported".to_owned()),
        }
    }

    fn texts(&self) -> Vec<String> {
        let word = match self {
            Providers::Docker => "docker",
            Providers::Nobody => "none",
        };
        vec![word.to_owned()]
    }
}

impl Setting for Vec<Place> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "`https://HOST[:PORT][/PATH]`, or the absolute path of a directory";
    const PLACEHOLDER: &'static str = "URL";

    fn read(texts: &[String]) -> Result<Self, String> {
        texts.iter().map(|text| Place::parse(text)).collect()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(Place::to_string).collect()
    }
}

/// Registries that may use an unverified certificate or plain HTTP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlainRegistries(pub Vec<String>);

impl Setting for PlainRegistries {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "`HOST:PORT`, or `HOST` for all of its ports";
    const PLACEHOLDER: &'static str = "HOST";

    fn read(texts: &[String]) -> Result<Self, String> {
        let plain = |c: char| c.is_ascii_alphanumeric() || "-.:[]".contains(c);
        match texts
            .iter()
            .find(|text| text.is_empty() || !text.chars().all(plain))
        {
            Some(wrong) => Err(format!("'{}' is not HOST:PORT", wrong.escape_debug())),
            None => Ok(PlainRegistries(texts.to_vec())),
        }
    }

    fn texts(&self) -> Vec<String> {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read<T: Setting>(texts: &[&str]) -> Result<Vec<String>, String> {
        let texts: Vec<String> = texts.iter().map(ToString::to_string).collect();
        T::read(&texts).map(|value| value.texts())
    }

    #[test]
    fn what_is_written_is_read_again() {
        for word in ["docker", "none"] {
            assert_eq!(read::<Providers>(&[word]).unwrap(), [word]);
        }
        assert!(
            read::<Providers>(&["docker", "appc"])
                .unwrap_err()
                .contains("appc")
        );
        assert!(read::<Providers>(&[]).is_err());
        let places = ["/srv/images", "https://mirror.example"];
        assert_eq!(read::<Vec<Place>>(&places).unwrap(), places);
        assert!(read::<Vec<Place>>(&["mirror"]).is_err());
        assert_eq!(read::<PlainRegistries>(&["a:5000"]).unwrap(), ["a:5000"]);
        assert!(read::<PlainRegistries>(&["http://a"]).is_err());
    }
}
