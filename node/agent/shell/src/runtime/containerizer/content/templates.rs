//! Renders the templates of a task.
//!
//! One that contains a secret is mounted from memory, like a secret file. Any other is written into the sandbox.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{PermissionsExt as _, fchown};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{AtFlags, CWD, Mode, OFlags, openat, unlinkat};
use rustix::io::Errno;
use shoal_api::TaskSpec;
use shoal_api::container::InlineFile;
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::lifecycle::Template;
use shoal_api::seed::seeds;
use shoal_builtin::extension::template::{Piece, parse};
use shoal_builtin::services::INDEX_VARIABLE;
use shoal_keeper::protocol::Identity;

use crate::limits::RENDERED_BYTES;
use crate::runtime::isolators::isolation::Isolation;
use crate::runtime::isolators::mounts::FileAccess;
use crate::runtime::sandbox::private::{self, mount_point};
use crate::runtime::sandbox::volumes::inside;

/// The directory, below the sandbox's private one, of the files that are mounted at an absolute path.
const DIRECTORY: &str = "templates";

/// What the placeholders of a task stand for.
#[derive(Default)]
pub struct Values<'a> {
    /// Its plain environment variables.
    pub environment: &'a [(String, String)],
    /// Its secret ones, which take precedence.
    pub secret_variables: &'a [(String, String)],
    /// The secrets of its templates, by name.
    pub secrets: BTreeMap<&'a str, Vec<u8>>,
    /// The values that its templates read from the key-value store, by path.
    pub kv: BTreeMap<&'a str, Vec<u8>>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Rendered {
    bytes: Vec<u8>,
    is_secret: bool,
}

/// Renders templates for a task with this owner, and returns the mounts that it needs for them.
///
/// # Errors
/// Says which template cannot be rendered or written, and why.
pub fn provide(
    templates: &[Template],
    values: &Values<'_>,
    sandbox: &Path,
    owner: Option<&Identity>,
    access: &FileAccess,
) -> Result<Vec<Mounted>, String> {
    let (mut mounted, mut room) = (Vec::new(), RENDERED_BYTES);
    for (number, template) in templates.iter().enumerate() {
        let failed = |why| format!("cannot render template '{}': {why}", template.path);
        let Rendered { bytes, is_secret } =
            values.render(&template.content, room).map_err(failed)?;
        room -= bytes.len();
        let what = match is_secret {
            true => Some(Mount::Secret(bytes.into())),
            false => store(template, number, &bytes, sandbox, owner, access).map_err(failed)?,
        };
        mounted.extend(what.map(|what| Mounted {
            at: Arc::clone(&template.path),
            read_only: true,
            what,
        }));
    }
    Ok(mounted)
}

impl Values<'_> {
    fn render(&self, content: &str, room: usize) -> Result<Rendered, String> {
        let mut rendered = Rendered::default();
        for token in parse(content)? {
            let value = match token.piece {
                Piece::Text(text) => Some((text.as_bytes(), false)),
                Piece::Index => self.variable(INDEX_VARIABLE),
                Piece::Host => self.variable("HOST"),
                Piece::Env(name) => self.variable(name),
                Piece::Port(name) => {
                    let is_other = |c: char| !c.is_ascii_alphanumeric();
                    let name = name.to_ascii_uppercase().replace(is_other, "_");
                    let of_pod = self.variable(&format!("ENDPOINT_{name}"));
                    of_pod.or_else(|| self.variable(&format!("PORT_{name}")))
                }
                Piece::Kv(name) => self.kv.get(name).map(|value| (&value[..], false)),
                Piece::Secret(name) => self.secrets.get(name).map(|value| {
                    // As for a variable: editors and `echo` end files with a newline.
                    let line = value.strip_suffix(b"\r\n").or(value.strip_suffix(b"\n"));
                    (line.unwrap_or(value), true)
                }),
            };
            let (line, source) = (token.line, token.source);
            let (bytes, is_secret) =
                value.ok_or_else(|| format!("line {line}: the task has no value for {source}"))?;
            if rendered.bytes.len() + bytes.len() > room {
                return Err(format!(
                    "the task's templates exceed {RENDERED_BYTES} bytes"
                ));
            }
            rendered.bytes.extend_from_slice(bytes);
            rendered.is_secret |= is_secret;
        }
        Ok(rendered)
    }

    /// The value of an environment variable, and whether it is a secret.
    fn variable(&self, name: &str) -> Option<(&[u8], bool)> {
        let secret = self.secret_variables.iter().map(|pair| (pair, true));
        let mut all = secret.chain(self.environment.iter().map(|pair| (pair, false)));
        let ((_, value), is_secret) = all.find(|((own, _), _)| own == name)?;
        Some((value.as_bytes(), is_secret))
    }
}

