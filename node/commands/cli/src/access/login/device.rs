//! The device flow (RFC 8628): prints a code, and polls until a person has confirmed it.

use std::time::{Duration, Instant};

use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::sso::{
    DEVICE_POLL_PATH, DEVICE_START_PATH, DeviceFlow, DevicePoll, DeviceProgress, DeviceStart,
};
use shoal_v1::tokens::CreatedToken;
use shoal_v1::warning::Code;

use super::{LoginFlags, timed_out};
use crate::limits::LOGIN_WAIT;
use crate::output::{say, warn};
use crate::response::{parse, to_json};

/// Source: RFC 8628, section 3.5.
const SLOW_DOWN: Duration = Duration::from_secs(5);

pub(super) fn sign_in(client: &Client, flags: &LoginFlags) -> Result<CreatedToken, Failure> {
    let start = DeviceStart {
        provider: flags.provider.clone(),
        rule: flags.rule.clone(),
    };
    let started: DeviceFlow = parse(client.post(DEVICE_START_PATH, &to_json(&start))?)?;
    let url = started
        .verification_uri_complete
        .unwrap_or(started.verification_uri);
    let code = started.user_code;
    say(format_args!(
        "open {url} in a browser, and confirm the code {code}"
    ));
    let deadline = Instant::now() + Duration::from_secs(started.expires_in_seconds).min(LOGIN_WAIT);
    let mut interval = Duration::from_secs(started.interval_seconds.max(1)).min(LOGIN_WAIT);
    let poll = to_json(&DevicePoll { flow: started.flow });
    while Instant::now() < deadline {
        std::thread::sleep(interval);
        let answer = client.request("POST", DEVICE_POLL_PATH, Some(&poll));
        let is_final = answer
            .as_ref()
            .is_ok_and(|it| !matches!(it.status, 429 | 502..=504));
        match answer.and_then(|it| parse::<DeviceProgress>(it.into_json()?)) {
            Ok(DeviceProgress {
                token: Some(token), ..
            }) => return Ok(token),
            Ok(progress) if progress.slow_down => interval += SLOW_DOWN,
            Ok(_) => {}
            Err(failure) if is_final => return Err(failure),
            Err(failure) => {
                warn(Code::StepFailed, format!("{}; trying again", failure.error));
                interval += SLOW_DOWN;
            }
        }
    }
    Err(timed_out())
}
