//! The settings that a node shares with a Serf agent, and how they make it leave the gossip.

use crate::settings::Settings;

/// The values of the configuration keys with these names.
#[derive(Clone, Copy, Debug)]
pub struct SerfSettings {
    /// Whether event handlers and leaves follow Serf's rules.
    pub serf_compatible: bool,
    /// Whether the node joins its previous members after a permanent leave.
    pub rejoin_after_leave: bool,
    leave_on_terminate: bool,
    skip_leave_on_interrupt: bool,
}

/// A signal that stops a node.
#[derive(Clone, Copy, Debug)]
pub enum StopSignal {
    /// SIGINT.
    Interrupt,
    /// SIGTERM or SIGPWR.
    Terminate,
}

/// How a stopping node leaves the gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    /// It announces nothing, so the other members detect a failure.
    Skipped,
    /// It announces the leave, and rejoins at its next start.
    Temporary,
    /// It announces the leave, and rejoins only with `rejoin_after_leave` or a join address.
    Permanent,
}

impl SerfSettings {
    pub(crate) fn of(settings: &Settings) -> SerfSettings {
        SerfSettings {
            serf_compatible: settings.serf_compatible,
            rejoin_after_leave: settings.rejoin_after_leave,
            leave_on_terminate: settings.leave_on_terminate,
            skip_leave_on_interrupt: settings.skip_leave_on_interrupt,
        }
    }

    /// How the node leaves after a signal. Without one, it has failed or is restarting itself.
    pub fn leave(self, signal: Option<StopSignal>) -> Leave {
        let announces = match signal {
            Some(StopSignal::Interrupt) => !self.skip_leave_on_interrupt,
            Some(StopSignal::Terminate) => self.leave_on_terminate,
            None => self.leave_on_terminate && !self.serf_compatible,
        };
        match (announces, self.serf_compatible) {
            (false, _) => Leave::Skipped,
            (true, false) => Leave::Temporary,
            (true, true) => Leave::Permanent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Leave::{Permanent, Skipped, Temporary};
    use super::*;

    #[test]
    fn each_signal_follows_its_own_key() {
        let causes = [
            Some(StopSignal::Interrupt),
            Some(StopSignal::Terminate),
            None,
        ];
        let mut serf = SerfSettings::of(&Settings::default());
        assert_eq!(causes.map(|it| serf.leave(it)), [Temporary; 3]);
        serf.leave_on_terminate = false;
        assert_eq!(
            causes.map(|it| serf.leave(it)),
            [Temporary, Skipped, Skipped]
        );
        serf.serf_compatible = true;
        assert_eq!(
            causes.map(|it| serf.leave(it)),
            [Permanent, Skipped, Skipped]
        );
        (serf.leave_on_terminate, serf.skip_leave_on_interrupt) = (true, true);
        assert_eq!(
            causes.map(|it| serf.leave(it)),
            [Skipped, Permanent, Skipped]
        );
    }
}
