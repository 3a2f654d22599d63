//! Parses v0 form bodies: those for reservations and volumes, which become v1 calls, and that of
//! `/teardown`.
//!
//! Source: Mesos, including the messages.

use crate::codec::{Codec, check_list};
use crate::proto::v1;
use crate::proto::v1::master::Call;
use crate::proto::v1::master::call::{
    self, CreateVolumes, DestroyVolumes, ReserveResources, UnreserveResources,
};

/// The endpoint that received a form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// `/reserve`.
    Reserve,
    /// `/unreserve`.
    Unreserve,
    /// `/create-volumes`.
    CreateVolumes,
    /// `/destroy-volumes`.
    DestroyVolumes,
}

impl Form {
    /// The field that has the resources.
    fn field(self) -> &'static str {
        match self {
            Form::Reserve | Form::Unreserve => "resources",
            Form::CreateVolumes | Form::DestroyVolumes => "volumes",
        }
    }
}

/// Converts a form's body to a v1 call.
///
/// # Errors
/// The message for a 400 response.
pub fn call(form: Form, body: &[u8]) -> Result<Call, String> {
    let body = text(body)?;
    let field = form.field();
    let agent = value(body, "slaveId")?;
    let resources = list(form, field, &value(body, field)?)?;
    let mut call = of(form, agent, resources);
    if let Some(reserve) = &mut call.reserve_resources
        && let Some(source) = find(body, "source")?
    {
        reserve.source = list(form, "source", &source)?;
    }
    Ok(call)
}

/// The resources in a field.
fn list(form: Form, field: &str, text: &str) -> Result<Vec<v1::Resource>, String> {
    let start = match form {
        Form::Reserve => "Error parsing",
        Form::Unreserve | Form::CreateVolumes | Form::DestroyVolumes => "Error in parsing",
    };
    let wrong =
        |why: String| format!("{start} '{field}' query parameter in the request body: {why}");
    check_list(text.as_bytes()).map_err(wrong)?;
    // Wrap the list in a message that has only a `resources` field.
    let wrapped = format!("{{\"resources\":{text}}}");
    let list = Codec::Json.decode::<v1::offer::operation::Unreserve>(wrapped.as_bytes());
    let list = list.map_err(|error| wrong(error.to_string()))?;
    Ok(list.resources)
}

/// The framework that the body of `/teardown` names.
///
/// # Errors
/// It names none: 400.
pub fn framework(body: &[u8]) -> Result<String, String> {
    value(text(body)?, "frameworkId")
}

fn text(body: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(body)
        .map_err(|_| "Unable to decode query string: it is not valid UTF-8".to_owned())
}

fn of(form: Form, agent: String, resources: Vec<v1::Resource>) -> Call {
    let agent_id = Some(v1::AgentId { value: Some(agent) });
    let mut call = Call::default();
    let kind = match form {
        Form::Reserve => {
            call.reserve_resources = Some(ReserveResources {
                agent_id,
                resources,
                ..ReserveResources::default()
            });
            call::Type::ReserveResources
        }
        Form::Unreserve => {
            call.unreserve_resources = Some(UnreserveResources {
                agent_id,
                resources,
            });
            call::Type::UnreserveResources
        }
        Form::CreateVolumes => {
            call.create_volumes = Some(CreateVolumes {
                agent_id,
                volumes: resources,
            });
            call::Type::CreateVolumes
        }
        Form::DestroyVolumes => {
            call.destroy_volumes = Some(DestroyVolumes {
                agent_id,
                volumes: resources,
            });
            call::Type::DestroyVolumes
        }
    };
    call.r#type = Some(kind.into());
    call
}

/// The value of a required field.
fn value(body: &str, name: &str) -> Result<String, String> {
    let missing = || format!("Missing '{name}' query parameter in the request body");
    find(body, name)?.ok_or_else(missing)
}

/// The value of a field. If it is repeated, the last one wins.
fn find(body: &str, name: &str) -> Result<Option<String>, String> {
    let mut found = None;
    for pair in body.split(['&', ';']) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if decoded(key)? == name {
            found = Some(decoded(value)?);
        }
    }
    Ok(found)
}

