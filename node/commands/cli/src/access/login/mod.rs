//! `shoal login` and `shoal logout`: obtain an API token through single sign-on, and keep it in a context.

mod code;
mod destination;
mod device;

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use shoal_client::context::Context;
use shoal_client::contexts::{Contexts, Located, NODE_DIRECTORY, NODE_FILE};
use shoal_client::limits::CONTEXT_BYTES;
use shoal_client::target::{TOKEN_VARIABLE, Target, sign_in_client};
use shoal_host::failure::{Exit, Failure};
use shoal_host::text;
use shoal_v1::sso::{EXCHANGE_PATH, Exchange, SIGN_OUT_PATH, SignedOut};
use shoal_v1::tokens::{CreatedToken, TokenInfo};
use shoal_v1::warning::Code;

use crate::access::tokens::summary;
use crate::list::confirm;
use crate::output::{OutputForm, escaped, report, warn};
use crate::response::{parse, to_json};

use destination::Destination;

const ID_TOKEN_VARIABLE: &str = "SHOAL_ID_TOKEN";

/// The commands that start and end a session.
#[derive(Clone, Debug, Subcommand)]
pub enum LoginCommand {
    /// Sign in through the cluster's identity provider, and store the token in a context.
    Login(LoginFlags),
    /// Revoke the token of `shoal login`, and remove it from its context.
    Logout {
        /// The context; by default, the one that commands use.
        name: Option<String>,
    },
}

/// `shoal login`.
#[derive(Args, Clone, Debug)]
pub struct LoginFlags {
    /// The context to store the token in; by default, the stored context in use, or else `sso`.
    pub name: Option<String>,
    /// The identity provider, if the cluster has several.
    #[arg(long, value_name = "NAME")]
    pub provider: Option<String>,
    /// The rule to sign in with [default: the matching rule with the strongest role]
    #[arg(long, value_name = "NAME")]
    pub rule: Option<String>,
    /// How a person signs in.
    #[arg(long, value_enum, default_value = "device")]
    pub flow: Flow,
    /// With `--flow code`, the port of the redirect URI `http://127.0.0.1:PORT/callback`.
    #[arg(long, value_name = "PORT", default_value = "8250")]
    pub callback_port: u16,
    /// Exchange a pipeline's ID token from this file, or `-` for standard input. Overrides SHOAL_ID_TOKEN.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["provider", "flow"])]
    pub id_token_file: Option<PathBuf>,
    /// Replace a context that has other addresses, or a token that is not from `shoal login`.
    #[arg(long)]
    pub force: bool,
}

/// An interactive OAuth flow.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Flow {
    /// Confirm a code in a browser on any machine.
    Device,
    /// Use a browser on this machine.
    Code,
}

/// The output of `shoal login`. It omits the secret.
#[derive(Serialize)]
struct SignedIn {
    context: String,
    #[serde(flatten)]
    info: TokenInfo,
}

impl LoginCommand {
    /// Runs it.
    ///
    /// # Errors
    /// The provider or the masters refuse, or the context cannot be replaced.
    pub fn run(&self, target: &Target, form: OutputForm) -> Result<(), Failure> {
        match self {
            LoginCommand::Login(flags) => login(target, form, flags),
            LoginCommand::Logout { name } => logout(target, form, name.as_deref()),
        }
    }
}

