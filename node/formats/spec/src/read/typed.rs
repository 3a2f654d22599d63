//! Deserializes one service or job, and continues after an error to find the others.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use shoal_document::{Content, Diagnostic, Node, Position, nearest};

use super::deserializer::{Error, Problem, Reader};
use super::hints;
use super::path::{self, Step};
use crate::limits::ERRORS_PER_OBJECT;

/// The context of one object.
pub(super) struct Reading<'a> {
    /// The path of the object in its document.
    pub(super) root: &'a [Step],
    /// The positions of the values that came from a variable.
    pub(super) references: &'a BTreeSet<Position>,
}

impl Reading<'_> {
    /// The object, if all its keys are valid. Serde stops at the first error, so each invalid key is removed from a
    /// copy, which is then read again.
    pub(super) fn read<T: DeserializeOwned>(
        &self,
        object: &Node,
        errors: &mut Vec<Diagnostic>,
    ) -> Option<T> {
        let (mut rest, before) = (object.clone(), errors.len());
        while errors.len() < before + ERRORS_PER_OBJECT {
            let error = match T::deserialize(Reader(&rest)) {
                Ok(read) => return (errors.len() == before).then_some(read),
                Err(error) => error,
            };
            // A variable that looks like a number is a string where the key takes no such number.
            if let Some(node) = path::find_mut(&mut rest, &error.path)
                && let Content::Literal { text, .. } = &node.content
                && self.references.contains(&node.position)
            {
                node.content = Content::String(text.clone());
                continue;
            }
            errors.push(self.diagnostic(object, &error));
            // Removing an element would shift the indexes of later errors, so the whole list is removed.
            let mut steps = error.path.iter().enumerate().rev();
            let (depth, key) = steps.find_map(|(depth, step)| match step {
                Step::Key(key) => Some((depth, key)),
                Step::Index(_) => None,
            })?;
            if let Content::Object(members) =
                &mut path::find_mut(&mut rest, &error.path[..depth])?.content
            {
                members.remove(key);
            }
        }
        None
    }

    fn diagnostic(&self, object: &Node, error: &Error) -> Diagnostic {
        let node = path::nearest(object, &error.path);
        let found = node.describe().replace("an object", "a table");
        let problem = match (&error.problem, error.path.split_last()) {
            (Problem::UnknownKey(known), Some((Step::Key(key), parent))) => {
                let hint = match self.root {
                    [] => hints::key(key, known)
                        .unwrap_or_else(|| format!("expected one of `{}`", known.join("`, `"))),
                    root => hints::in_object(key, known, root, parent),
                };
                let message = match path::display(self.root, parent).as_str() {
                    "" => format!("unknown key `{key}`; {hint}"),
                    parent => format!("unknown key `{key}` in `{parent}`; {hint}"),
                };
                return Diagnostic::new(node.position, message);
            }
            (Problem::UnknownValue(known), _) => {
                match node.text().and_then(|text| nearest(text, known)) {
                    Some(value) => format!("unknown value {found}; did you mean \"{value}\"?"),
                    None => format!("{error}, found {found}"),
                }
            }
            (Problem::Expected(_), _) => format!("{error}, found {found}"),
            (Problem::UnknownKey(_) | Problem::Other(_), _) => error.to_string(),
        };
        let key = path::display(self.root, &error.path);
        Diagnostic::of_key(node.position, &key, &problem)
    }
}
