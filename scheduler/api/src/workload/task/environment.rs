//! The environment variables of a task, stored as differences from those of a similar task.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::list::List;
use crate::text;

/// The number of decoded environments that a thread keeps as bases. A prime.
const BASES: usize = 61;
/// A larger environment is not kept as a base.
const BASE_BYTES: usize = 16 * 1024;
/// An environment whose differing values take more bytes becomes a new base.
const DIFFERENCE_BYTES: usize = 256;

type Variable = (Arc<str>, Arc<str>);

thread_local! {
    static RECENT: RefCell<[List<Variable>; BASES]> =
        const { RefCell::new([const { List::new() }; BASES]) };
}

/// An ordered list of names and values. A name may repeat.
///
/// Instances of a service differ in only a few values, so decoded environments share the rest. Sharing affects neither
/// equality nor the encoding, which is that of a list of pairs.
#[derive(Clone, Default)]
pub struct Environment {
    base: List<Variable>,
    /// One field for each variable, separated by NUL. A field that is empty or missing selects the value of the base,
    /// and `=VALUE` replaces it.
    differences: Box<str>,
}

impl Environment {
    /// The names and values, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        let mut rest = &*self.differences;
        self.base.iter().map(move |(name, value)| {
            let (value, after) = match rest.strip_prefix('=') {
                Some(field) => field.split_once('\0').unwrap_or((field, "")),
                None => (&**value, rest.get(1..).unwrap_or_default()),
            };
            rest = after;
            (&**name, value)
        })
    }

    /// The value that the task sees: the last one of this name.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values(name).last()
    }

    /// The first value of this name, which a later one may override.
    pub fn first(&self, name: &str) -> Option<&str> {
        self.values(name).next()
    }

    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.iter()
            .filter_map(move |(own, value)| (own == name).then_some(value))
    }

    /// The values that differ from those of a similar environment, for [`Environment::patched`]. `None` if the names
    /// differ, or too many bytes do.
    pub fn diff(&self, similar: &Environment) -> Option<String> {
        differences(similar.iter(), self.iter())
    }

    /// A copy with the values of a [diff](Environment::diff). It shares the memory of the other values.
    #[must_use]
    pub fn patched(&self, diff: &str) -> Environment {
        let (mut own, mut new) = (self.differences.split('\0'), diff.split('\0'));
        let mut merged = String::with_capacity(self.differences.len() + diff.len());
        for _ in self.base.iter() {
            let mut fields = [new.next(), own.next()].into_iter().flatten();
            merged.push_str(fields.find(|it| it.starts_with('=')).unwrap_or_default());
            merged.push('\0');
        }
        Environment {
            base: self.base.clone(),
            differences: merged.trim_end_matches('\0').into(),
        }
    }
}

/// The value of [`Environment::differences`] that turns `base` into `variables`, unless they are too different.
fn differences<'a>(
    base: impl ExactSizeIterator<Item = (&'a str, &'a str)>,
    variables: impl ExactSizeIterator<Item = (&'a str, &'a str)>,
) -> Option<String> {
    if base.len() != variables.len() {
        return None;
    }
    let mut differences = String::with_capacity(DIFFERENCE_BYTES);
    let mut room = DIFFERENCE_BYTES;
    for ((base_name, base_value), (name, value)) in base.zip(variables) {
        if base_name != name {
            return None;
        }
        if base_value != value {
            room = room.checked_sub(value.len())?;
            if value.contains('\0') {
                return None;
            }
            differences.push('=');
            differences.push_str(value);
        }
        differences.push('\0');
    }
    differences.truncate(differences.trim_end_matches('\0').len());
    Some(differences)
}

impl From<Vec<Variable>> for Environment {
    fn from(variables: Vec<Variable>) -> Environment {
        Environment {
            base: variables.into(),
            differences: Box::default(),
        }
    }
}

impl FromIterator<Variable> for Environment {
    fn from_iter<I: IntoIterator<Item = Variable>>(variables: I) -> Environment {
        Vec::from_iter(variables).into()
    }
}

impl Extend<Variable> for Environment {
    fn extend<I: IntoIterator<Item = Variable>>(&mut self, variables: I) {
        self.base.edit().extend(variables);
    }
}

impl PartialEq for Environment {
    fn eq(&self, other: &Environment) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Environment {}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for Environment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

#[derive(Deserialize)]
#[serde(transparent)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> Deserialize<'de> for Environment {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Environment, D::Error> {
        Ok(shared(&Vec::deserialize(deserializer)?))
    }
}

fn shared(variables: &[(Text<'_>, Text<'_>)]) -> Environment {
    // The first variable of an instance names its service.
    let Some((_, Text(first))) = variables.first() else {
        return Environment::default();
    };
    let key = first.bytes().map(usize::from).chain([variables.len()]);
    RECENT.with_borrow_mut(|recent| {
        let base = &mut recent[text::slot_of(key, BASES)];
        let known = base.iter().map(|(name, value)| (&**name, &**value));
        let wanted = variables.iter().map(|(name, value)| (&*name.0, &*value.0));
        let similar = differences(known, wanted).map(|differences| Environment {
            base: base.clone(),
            differences: differences.as_str().into(),
        });
        similar.unwrap_or_else(|| {
            let own: Environment = (variables.iter())
                .map(|(name, value)| (text::intern(&name.0), text::intern(&value.0)))
                .collect();
            let sizes = own.iter().map(|(name, value)| name.len() + value.len());
            if sizes.sum::<usize>() + size_of_val(&*own.base) <= BASE_BYTES {
                base.clone_from(&own.base);
            }
            own
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Prng;

    fn decoded(variables: &[(&str, &str)]) -> Environment {
        postcard::from_bytes(&postcard::to_vec(variables).unwrap()).unwrap()
    }

    #[test]
    fn instances_share_what_they_have_in_common() {
        let first = decoded(&[("APP", "/web"), ("INDEX", "0"), ("MODE", "fast")]);
        let mut second = decoded(&[("APP", "/web"), ("INDEX", "1"), ("MODE", "fast")]);
        assert!(std::ptr::eq(&*first.base, &*second.base));
        second.extend([("INDEX".into(), "2".into())]);
        assert_eq!(second.first("INDEX"), Some("1"));
        assert_eq!(second.get("INDEX"), Some("2"));
        assert_eq!(first.get("INDEX"), Some("0"));
    }

    #[test]
    fn earlier_environments_never_affect_the_contents_or_the_encoding() {
        let long = "x".repeat(DIFFERENCE_BYTES);
        let values = ["", "=", "==é", "é", "\0", "a\0=b", &long];
        let (mut rng, mut previous, mut patches) = (Prng::new(1), Environment::default(), 0);
        for _ in 0..20_000 {
            let variables = (0..rng.below(5)).map(|_| {
                let name = if rng.chance(950) { "A" } else { "B" };
                (name, values[rng.below(values.len() as u64) as usize])
            });
            let variables = Vec::from_iter(variables);
            let environment = decoded(&variables);
            assert_eq!(Vec::from_iter(environment.iter()), variables);
            assert_eq!(postcard::to_vec(&environment), postcard::to_vec(&variables));
            if let Some(diff) = environment.diff(&previous) {
                assert_eq!(previous.patched(&diff), environment);
                patches += 1;
            }
            previous = environment;
        }
        assert!(patches > 1_000, "{patches}");
    }
}