fn login(target: &Target, form: OutputForm, flags: &LoginFlags) -> Result<(), Failure> {
    let contexts = Contexts::of_user();
    let mut destination = Destination::choose(&contexts, target, flags.name.as_deref())?;
    let check = |destination: &Destination| match flags.force {
        true => Ok(()),
        false => destination.check_replaceable(),
    };
    let client = sign_in_client(&destination.located, &destination.context)?;
    check(&destination)?;
    let CreatedToken { info, token } = match (id_token(flags)?, flags.flow) {
        (Some(id_token), _) => {
            let rule = flags.rule.clone();
            parse(client.post(EXCHANGE_PATH, &to_json(&Exchange { id_token, rule }))?)?
        }
        (None, Flow::Device) => device::sign_in(&client, flags)?,
        (None, Flow::Code) => code::sign_in(&client, flags)?,
    };
    // Another command may have written the context while this one waited.
    check(&destination)?;
    destination.context.token = Some(token);
    destination.context.login_id = Some(info.id.clone());
    let Destination { located, context } = destination;
    let previous = Context::load(&located.path).ok();
    context.save(&located.path)?;
    let previous = previous.filter(Context::is_signed_in);
    if previous.is_some_and(|it| revoke(&located, &it).is_err()) {
        warn(
            Code::TokenStillValid,
            format!(
                "cannot revoke the previous token of context {}; it may stay valid until it expires",
                located.label
            ),
        );
    }

    let default = contexts.default_context();
    let of_node = PathBuf::from(NODE_DIRECTORY).join(NODE_FILE);
    if default.is_ok_and(|default| default.is_none_or(|it| it.path == of_node)) {
        contexts.choose(Some(&located))?;
    }
    let name = &located.label;
    if target.token.is_some() {
        warn(
            Code::OtherContext,
            format!("{TOKEN_VARIABLE} overrides the token of context {name} while it is set"),
        );
    }
    if target.located().unwrap_or_default().as_ref() != Some(&located) {
        warn(
            Code::OtherContext,
            format!(
                "commands use another context; pass `--context {name}`, or run `shoal context use {name}`"
            ),
        );
    }
    let line = format!("signed in: context {name} has {}\n", summary(&info));
    let context = located.label;
    confirm(form, &to_json(&SignedIn { context, info }), &escaped(&line))
}

/// The pipeline's ID token. An empty one is an error, so that a job never waits for a person.
fn id_token(flags: &LoginFlags) -> Result<Option<String>, Failure> {
    // The error omits the file's name, which may be the token itself by mistake.
    let (read, source) = match (&flags.id_token_file, std::env::var_os(ID_TOKEN_VARIABLE)) {
        (Some(file), _) if file.as_os_str() == "-" => (
            text::read(std::io::stdin(), CONTEXT_BYTES),
            "standard input",
        ),
        (Some(file), _) => (text::read_file(file, CONTEXT_BYTES), "--id-token-file"),
        (None, Some(value)) => (Ok(value.to_string_lossy().into_owned()), ID_TOKEN_VARIABLE),
        (None, None) => return Ok(None),
    };
    let why = match read {
        Ok(text) if text.split('.').count() == 3 => return Ok(Some(text.trim().to_owned())),
        Ok(_) => "it is not a JWT".to_owned(),
        Err(error) => error.to_string(),
    };
    let error = format!("cannot read an ID token from {source}: {why}");
    let hint = "a job needs the permission `id-token: write` on GitHub, and `id_tokens` on GitLab";
    Err(Failure::new(Exit::Usage, error, hint))
}

fn logout(target: &Target, form: OutputForm, name: Option<&str>) -> Result<(), Failure> {
    let located = match name {
        Some(name) => Some(Contexts::of_user().find(name)?),
        None => target.located()?,
    };
    let signed_out = |result: &SignedOut, line: &str| confirm(form, &to_json(result), line);
    let Some(located) = located else {
        return signed_out(&SignedOut::default(), "not signed in\n");
    };
    let (name, mut context) = (&located.label, Context::load(&located.path)?);
    if context.token.is_none() {
        return signed_out(&SignedOut::default(), "not signed in\n");
    }
    if !context.is_signed_in() {
        let error = format!("the token of context {name} is not from `shoal login`");
        let hint =
            "`shoal token revoke` revokes a token, and `shoal context remove` deletes a context";
        return Err(Failure::new(Exit::Failed, error, hint));
    }

    let result = revoke(&located, &context).map_err(|failure| Failure {
        hint: format!("the token may still be valid; try again, or discard it with `shoal context remove {name}`"),
        ..failure
    })?;
    report(result.findings.clone());
    (context.token, context.login_id) = (None, None);
    context.save(&located.path)?;
    signed_out(
        &result,
        &escaped(&format!("signed out of context {name}\n")),
    )
}

/// Revokes a context's token at that context's masters. The result says whether it was still valid.
fn revoke(located: &Located, context: &Context) -> Result<SignedOut, Failure> {
    let client = sign_in_client(located, context)?;
    let answer = client.request("POST", SIGN_OUT_PATH, None)?;
    match answer.status {
        // The token has expired, or is already revoked.
        401 => Ok(SignedOut::default()),
        _ => parse(answer.into_json()?),
    }
}

fn timed_out() -> Failure {
    let hint = "run `shoal login` again";
    Failure::new(Exit::Failed, "the sign-in was not completed in time", hint)
}
