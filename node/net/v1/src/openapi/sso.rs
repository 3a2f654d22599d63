//! The operations of single sign-on.

use super::Operation;
use crate::sso::{
    CodeFinish, CodeFlow, CodeStart, DeviceFlow, DevicePoll, DeviceProgress, DeviceStart, Exchange,
    ProviderChange, RuleTest, RuleTestResult, SignInOptions, SignedOut, SsoChanged, SsoRule,
    SsoSettings,
};
use crate::tokens::CreatedToken;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("sso", "List the providers and rules of single sign-on")
            .returns::<SsoSettings>(),
        Operation::get("sso/options", "List the providers for people").returns::<SignInOptions>(),
        Operation::post("sso/code/start", "Start a sign-in in a browser")
            .takes::<CodeStart>()
            .returns::<CodeFlow>(),
        Operation::post("sso/code/finish", "Complete a sign-in in a browser")
            .takes::<CodeFinish>()
            .returns::<CreatedToken>(),
        Operation::post("sso/device/start", "Start a sign-in with a user code")
            .takes::<DeviceStart>()
            .returns::<DeviceFlow>(),
        Operation::post("sso/device/poll", "Poll a sign-in with a user code")
            .takes::<DevicePoll>()
            .returns::<DeviceProgress>(),
        Operation::post("sso/exchange", "Exchange the ID token of a pipeline")
            .takes::<Exchange>()
            .returns::<CreatedToken>(),
        Operation::post("sso/sign-out", "Revoke the token of a sign-in").returns::<SignedOut>(),
        Operation::post("sso/providers/{provider}/set", "Set a provider")
            .takes::<ProviderChange>()
            .returns::<SsoChanged>(),
        Operation::post("sso/providers/{provider}/remove", "Remove a provider")
            .returns::<SsoChanged>(),
        Operation::post(
            "sso/providers/{provider}/test",
            "Test a provider's rules against claims",
        )
        .takes::<RuleTest>()
        .returns::<RuleTestResult>(),
        Operation::post("sso/rules/{rule}/set", "Set a rule")
            .takes::<SsoRule>()
            .returns::<SsoChanged>(),
        Operation::post("sso/rules/{rule}/remove", "Remove a rule").returns::<SsoChanged>(),
    ]
}
