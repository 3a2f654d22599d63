//! Chooses the cluster to sign in to, and the context that receives the token.

use shoal_client::context::Context;
use shoal_client::contexts::{Contexts, Located};
use shoal_client::target::Target;
use shoal_host::failure::{Exit, Failure};

const DEFAULT_NAME: &str = "sso";

/// A context in the user's directory. Files elsewhere, such as admin.toml, are only read.
pub(super) struct Destination {
    pub located: Located,
    /// The cluster's addresses and CA, without a token.
    pub context: Context,
}

impl Destination {
    /// Starts from `--context`, or else the context `name`, or else the default one. `--addr` and `--ca-file` override it.
    pub fn choose(
        contexts: &Contexts,
        target: &Target,
        name: Option<&str>,
    ) -> Result<Destination, Failure> {
        let stored = contexts.list();
        let named = stored.iter().find(|it| Some(it.label.as_str()) == name);
        let (source, name) = match (named.filter(|_| target.context.is_none()), target.located()) {
            (Some(named), _) => (Some(named.clone()), name),
            (None, Ok(located)) => (located, name),
            // `--context` may name the context to create.
            (None, Err(_)) if target.addresses.is_some() => {
                (None, name.or(target.context.as_deref()))
            }
            (None, Err(failure)) => return Err(failure),
        };
        let loaded = source.as_ref().map(|it| Context::load(&it.path));
        let mut context = loaded.transpose()?.unwrap_or_default();
        if let Some(list) = &target.addresses {
            let addresses = list.split(',').map(str::trim).filter(|it| !it.is_empty());
            let addresses: Vec<String> = addresses.map(str::to_owned).collect();
            if !lists_any(&context, &addresses) {
                // The default context may belong to another cluster.
                let ca = context.ca.filter(|_| target.context.is_some());
                context = Context {
                    ca,
                    ..Context::default()
                };
            }
            context.addresses = addresses;
        }
        if context.addresses.is_empty() {
            let hint = "pass --addr https://HOST:PORT, and the cluster's CA with --ca-file";
            return Err(Failure::new(Exit::Usage, "no cluster is selected", hint));
        }
        context.ca = target.ca()?.or(context.ca);
        (context.token, context.login_id) = (None, None);
        let in_use = source.as_ref().filter(|it| stored.contains(it));
        let name = name.or(in_use.map(|it| it.label.as_str()));
        let located = contexts.prepare(name.unwrap_or(DEFAULT_NAME))?;
        Ok(Destination { located, context })
    }

    /// Fails if saving would lose a token that a sign-in cannot restore, or the context of another cluster.
    pub fn check_replaceable(&self) -> Result<(), Failure> {
        if !self.located.path.exists() {
            return Ok(());
        }
        let old = Context::load(&self.located.path)?;
        let why = if old.token.is_some() && !old.is_signed_in() {
            "has a token that is not from `shoal login`"
        } else if !lists_any(&old, &self.context.addresses) {
            "has other addresses"
        } else {
            return Ok(());
        };
        let error = format!("context {} {why}", self.located.label);
        let hint =
            "sign in to a new context with `shoal login NAME`, or pass --force to replace this one";
        Err(Failure::new(Exit::Failed, error, hint))
    }
}

fn lists_any(context: &Context, addresses: &[String]) -> bool {
    let mut known = context.addresses.iter().chain(&context.discovered);
    known.any(|it| addresses.contains(it))
}

#[cfg(test)]
mod tests {
    use shoal_pki::token::Token;

    use super::*;

    #[test]
    fn only_a_sign_in_to_the_same_cluster_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let (label, path) = ("prod".to_owned(), directory.path().join("prod.toml"));
        let destination = Destination {
            located: Located { label, path },
            context: Context::parse("addresses = ['https://m:1']").unwrap(),
        };
        assert!(destination.check_replaceable().is_ok());
        let (own, admin) = (Token::generate(), Token::generate());
        for (address, token, is_replaceable) in [
            ("https://m:1", None, true),
            ("https://m:1", Some(&own), true),
            ("https://m:1", Some(&admin), false),
            ("https://other:1", Some(&own), false),
        ] {
            let old = Context {
                addresses: vec![address.to_owned()],
                token: token.map(Token::api_text),
                login_id: Some(own.id().to_owned()),
                ..Context::default()
            };
            old.save(&destination.located.path).unwrap();
            assert_eq!(destination.check_replaceable().is_ok(), is_replaceable);
        }
    }
}
