//! A request body that is read from a file or a pipe while it is sent.

use std::io::{self, Read};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use tokio::sync::mpsc;

use crate::limits::{HTTP_STREAM_PIECES, UPLOAD_PIECE_BYTES};

type Pieces = mpsc::Receiver<io::Result<Bytes>>;

/// A streamed body. Of the requests that share it, only the first that starts to send it can succeed.
#[derive(Clone, Debug)]
pub struct Upload(Arc<Mutex<Option<Pieces>>>);

impl Upload {
    /// Reads `source` on a thread of its own.
    pub fn new(mut source: impl Read + Send + 'static) -> Upload {
        let (sender, pieces) = mpsc::channel(HTTP_STREAM_PIECES);
        std::thread::spawn(move || {
            loop {
                let mut piece = Vec::with_capacity(UPLOAD_PIECE_BYTES);
                let read = (&mut source)
                    .take(UPLOAD_PIECE_BYTES as u64)
                    .read_to_end(&mut piece);
                if matches!(read, Ok(0))
                    || sender.blocking_send(read.map(|_| piece.into())).is_err()
                {
                    return;
                }
            }
        });
        Upload(Arc::new(Mutex::new(Some(pieces))))
    }

    /// The body for one request.
    pub fn body(&self) -> reqwest::Body {
        reqwest::Body::wrap(Sending {
            upload: self.clone(),
            pieces: None,
        })
    }
}

struct Sending {
    upload: Upload,
    pieces: Option<Pieces>,
}

impl Body for Sending {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Sending { upload, pieces } = self.get_mut();
        *pieces = pieces.take().or_else(|| upload.0.lock().ok()?.take());
        match pieces {
            Some(pieces) => pieces.poll_recv(context).map_ok(Frame::data),
            None => Poll::Ready(Some(Err(io::Error::other("the upload was interrupted")))),
        }
    }
}
