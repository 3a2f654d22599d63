//! A file whose content is part of a definition.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::scalar::Mode;
use crate::defaults::FILE_MODE;

table! {
    /// A file that is stored in the definition, in the clear. Set `content` or `base64`.
    pub struct File {
        /// The text.
        pub content: Option<String>,
        /// The bytes, in Base64.
        pub base64: Option<String>,
        /// The permissions. Default: `"0644"`.
        pub mode: Option<Mode>,
        /// The owner, as `UID:GID`. Default: `files_owner`, or the task's user.
        pub owner: Option<String>,
    }
}

impl File {
    /// A file with these bytes. Text that could be read as a variable is encoded like binary data.
    pub fn new(bytes: &[u8], mode: u32) -> File {
        let is_binary = |c: char| c.is_control() && !matches!(c, '\n' | '\t');
        let text = str::from_utf8(bytes)
            .ok()
            .filter(|it| !it.contains("${") && !it.contains(is_binary));
        File {
            content: text.map(str::to_owned),
            base64: text.is_none().then(|| BASE64_STANDARD.encode(bytes)),
            mode: Some(Mode(mode & 0o777)).filter(|it| it.0 != FILE_MODE),
            owner: None,
        }
    }

    pub(crate) fn bytes(&self) -> Result<Vec<u8>, &'static str> {
        match (&self.content, &self.base64) {
            (Some(text), None) => Ok(text.clone().into_bytes()),
            (None, Some(text)) => BASE64_STANDARD
                .decode(String::from_iter(text.split_whitespace()))
                .or(Err("`base64` is not valid Base64")),
            _ => Err("set either `content` or `base64`"),
        }
    }
}