/// Writes a file without secrets. One with an absolute path still has to be mounted there.
fn store(
    template: &Template,
    number: usize,
    bytes: &[u8],
    sandbox: &Path,
    owner: Option<&Identity>,
    access: &FileAccess,
) -> Result<Option<Mount>, String> {
    let describe = |error: io::Error| error.to_string();
    let (path, mount) = if template.path.starts_with('/') {
        let private = sandbox.join(private::DIRECTORY);
        private::create_dir(&private, 0o755).map_err(describe)?;
        private::create_dir(&private.join(DIRECTORY), 0o755).map_err(describe)?;
        let path: Arc<str> = format!("{}/{DIRECTORY}/{number}", private::DIRECTORY).into();
        (Arc::clone(&path), Some(Mount::Sandbox(path)))
    } else {
        (Arc::clone(&template.path), None)
    };
    let file = InlineFile {
        path,
        bytes: bytes.to_vec().into(),
        mode: template.mode,
    };
    write(&file, sandbox, owner, access.owner(&template.path))?;
    Ok(mount)
}

/// Writes the files in the definition of a task, except those of seeds.
pub(super) fn write_inline(
    spec: &TaskSpec,
    isolation: &Isolation,
    sandbox: &Path,
    user: Option<&Identity>,
) -> Result<(), String> {
    let is_wanted = |path: &Path| seeds(&spec.demands).all(|it| !path.starts_with(&*it.files));
    write_some(spec, isolation, sandbox, user, is_wanted)
}

/// Writes some files of a definition. An owner that the task's user namespace lacks is replaced by the task's user.
pub(super) fn write_some(
    spec: &TaskSpec,
    isolation: &Isolation,
    sandbox: &Path,
    user: Option<&Identity>,
    is_wanted: impl Fn(&Path) -> bool,
) -> Result<(), String> {
    let settings = spec.settings();
    let owner = |path: &Path| {
        let &(_, (uid, gid)) = settings
            .file_owners
            .iter()
            .rfind(|it| path.starts_with(it.0))?;
        let groups = Vec::new();
        isolation
            .for_task(spec)
            .ok()?
            .owner(Some(Identity { uid, gid, groups }))
            .ok()?
    };
    for file in &settings.files {
        let path = Path::new(&*file.path);
        if !is_wanted(path) {
            continue;
        }
        let of_directory = path.parent().and_then(owner);
        write(
            file,
            sandbox,
            of_directory.as_ref().or(user),
            owner(path).as_ref(),
        )
        .map_err(|why| format!("cannot write the file '{}': {why}", file.path))?;
    }
    Ok(())
}

/// Writes a file into the sandbox of a task with this owner. `other` replaces that owner for the file itself.
fn write(
    InlineFile { path, bytes, mode }: &InlineFile,
    sandbox: &Path,
    owner: Option<&Identity>,
    other: Option<&Identity>,
) -> Result<(), String> {
    let describe = |error: io::Error| error.to_string();
    let path = inside(path).map_err(describe)?;
    let made = mount_point(sandbox, path.parent().unwrap_or(&path), true, owner);
    made.map_err(|why| format!("{why}; its path must not lead through a link or a volume"))?;
    let mut file = create(sandbox, &path).map_err(describe)?;
    file.write_all(bytes).map_err(describe)?;
    let owner = other.or(owner);
    let (uid, gid) = owner.map(|owner| (owner.uid, owner.gid)).unzip();
    fchown(&file, uid, gid).map_err(describe)?;
    let mode = Permissions::from_mode(mode & 0o777);
    file.set_permissions(mode).map_err(describe)
}

