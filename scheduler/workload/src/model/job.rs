//! The values of the keys that only jobs have.

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess};
use serde::{Deserialize, Serialize, Serializer};

use super::forms::{Forms, by_forms};

/// A parameter of a job, with its default. One without a default is required.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameter(pub Option<String>);

table! {
    /// A parameter without a default.
    #[schemars(extend("required" = ["required"]))]
    pub struct RequiredParameter {
        /// Must be true: `shoal job run` then needs `--param` for it.
        pub required: bool,
    }
}

impl Forms for Parameter {
    const EXPECTED: &str = "a default value in quotes, or { required = true }";

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        Ok(Parameter(Some(text.to_owned())))
    }

    fn integer<E: Error>(number: i128) -> Result<Self, E> {
        Self::text(&number.to_string())
    }

    fn flag<E: Error>(flag: bool) -> Result<Self, E> {
        Self::text(&flag.to_string())
    }

    fn table<'de, A: MapAccess<'de>>(table: A) -> Result<Self, A::Error> {
        match RequiredParameter::deserialize(MapAccessDeserializer::new(table))?.required {
            true => Ok(Parameter(None)),
            false => Err(Self::invalid("required = false")),
        }
    }
}

by_forms!(Parameter, |generator| {
    "description": "A default value, or `{ required = true }`.",
    "anyOf": [{ "type": ["string", "integer", "boolean"] }, generator.subschema_for::<RequiredParameter>()],
});

impl Serialize for Parameter {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Some(default) => default.serialize(to),
            None => RequiredParameter { required: true }.serialize(to),
        }
    }
}

words! {
    /// What happens when a run is due while another is active.
    pub enum Overlap {
        /// The new run is skipped.
        Skip,
        /// The new run starts when the active one has finished.
        Queue,
        /// The active run is killed.
        Replace,
        /// Both run.
        Allow,
    }
}

words! {
    /// Which missed runs start after an outage.
    pub enum CatchUp {
        /// None of them.
        None,
        /// The most recent one.
        Last,
        /// All of them.
        All,
    }
}

words! {
    /// What happens to a run whose agent is unreachable.
    pub enum Delivery {
        /// It moves to another agent if it was not seen to start, so it can start twice.
        Once,
        /// It never starts twice.
        AtMostOnce,
        /// It starts again on another agent.
        AtLeastOnce,
        /// Every matching agent runs the job itself, even without a master.
        Local,
    }
}

words! {
    /// What an agent does with a local job while its clock looks wrong.
    pub enum UntrustedClock {
        /// It uses its best estimate of the time.
        Run,
        /// It starts no run.
        Hold,
    }
}

words! {
    /// What happens to a time that daylight saving skips.
    pub enum SkippedHour {
        /// The run starts after the clock change.
        Run,
        /// The run is skipped.
        Skip,
    }
}

words! {
    /// What happens to a time that daylight saving repeats.
    pub enum RepeatedHour {
        /// The job runs the first time.
        Once,
        /// The job runs both times.
        Twice,
    }
}

words! {
    /// An event that sends a notification.
    pub enum Event {
        /// A run failed after all its retries, or was lost.
        Failure,
        /// A run succeeded.
        Completion,
        /// A run was skipped or started late.
        Lateness,
        /// A run succeeded after a failure.
        Recovery,
        /// The schedule has no more runs.
        Disabled,
        /// The job was removed.
        Removed,
    }
}
