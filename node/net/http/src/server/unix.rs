//! Serves HTTP on a Unix socket, with connection slots that network clients cannot use up.

use http::Request;
use hyper::body::Incoming;
use shoal_host::stop::Stop;
use tokio::net::UnixListener;
use tokio::net::unix::UCred;

use super::converse;
use super::slots::{Entry, Seats};
use crate::limits;
use crate::reply::Reply;

/// Accepts until `stop` is set. `admit` gets the credentials of each client, and returns the handler of its requests.
pub async fn serve_unix<H, F>(socket: UnixListener, admit: impl Fn(UCred) -> H, mut stop: Stop)
where
    H: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Reply> + Send + 'static,
{
    let seats = Seats::new(limits::UNIX_CONNECTIONS);
    loop {
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            () = stop.wanted() => return,
        };
        match accepted.and_then(|(stream, _)| Ok((stream.peer_cred()?, stream))) {
            Ok((peer, stream)) => {
                if let Entry::Seated(seat, _) = seats.enter() {
                    let handler = admit(peer);
                    tokio::spawn(async move { converse(stream, &seat, handler).await });
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection on a unix socket");
                tokio::time::sleep(limits::ACCEPT_PAUSE).await;
            }
        }
    }
}