/// Creates a new file in place of whatever an archive or an earlier process left there. It follows no link.
fn create(sandbox: &Path, path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut directory = openat(CWD, sandbox, flags, Mode::empty())?;
    let mut parts = path.iter();
    let name = parts.next_back().unwrap_or_default();
    for part in parts {
        directory = openat(&directory, part, flags, Mode::empty())?;
    }
    match unlinkat(&directory, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => {}
        Err(error) => return Err(error.into()),
    }
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    Ok(openat(&directory, name, flags, Mode::from_raw_mode(0o600))?.into())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    fn pairs(all: &[(&str, &str)]) -> Vec<(String, String)> {
        all.iter().map(|&(a, b)| (a.into(), b.into())).collect()
    }

    fn one(path: &str, content: &str, sandbox: &Path) -> Result<Vec<Mounted>, String> {
        let environment = pairs(&[("PORT_MY_UI", "80"), (INDEX_VARIABLE, "2"), ("HOST", "h")]);
        let values = Values {
            environment: &environment,
            secret_variables: &pairs(&[("TOKEN", "{{ host }}")]),
            kv: BTreeMap::from([("a/b", b"live".to_vec())]),
            secrets: BTreeMap::from([("a/b", b"pw\n".to_vec()), ("big", vec![0; RENDERED_BYTES])]),
        };
        let (path, content, mode) = (path.into(), content.into(), 0o750);
        let template = Template {
            path,
            content,
            mode,
        };
        provide(&[template], &values, sandbox, None, &FileAccess::default())
    }

    #[test]
    fn a_plain_template_is_a_file_in_the_sandbox() {
        let sandbox = tempfile::tempdir().unwrap();
        let content = "{{ host }}:{{ port.my-ui }} {{ index }} {{ kv \"a/b\" }}";
        assert_eq!(one("etc/a", content, sandbox.path()), Ok(Vec::new()));
        let path = sandbox.path().join("etc/a");
        assert_eq!(fs::read_to_string(&path).unwrap(), "h:80 2 live");
        let mode = fs::metadata(path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o750);
        let error = one("a", "{{ env.PORT_X }}", sandbox.path()).unwrap_err();
        assert!(error.ends_with("no value for {{ env.PORT_X }}"), "{error}");
    }

    #[test]
    fn a_secret_never_reaches_the_disk() {
        let sandbox = tempfile::tempdir().unwrap();
        let cases = [
            ("{{ secret \"a/b\" }}!", "pw!"),
            ("{{ env.TOKEN }}", "{{ host }}"),
        ];
        for (content, expected) in cases {
            let mounted = one("a", content, sandbox.path()).unwrap();
            assert_eq!(
                mounted[0].what,
                Mount::Secret(expected.as_bytes().to_vec().into())
            );
        }
        assert!(one("a", "{{ secret \"big\" }}!", sandbox.path()).is_err());
        assert_eq!(fs::read_dir(sandbox.path()).unwrap().count(), 0);
    }

    #[test]
    fn no_link_leads_a_template_out_of_the_sandbox() {
        let (sandbox, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (sandbox, target) = (sandbox.path(), outside.path().join("file"));
        fs::write(&target, "kept").unwrap();
        symlink(outside.path(), sandbox.join("directory")).unwrap();
        symlink(&target, sandbox.join("soft")).unwrap();
        fs::hard_link(&target, sandbox.join("hard")).unwrap();
        assert!(one("directory/file", "new", sandbox).is_err());
        assert!(one("../file", "new", sandbox).is_err());
        for name in ["soft", "hard"] {
            one(name, "new", sandbox).unwrap();
            assert_eq!(fs::read_to_string(sandbox.join(name)).unwrap(), "new");
        }
        assert_eq!(fs::read_to_string(target).unwrap(), "kept");
    }
}
