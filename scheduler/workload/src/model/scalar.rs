//! Durations, sizes, shares and the other values that have a unit.

use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::forms::{Forms, by_forms, read};

macro_rules! serialize_as_text {
    ($($name:ident),*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }
    )*};
}
serialize_as_text!(Duration, Size, Percent, Mode);

/// A duration, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duration(pub u64);

impl Duration {
    /// Rounds to the nearest millisecond.
    pub fn from_seconds(seconds: f64) -> Duration {
        Duration((seconds * 1000.0).round() as u64)
    }

    /// The same as the standard library's type, rounded as release 0.2.0 stored it.
    pub fn to_std(self) -> std::time::Duration {
        std::time::Duration::from_secs_f64(self.seconds())
    }

    /// The duration in seconds.
    pub fn seconds(self) -> f64 {
        self.0 as f64 / 1000.0
    }
}

impl Forms for Duration {
    const EXPECTED: &str = r#"a duration with a unit, such as "500ms", "30s" or "1h30m""#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        let seconds = shoal_api::units::seconds(text).or((text == "0").then_some(0.0));
        let duration = seconds.map(Duration::from_seconds);
        duration.ok_or_else(|| Self::invalid(text))
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        Self::text(&number.to_string())
    }
}

by_forms!(Duration, |_| {
    "description": "A duration such as \"500ms\", \"30s\" or \"1h30m\". The units are ms, s, m, h and d.",
    "anyOf": [{ "type": "string" }, { "const": 0 }],
});

impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 {
            return f.write_str("0s");
        }
        let mut rest = self.0;
        for (unit, length) in [
            ("d", 86_400_000),
            ("h", 3_600_000),
            ("m", 60_000),
            ("s", 1000),
            ("ms", 1),
        ] {
            if rest >= length {
                write!(f, "{}{unit}", rest / length)?;
            }
            rest %= length;
        }
        Ok(())
    }
}

/// A size, in MiB.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Size(pub f64);

impl Forms for Size {
    const EXPECTED: &str = r#"a size with a unit, such as "64MiB" or "2GB""#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        let size = shoal_api::units::megabytes(text).or((text == "0").then_some(0.0));
        let size = size.filter(|size| size.is_finite());
        size.map(Size).ok_or_else(|| Self::invalid(text))
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        Self::text(&number.to_string())
    }
}

by_forms!(Size, |_| {
    "description": "A size such as \"64MiB\" or \"2GB\". Every unit is a power of 1024.",
    "anyOf": [{ "type": "string" }, { "const": 0 }],
});

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 >= 1024.0 && self.0 % 1024.0 == 0.0 {
            true => write!(f, "{}GiB", self.0 / 1024.0),
            false => write!(f, "{}MiB", self.0),
        }
    }
}

/// A number of CPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Cpus(pub f64);

impl Forms for Cpus {
    const EXPECTED: &str = r#"a number of CPUs, such as 0.5 or "500m""#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        let cpus = shoal_api::units::cpus(text).or_else(|| text.parse().ok());
        Self::number(cpus.ok_or_else(|| Self::invalid(text))?)
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        match number.is_finite() && number >= 0.0 {
            true => Ok(Cpus(number)),
            false => Err(Self::invalid(number)),
        }
    }
}

by_forms!(Cpus, |_| {
    "description": "A number of CPUs, such as 0.5 or \"500m\".",
    "type": ["number", "string"],
    "minimum": 0,
});

impl Serialize for Cpus {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0.fract() == 0.0 {
            true => to.serialize_u64(self.0 as u64),
            false => to.serialize_f64(self.0),
        }
    }
}

/// A percentage: 50 is a half.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub struct Percent(pub f64);

impl Percent {
    fn parse(text: &str) -> Option<Percent> {
        let number: f64 = text.strip_suffix('%')?.trim().parse().ok()?;
        (number.is_finite() && number >= 0.0).then_some(Percent(number))
    }
}

impl Forms for Percent {
    const EXPECTED: &str = r#"a percentage such as "50%""#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        let percent = Percent::parse(text).or((text == "0").then_some(Percent(0.0)));
        percent.ok_or_else(|| Self::invalid(text))
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        Self::text(&number.to_string())
    }
}

by_forms!(Percent, |_| {
    "description": "A percentage such as \"50%\".",
    "anyOf": [{ "type": "string" }, { "const": 0 }],
});

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.0)
    }
}

/// Some of the instances of a service.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Share {
    /// A number of instances.
    Count(u32),
    /// A percentage of them.
    Percent(Percent),
}

impl Forms for Share {
    const EXPECTED: &str = r#"a number of instances, or a percentage up to "100%""#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        let percent = Percent::parse(text).filter(|percent| percent.0 <= 100.0);
        let share = percent.map(Share::Percent);
        let share = share.or_else(|| text.parse().ok().map(Share::Count));
        share.ok_or_else(|| Self::invalid(text))
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        Self::text(&number.to_string())
    }
}

by_forms!(Share, |_| {
    "description": "A number of instances, or a percentage of them such as \"25%\".",
    "type": ["integer", "string"],
    "minimum": 0,
});

/// How many instances a service has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instances {
    /// A fixed number.
    Count(u32),
    /// One on every agent that the constraints allow.
    All,
}

impl Forms for Instances {
    const EXPECTED: &str = r#"a number of instances, or "all""#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        match (text, text.parse()) {
            ("all", _) => Ok(Instances::All),
            (_, Ok(count)) => Ok(Instances::Count(count)),
            (_, Err(_)) => Err(Self::invalid(text)),
        }
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        Self::text(&number.to_string())
    }
}

by_forms!(Instances, |_| {
    "description": "A number of instances, or \"all\".",
    "type": ["integer", "string"],
    "minimum": 0,
});

impl Serialize for Instances {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Instances::Count(count) => count.serialize(to),
            Instances::All => "all".serialize(to),
        }
    }
}

/// The permission bits of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mode(pub u32);

impl Forms for Mode {
    const EXPECTED: &str = r#"octal permissions in quotes, such as "0644""#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        let bits = u32::from_str_radix(text, 8).ok();
        let bits = bits.filter(|bits| *bits <= 0o1777);
        bits.map(Mode).ok_or_else(|| Self::invalid(text))
    }
}

by_forms!(Mode, |_| {
    "description": "Octal permissions in quotes, such as \"0644\".",
    "type": "string",
});

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04o}", self.0)
    }
}

/// An upper bound on the use of a resource.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Limit<T> {
    /// At most this much.
    At(T),
    /// No bound.
    Unlimited,
}

impl<T: Forms> Forms for Limit<T> {
    const EXPECTED: &str = T::EXPECTED;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        match text {
            "unlimited" => Ok(Limit::Unlimited),
            text => T::text(text).map(Limit::At),
        }
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        T::number(number).map(Limit::At)
    }
}

impl<'de, T: Forms> Deserialize<'de> for Limit<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        read(from)
    }
}

impl<T: Serialize> Serialize for Limit<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Limit::At(amount) => amount.serialize(to),
            Limit::Unlimited => "unlimited".serialize(to),
        }
    }
}

impl<T: JsonSchema> JsonSchema for Limit<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        format!("{}Limit", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        json_schema!({ "anyOf": [generator.subschema_for::<T>(), { "const": "unlimited" }] })
    }
}
