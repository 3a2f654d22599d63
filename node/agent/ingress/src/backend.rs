//! The connections to one instance.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use http::Version;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use crate::limits;
use crate::outcomes::{Outcomes, Suspect};
use crate::sender::Sender;

type Dialing = Pin<Box<dyn Future<Output = io::Result<TcpStream>> + Send>>;
/// Opens a connection to an instance, whose address may be in another network namespace.
pub type Dial = fn(SocketAddr) -> Dialing;

/// Connects from the namespace of this process.
pub fn dial_directly(address: SocketAddr) -> Dialing {
    Box::pin(TcpStream::connect(address))
}

/// Disables Nagle's algorithm, bounds unsent data and enables keepalive. Accepted sockets inherit their listener's options.
pub(crate) fn tune(socket: SockRef<'_>) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_notsent_lowat(limits::INGRESS_UNSENT_BYTES)?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(limits::INGRESS_KEEPALIVE))
}

/// One instance. Dropping it closes its idle connections.
#[derive(Debug)]
pub(crate) struct Backend {
    pub address: String,
    pool: Mutex<Pool>,
    pub outcomes: Outcomes,
}

#[derive(Debug, Default)]
struct Pool {
    /// Oldest first, each with the time of its return.
    idle: Vec<(Sender, Instant)>,
    is_swept: bool,
    /// When the instance last failed to accept a connection.
    failed: Option<Instant>,
}

impl Backend {
    pub fn new(address: String) -> Arc<Backend> {
        let pool = Mutex::default();
        Arc::new(Backend {
            address,
            pool,
            outcomes: Outcomes::default(),
        })
    }

    pub fn suspect(&self, service: &str) -> Option<Suspect> {
        self.outcomes
            .suspect(service, &self.address, self.pool().failed, Instant::now())
    }

    pub fn is_suspended(&self) -> bool {
        (self.pool().failed).is_some_and(|at| at.elapsed() < limits::INGRESS_SUSPENSION)
    }

    /// Takes the idle connection that was used last, preferably one of this thread.
    pub fn reuse(&self, version: Version) -> Option<Sender> {
        let mut pool = self.pool();
        let (thread, now) = (std::thread::current().id(), Instant::now());
        let fresh = pool.idle.iter().enumerate().rev();
        let mut fresh =
            fresh.take_while(|(_, (_, since))| now - *since < limits::INGRESS_POOL_IDLE);
        let local = fresh
            .clone()
            .find(|(_, (it, _))| it.thread == thread && it.is_ready(version));
        let Some((at, _)) = local.or_else(|| fresh.find(|(_, (it, _))| it.is_ready(version)))
        else {
            pool.idle.retain(|(sender, _)| !sender.is_closed());
            return None;
        };
        Some(pool.idle.remove(at).0)
    }

    /// Opens a connection, which holds `slot` until it closes or is upgraded. A failure suspends the instance.
    pub async fn connect(
        &self,
        dial: Dial,
        version: Version,
        slot: OwnedSemaphorePermit,
    ) -> Option<Sender> {
        // The client may give up before the connection times out.
        let (attempt, mut pending) = (self.outcomes.begin(), Pending(Some(self), Instant::now()));
        let stream = timeout(limits::INGRESS_CONNECT, self.open(dial)).await;
        attempt.ignore();
        pending.0.take();
        let stream = stream.unwrap_or_else(|elapsed| Err(elapsed.into()));
        match stream {
            Ok(_) => self.outcomes.accept(),
            Err(_) => self.outcomes.refuse(),
        }
        let failed = stream.is_err().then(Instant::now);
        let previous = std::mem::replace(&mut self.pool().failed, failed);
        if let (Err(error), None) = (&stream, previous) {
            tracing::warn!(address = self.address, %error, "the ingress cannot connect to an instance");
        }
        Sender::new(stream.ok()?, version, slot).await.ok()
    }

    async fn open(&self, dial: Dial) -> io::Result<TcpStream> {
        let mut last = io::ErrorKind::NotFound.into();
        for address in lookup_host(&self.address).await? {
            match dial(address).await {
                Ok(stream) => return tune(SockRef::from(&stream)).map(|()| stream),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A connection attempt and its start. If its client gives up after a long wait, the instance is suspended and probed.
struct Pending<'a>(Option<&'a Backend>, Instant);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if let Some(backend) = self.0
            && self.1.elapsed() >= limits::INGRESS_CONNECT_ABANDONED
        {
            backend.pool().failed = Some(Instant::now());
        }
    }
}

/// A connection in use. Dropping it returns it to the pool; after an incomplete HTTP/1.1 exchange it never
/// becomes ready there.
#[derive(Debug)]
pub(crate) struct Lease(Arc<Backend>, Option<Sender>);

impl Lease {
    pub fn backend(&self) -> &Arc<Backend> {
        &self.0
    }

    pub fn new(backend: Arc<Backend>, sender: Sender) -> Lease {
        Lease(backend, Some(sender))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(sender) = self.1.take().filter(|it| !it.is_closed()) else {
            return;
        };
        let mut pool = self.0.pool();
        if pool.idle.len() < limits::INGRESS_POOL {
            pool.idle.push((sender, Instant::now()));
        }
        if !std::mem::replace(&mut pool.is_swept, true) {
            tokio::spawn(sweep(Arc::downgrade(&self.0)));
        }
    }
}

/// Closes expired connections until the pool is empty.
async fn sweep(backend: Weak<Backend>) {
    loop {
        sleep(limits::INGRESS_POOL_IDLE).await;
        let Some(backend) = backend.upgrade() else {
            return;
        };
        let mut pool = backend.pool();
        (pool.idle).retain(|(_, since)| since.elapsed() < limits::INGRESS_POOL_IDLE);
        if pool.idle.is_empty() {
            pool.is_swept = false;
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn an_attempt_that_its_client_abandons_late_suspends_the_instance() {
        let backend = Backend::new("127.0.0.1:1".to_owned());
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let silence: Dial = |_| Box::pin(std::future::pending());
        let attempt = backend.connect(silence, Version::HTTP_11, slot);
        let _given_up = timeout(limits::INGRESS_CONNECT_ABANDONED * 2, attempt).await;
        assert!(backend.pool().failed.is_some());
    }
}
