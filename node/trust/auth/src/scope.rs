//! Checks the object of a request against the caller's token.
//!
//! A caller without a token passes every check, and is subject to the ACLs instead.

use std::fmt;
use std::sync::Arc;

use crate::authorize::{Caller, Denied};
use crate::grant::{SecretUse, TokenRole};
use crate::prefix::Prefix;
use crate::workload::{Privilege, Workload};

impl Caller {
    /// The prefix of its token.
    pub fn prefix(&self) -> Option<&Prefix> {
        self.grant.as_ref()?.prefix.as_ref()
    }

    /// Whether its token has the role `operator`.
    pub fn is_operator(&self) -> bool {
        let grant = self.grant.as_ref();
        grant.is_some_and(|grant| grant.role == TokenRole::Operator)
    }

    /// The caller for a check of which workloads it may manage. An operator manages the same ones as a deployer, and the
    /// route table limits what it does to them. Never use the result to decide what a response shows.
    #[must_use]
    pub fn as_manager(&self) -> Caller {
        let mut manager = self.clone();
        if let Some(grant) = manager.grant.as_mut().filter(|_| self.is_operator()) {
            Arc::make_mut(grant).role = TokenRole::Deployer;
        }
        manager
    }

    /// Whether its token has a prefix or may not run tasks as root.
    pub fn is_confined(&self) -> bool {
        let grant = self.grant.as_ref();
        grant.is_some_and(|grant| grant.prefix.is_some() || !grant.allow_root)
    }

    /// Checks that `is_covered` holds for the prefix of its token, if it has one.
    ///
    /// # Errors
    /// [`Denied`], which names `action`.
    pub fn check_prefix(
        &self,
        action: impl fmt::Display,
        is_covered: impl FnOnce(&Prefix) -> bool,
    ) -> Result<(), Denied> {
        match self.grant.as_ref().zip(self.prefix()) {
            Some((grant, prefix)) if !is_covered(prefix) => {
                let stem = prefix.stem();
                let hint = format!(
                    "its services and secrets are below {prefix}, and its jobs are named {stem}_NAME"
                );
                Err(grant.limited(prefix, action, hint))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that it may change the service or the group at a path.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn may_change(&self, path: &str) -> Result<(), Denied> {
        let shown = if path.is_empty() { "/" } else { path };
        self.check_prefix(format_args!("change {shown}"), |prefix| prefix.covers(path))
    }

    /// Checks that it may publish a port on the agents, on `address` or on their own.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn may_publish(&self, port: u16, address: Option<std::net::IpAddr>) -> Result<(), Denied> {
        let Some(grant) = self.grant.as_ref().filter(|it| it.prefix.is_some()) else {
            return Ok(());
        };
        // Another address could reach networks on which the operator publishes nothing.
        if let Some(address) = address.filter(|it| !it.is_loopback()) {
            let error = format!("token '{}' may not publish a port on {address}", grant.name);
            let hint = "remove `publish_address`, or use a loopback address".to_owned();
            return Err(Denied::Token { error, hint });
        }
        let hint = match &grant.publish_ports {
            Some(range) if range.contains(&port) => return Ok(()),
            Some(range) => format!("use a port from {} to {}", range.start(), range.end()),
            None => "use a token that was created with --publish-ports".to_owned(),
        };
        let error = format!("token '{}' may not publish port {port}", grant.name);
        Err(Denied::Token { error, hint })
    }

    /// Checks that it may use the secret at a path, whose leading slash is optional.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn may_use_secret(&self, how: SecretUse, path: &str) -> Result<(), Denied> {
        let Some(grant) = &self.grant else {
            return Ok(());
        };
        // A deployer can print any secret that it can mount, so it may also read it.
        let (role, verb) = match how {
            SecretUse::List => (TokenRole::Viewer, "list"),
            SecretUse::Read => (TokenRole::Deployer, "read"),
            SecretUse::Write => (TokenRole::Deployer, "change"),
            SecretUse::Mount => (TokenRole::Deployer, "mount"),
        };
        grant.require(role, format_args!("{verb} secrets"))?;
        let is_covered = |prefix: &Prefix| prefix.covers(path);
        self.check_prefix(format_args!("{verb} the secret '{path}'"), is_covered)
    }

    /// Checks that it may read the values in the definitions and sandboxes that it sees, which can be passwords.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn may_read_values(&self) -> Result<(), Denied> {
        let own = self.prefix().map(Prefix::to_string);
        self.may_use_secret(SecretUse::Read, &own.unwrap_or_default())
    }

    /// Checks that it may read the file at a path in a sandbox. Any file except a log can hold values.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn may_read_sandbox_file(&self, path: &str) -> Result<(), Denied> {
        let name = path.rsplit('/').next().unwrap_or_default();
        let (stem, rotation) = name.split_once('.').unwrap_or((name, "0"));
        if matches!(stem, "stdout" | "stderr") && rotation.parse::<u32>().is_ok() {
            return Ok(());
        }
        self.may_read_values().map_err(|denied| Denied::Token {
            error: format!("{denied}, or sandbox files other than the logs"),
            hint: denied.hint(),
        })
    }

    /// Checks that it may read or change a volume that tasks of this user have written. Root in a confined container
    /// could mount the volume, so that grant is enough.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn may_use_data_of(&self, user: &str) -> Result<(), Denied> {
        let narrow = |(Privilege::Host(what) | Privilege::ContainerRoot(what))| {
            Privilege::ContainerRoot(what)
        };
        self.may_have(Workload::of_user(user).privilege().map(narrow))
    }

    fn may_have(&self, privilege: Option<Privilege>) -> Result<(), Denied> {
        let Some(grant) = self.grant.as_ref().filter(|it| !it.allow_root) else {
            return Ok(());
        };
        let (what, option) = match privilege {
            Some(Privilege::Host(what)) => (what, "--allow-root"),
            Some(Privilege::ContainerRoot(what)) if !grant.allow_container_root => {
                (what, "--allow-container-root")
            }
            Some(Privilege::ContainerRoot(_)) | None => return Ok(()),
        };
        Err(Denied::Token {
            error: format!(
                "token '{}' may not run or manage a task with {what}",
                grant.name
            ),
            hint: format!("this needs an admin token, or one that was created with {option}"),
        })
    }

    /// Checks that it may start, change, stop or enter a task with these privileges, named volumes, networks and secrets.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn may_run(&self, workload: &Workload<'_>) -> Result<(), Denied> {
        if !self.is_confined() {
            return Ok(());
        }
        self.may_have(workload.privilege())?;
        // The ledger mounts a seeded volume that exists.
        let seeded = shoal_api::seed::seeds(workload.demands).map(|it| &it.mount);
        for mount in shoal_api::named::mounts(workload.demands)
            .iter()
            .chain(seeded)
        {
            let action = format_args!("use the volume {}", mount.name);
            self.check_prefix(action, |prefix| prefix.covers(&mount.name))?;
        }
        for bundle in shoal_api::container::Settings::among(workload.demands).bundles {
            let action = format_args!("mount the bundle {}", bundle.name);
            self.check_prefix(action, |prefix| prefix.covers(&bundle.name))?;
        }
        let private = shoal_api::private_network::PrivateNetworks::among(workload.demands);
        for network in private.iter().flat_map(|it| &it.networks) {
            let action = format_args!("join the private network {}", network.name);
            self.check_prefix(action, |prefix| prefix.covers(&network.name))?;
        }
        let mut secrets = workload.secret_names();
        secrets.try_for_each(|name| self.may_use_secret(SecretUse::Mount, name))
    }
}
