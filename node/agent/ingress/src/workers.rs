//! The threads that serve client connections.
//!
//! A request passes between the tasks of its client's connection and its instance's connection. Each thread has its own
//! runtime, so those tasks stay on one CPU and need not wake another thread.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};

/// Each open connection holds a reference. The threads last as long as the process, because connections outlive
/// their ingress.
static WORKERS: Mutex<Vec<Arc<Handle>>> = Mutex::new(Vec::new());

/// Serves a connection on one of `threads` threads, or on the caller's runtime if there is none.
pub(crate) fn serve<F: Future<Output = ()> + Send>(
    threads: usize,
    stream: TcpStream,
    serve: impl FnOnce(TcpStream) -> F + Send + 'static,
) {
    let worker = choose(
        &mut WORKERS.lock().unwrap_or_else(PoisonError::into_inner),
        threads,
    );
    let runtime = worker.as_deref().cloned().unwrap_or_else(Handle::current);
    let stream = stream.into_std();
    runtime.spawn(async move {
        match stream.and_then(TcpStream::from_std) {
            Ok(stream) => serve(stream).await,
            Err(error) => tracing::debug!(%error, "the ingress cannot register a connection"),
        }
        drop(worker);
    });
}

/// Returns the thread with the fewest connections. Starts another only if all have some.
fn choose(workers: &mut Vec<Arc<Handle>>, threads: usize) -> Option<Arc<Handle>> {
    if workers.len() < threads && workers.iter().all(|it| Arc::strong_count(it) > 1) {
        match start() {
            Ok(worker) => workers.push(Arc::new(worker)),
            Err(error) => tracing::debug!(%error, "the ingress cannot start a thread"),
        }
    }
    workers
        .iter()
        .take(threads)
        .min_by_key(|it| Arc::strong_count(it))
        .cloned()
}

fn start() -> io::Result<Handle> {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    // Built on the new thread, because Tokio forbids dropping a runtime on this one if the spawn fails.
    let run = move || match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let _awaited = sender.send(Ok(runtime.handle().clone()));
            runtime.block_on(std::future::pending::<()>());
        }
        Err(error) => drop(sender.send(Err(error))),
    };
    std::thread::Builder::new()
        .name("shoal-ingress".to_owned())
        .spawn(run)?;
    receiver.recv().map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_start_on_demand_and_share_connections_evenly() {
        let mut workers = Vec::new();
        for _ in 0..3 {
            choose(&mut workers, 2).unwrap();
        }
        assert_eq!(workers.len(), 1);
        let _open = [(); 6].map(|()| choose(&mut workers, 2));
        let counts = workers.iter().map(|it| Arc::strong_count(it) - 1);
        assert_eq!(Vec::from_iter(counts), [3, 3]);
    }
}
