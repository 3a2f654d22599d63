//! The link between a remote site and the masters, which `shoal dev` can cut.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use shoal_api::HostPort;
use tokio::sync::watch;

use crate::gateways::Gateways;
use crate::proxy::Proxy;

/// The link over which an agent of a remote site dials masters. A clone shares the state.
///
/// While it is cut, connections neither open, read, write nor fail, as if all packets were dropped. Connections that
/// outlast the cut lose no data, as with TCP's retransmissions.
#[derive(Clone, Debug, Default)]
pub struct Uplink {
    state: Arc<Mutex<State>>,
    pub(crate) proxy: Option<Arc<Proxy>>,
    pub(crate) gateways: Arc<Gateways>,
    /// The address that accepted the latest connection. A site's gossip cannot report which masters are alive.
    pub(crate) last_reached: watch::Sender<Option<HostPort>>,
}

#[derive(Debug, Default)]
struct State {
    is_cut: bool,
    /// The tasks that have blocked since the last [`Uplink::cut`].
    blocked: Vec<Waker>,
}

impl Uplink {
    /// A link that leads through a proxy, or directly to the masters.
    pub fn new(proxy: Option<Proxy>) -> Uplink {
        Uplink {
            state: Arc::default(),
            proxy: proxy.map(Arc::new),
            gateways: Arc::default(),
            last_reached: watch::Sender::default(),
        }
    }

    /// Lets the masters at these addresses relay to those that the site cannot reach.
    #[must_use]
    pub fn with_gateways(mut self, addresses: Vec<HostPort>) -> Uplink {
        self.gateways = Arc::new(Gateways::new(addresses));
        self
    }

    /// Stops all traffic. Call it periodically during a cut, to release the wakers of finished tasks.
    pub fn cut(&self) {
        self.set(State {
            is_cut: true,
            blocked: Vec::new(),
        });
    }

    /// Lets traffic pass again.
    pub fn heal(&self) {
        self.set(State::default());
    }

    fn set(&self, state: State) {
        let old = std::mem::replace(&mut *self.lock(), state);
        old.blocked.into_iter().for_each(Waker::wake);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ready unless the link is cut.
    pub(crate) fn poll_up(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if !state.is_cut {
            return Poll::Ready(());
        }
        state.blocked.push(context.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::transport::{Socket, Transport};

    #[tokio::test]
    async fn a_cut_holds_back_both_directions_until_it_heals() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await;
        let (near, mut far) = (near.unwrap(), listener.accept().await.unwrap().0);
        far.write_u8(1).await.unwrap();
        near.readable().await.unwrap();
        let (uplink, mut reader) = (Uplink::default(), Transport::new(Socket::Plain(near)));
        reader.route_over(uplink.clone());
        let mut writer = reader.clone();

        uplink.cut();
        let mut both = pin!(async { tokio::join!(reader.read_u8(), writer.write_u8(2)) });
        let mut context = Context::from_waker(Waker::noop());
        assert!(both.as_mut().poll(&mut context).is_pending());
        assert_eq!(uplink.lock().blocked.len(), 2);

        uplink.heal();
        assert_eq!(both.await.0.unwrap(), 1);
        assert_eq!(far.read_u8().await.unwrap(), 2);
    }
}