fn decoded(text: &str) -> Result<String, String> {
    let malformed = || format!("Unable to decode query string: malformed % escape in '{text}'");
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        match byte {
            b'+' => bytes.push(b' '),
            b'%' => {
                let mut digit = || char::from(rest.next()?).to_digit(16);
                let (high, low) = (digit(), digit());
                let code = high.zip(low).map(|(high, low)| high * 16 + low);
                let code = code.and_then(|code| u8::try_from(code).ok());
                bytes.push(code.ok_or_else(malformed)?);
            }
            other => bytes.push(other),
        }
    }
    String::from_utf8(bytes).map_err(|_| malformed())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CPUS: &str = "%5B%7B%22name%22%3A%22cpus%22%2C%22type%22%3A%22SCALAR%22%2C\
                        %22scalar%22%3A%7B%22value%22%3A1%7D%7D%5D";

    #[test]
    fn a_framework_is_named_or_missed() {
        assert_eq!(framework(b"frameworkId=a%2D0").unwrap(), "a-0");
        let missing = "Missing 'frameworkId' query parameter in the request body";
        assert_eq!(framework(b"").unwrap_err(), missing);
        assert!(framework(b"frameworkId=%zz").is_err());
    }

    #[test]
    fn a_form_is_the_call_of_version_1() {
        let body = format!("slaveId=a-S0&resources={CPUS}");
        let reserve = call(Form::Reserve, body.as_bytes()).unwrap();
        let inner = reserve.reserve_resources.unwrap();
        assert_eq!(inner.agent_id.unwrap().value(), "a-S0");
        assert_eq!(inner.resources[0].name(), "cpus");
        assert!(inner.source.is_empty());
        let with = format!("{body}&source={CPUS}");
        let inner = call(Form::Reserve, with.as_bytes()).unwrap();
        assert_eq!(inner.reserve_resources.unwrap().source.len(), 1);
        let unreserve = call(Form::Unreserve, body.as_bytes()).unwrap();
        assert_eq!(unreserve.unreserve_resources.unwrap().resources.len(), 1);
        let body = format!("volumes={}&slaveId=a%2dS0", "[]");
        let create = call(Form::CreateVolumes, body.as_bytes()).unwrap();
        let inner = create.create_volumes.unwrap();
        assert_eq!(
            (inner.agent_id.unwrap().value(), inner.volumes.len()),
            ("a-S0", 0)
        );
        let destroy = call(Form::DestroyVolumes, body.as_bytes()).unwrap();
        assert_eq!(destroy.r#type(), call::Type::DestroyVolumes);
    }

    #[test]
    fn what_is_missing_or_malformed_is_told() {
        let why = |form, body: &[u8]| call(form, body).unwrap_err();
        let missing = |name: &str| format!("Missing '{name}' query parameter in the request body");
        assert_eq!(why(Form::Reserve, b""), missing("slaveId"));
        assert_eq!(why(Form::Reserve, b"resources=[]"), missing("slaveId"));
        assert_eq!(
            why(Form::Unreserve, b"slaveId=a&volumes=[]"),
            missing("resources")
        );
        assert_eq!(
            why(Form::CreateVolumes, b"slaveId=a&resources=[]"),
            missing("volumes")
        );
        for body in [&b"slaveId=%"[..], b"slaveId=%zz", b"slaveId=%ff", b"\xff"] {
            assert!(why(Form::Reserve, body).starts_with("Unable to decode query string: "));
        }
        assert_eq!(
            why(Form::Reserve, b"slaveId=a&resources={}"),
            "Error parsing 'resources' query parameter in the request body: Unexpected JSON type parsed"
        );
        let told = why(Form::Reserve, b"slaveId=a&resources=[]&source=7");
        let start = "Error parsing 'source' query parameter in the request body: ";
        assert!(told.starts_with(start), "{told}");
        let start = "Error in parsing 'volumes' query parameter in the request body: ";
        for list in ["", "{}", "[", "7", "[{}]", "[7]", "[],\"x\":[]"] {
            let body = format!("slaveId=a&volumes={list}");
            let told = why(Form::DestroyVolumes, body.as_bytes());
            assert!(told.starts_with(start), "{list}: {told}");
        }
    }
}
