//! The optional settings of a task, shared among tasks that have the same ones.

use std::cell::RefCell;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::workload::task::Demand;

/// A reference to the payload of the first [`Demand`] of one variant, if there is one.
macro_rules! find_demand {
    ($demands:expr, $variant:ident) => {
        $demands.iter().find_map(|demand| {
            let Demand::$variant(payload) = demand else {
                return None;
            };
            Some(payload)
        })
    };
}
pub(crate) use find_demand;

/// The number of recently decoded lists that a new one is compared with.
const COMPARED: usize = 4;

thread_local! {
    /// Weak, so that a list and its secrets do not outlive their last task.
    static RECENT: RefCell<[Weak<Vec<Demand>>; COMPARED]> =
        const { RefCell::new([const { Weak::new() }; COMPARED]) };
}

/// A copy-on-write list of demands, with the encoding of a plain list.
#[derive(Clone, Default)]
pub struct Demands(Option<Arc<Vec<Demand>>>);

impl Deref for Demands {
    type Target = Vec<Demand>;

    fn deref(&self) -> &Vec<Demand> {
        static EMPTY: Vec<Demand> = Vec::new();
        self.0.as_deref().unwrap_or(&EMPTY)
    }
}

impl DerefMut for Demands {
    fn deref_mut(&mut self) -> &mut Vec<Demand> {
        Arc::make_mut(self.0.get_or_insert_default())
    }
}

impl From<Vec<Demand>> for Demands {
    fn from(demands: Vec<Demand>) -> Demands {
        Demands((!demands.is_empty()).then(|| Arc::new(demands)))
    }
}

impl FromIterator<Demand> for Demands {
    fn from_iter<I: IntoIterator<Item = Demand>>(demands: I) -> Demands {
        Vec::from_iter(demands).into()
    }
}

impl PartialEq for Demands {
    fn eq(&self, other: &Demands) -> bool {
        **self == **other
    }
}

impl Eq for Demands {}

impl fmt::Debug for Demands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Serialize for Demands {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Demands {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Demands, D::Error> {
        let demands = Vec::deserialize(deserializer)?;
        Ok(Demands((!demands.is_empty()).then(|| shared(demands))))
    }
}

fn shared(demands: Vec<Demand>) -> Arc<Vec<Demand>> {
    RECENT.with_borrow_mut(|recent| {
        let known = (recent.iter().filter_map(Weak::upgrade)).find(|known| **known == demands);
        known.unwrap_or_else(|| {
            let own = Arc::new(demands);
            recent.rotate_right(1);
            recent[0] = Arc::downgrade(&own);
            own
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_lists_share_memory_until_one_changes() {
        let bytes = postcard::to_vec(&vec![Demand::NoNetwork]).unwrap();
        let decode = || postcard::from_bytes::<Demands>(&bytes).unwrap();
        let (first, mut second) = (decode(), decode());
        assert_eq!(first.as_ptr(), second.as_ptr());
        second.push(Demand::Apart);
        assert_eq!(*second, [Demand::NoNetwork, Demand::Apart]);
        assert_eq!(postcard::to_vec(&first).unwrap(), bytes);
        assert_eq!(decode(), first);
    }
}
