//! Uploads files from a sender that has neither the key nor access to the target.
//!
//! The sender receives the first eight bytes of each stored chunk's id, and sends only the other chunks. A message is
//! a line of JSON and its payload. Empty lines between messages are heartbeats.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read, Write};
use std::time::{Duration, Instant};

use fastcdc::v2020::FastCDC;
use serde::{Deserialize, Serialize};

use crate::Repository;
use crate::crypto::array;
use crate::format::{File, Id, Kind};
use crate::limits::{CHUNK_AVERAGE, CHUNK_LEAST, CHUNK_MOST, LINE_BYTES, UPLOAD_MESSAGES};

#[derive(Serialize, Deserialize)]
enum Message {
    File(String),
    Known(Id),
    /// The length of the compressed chunk that follows.
    Chunk(u32),
    Failed(String),
    End,
}

/// Limits a writer to this many bytes per second, unless that is 0. It never splits a write.
#[derive(Debug)]
pub struct Paced<W>(pub W, pub u64);

impl<W: Write> Write for Paced<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let start = Instant::now();
        self.0.write_all(bytes)?;
        if let Some(micros) = (bytes.len() as u64 * 1_000_000).checked_div(self.1) {
            self.0.flush()?;
            std::thread::sleep(Duration::from_micros(micros).saturating_sub(start.elapsed()));
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Splits the bytes written to it into chunks, and writes each message with one call.
#[derive(Debug)]
pub struct Sender<W> {
    out: W,
    known: BTreeSet<[u8; 8]>,
    buffer: Vec<u8>,
}

impl<W: Write> Sender<W> {
    /// `known` is the result of [`Repository::known`].
    pub fn new(known: &[u8], out: W) -> Sender<W> {
        Sender {
            out,
            known: known.as_chunks().0.iter().copied().collect(),
            buffer: Vec::new(),
        }
    }

    /// Starts the next file.
    pub fn file(&mut self, name: &str) -> io::Result<()> {
        self.drain(0)?;
        self.send(&Message::File(name.to_owned()), &[])
    }

    /// Ends the upload. The receiver returns an error in `result`.
    pub fn finish(mut self, result: io::Result<()>) -> io::Result<()> {
        let result = result.and_then(|()| self.drain(0));
        self.send(
            &result.map_or_else(|it| Message::Failed(it.to_string()), |()| Message::End),
            &[],
        )?;
        self.out.flush()
    }

    fn drain(&mut self, leave: usize) -> io::Result<()> {
        while self.buffer.len() > leave {
            let mut chunks = FastCDC::new(&self.buffer, CHUNK_LEAST, CHUNK_AVERAGE, CHUNK_MOST);
            let length = chunks.next().expect("the buffer is not empty").length;
            let id = Id::of(&self.buffer[..length]);
            if self.known.insert(array(&id.0)) {
                let payload = zstd::bulk::compress(&self.buffer[..length], 1)?;
                self.send(&Message::Chunk(payload.len() as u32), &payload)?;
            } else {
                self.send(&Message::Known(id), &[])?;
            }
            self.buffer.drain(..length);
        }
        Ok(())
    }

    fn send(&mut self, message: &Message, payload: &[u8]) -> io::Result<()> {
        self.out
            .write_all(&[&serde_json::to_vec(message)?[..], b"\n", payload].concat())
    }
}

impl<W: Write> Write for Sender<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(CHUNK_MOST);
        self.buffer.extend_from_slice(&bytes[..length]);
        self.drain(CHUNK_MOST).map(|()| length)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Encodes any text as one component of a path. Different texts have different results.
pub fn escape(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'/' => "_".to_owned(),
        _ if byte == b'-' || byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!(".{byte:02x}"),
    };
    text.bytes().map(encode).collect()
}

impl Repository {
    /// Describes the stored chunks to a [`Sender`].
    pub fn known(&self) -> Vec<u8> {
        let data = self.blobs.keys().filter(|it| it.0 == Kind::Data);
        data.flat_map(|(_, id)| array::<8>(&id.0)).collect()
    }

    /// Stores a file that is in memory, for [`Repository::commit`].
    pub fn store(&mut self, name: &str, bytes: &[u8]) -> io::Result<File> {
        let mut file = File::new(name.to_owned());
        for chunk in FastCDC::new(bytes, CHUNK_LEAST, CHUNK_AVERAGE, CHUNK_MOST) {
            file.content
                .push(self.add(Kind::Data, &bytes[chunk.offset..][..chunk.length])?);
        }
        file.size = bytes.len() as u64;
        Ok(file)
    }

    /// Stores the files of a [`Sender`], for [`Repository::commit`]. After an error, the chunks that arrived stay.
    pub fn receive(&mut self, from: &mut dyn BufRead) -> io::Result<Vec<File>> {
        let files = self.receive_files(from);
        let mut files = self.flush().and(files)?;
        for file in &mut files {
            file.size = self.chunks(file)?.iter().map(|it| it.1.size()).sum();
        }
        Ok(files)
    }

    fn receive_files(&mut self, from: &mut dyn BufRead) -> io::Result<Vec<File>> {
        let mut files = Vec::<File>::new();
        let broken = || io::Error::other("the upload was interrupted");
        for _ in 0..UPLOAD_MESSAGES {
            let mut line = Vec::new();
            while (&mut *from).take(LINE_BYTES).read_until(b'\n', &mut line)? == 1 {
                line.clear();
            }
            let id = match serde_json::from_slice(&line).map_err(|_| broken())? {
                Message::File(name)
                    if !name.contains('/') && files.iter().all(|it| it.name != name) =>
                {
                    files.push(File::new(name));
                    continue;
                }
                Message::Known(id) => id,
                Message::Chunk(length) if length as usize <= 2 * CHUNK_MOST => {
                    let mut payload = vec![0; length as usize];
                    from.read_exact(&mut payload).map_err(|_| broken())?;
                    self.add(Kind::Data, &zstd::bulk::decompress(&payload, CHUNK_MOST)?)?
                }
                Message::File(_) | Message::Chunk(_) => {
                    return Err(io::Error::other("the upload is malformed"));
                }
                Message::Failed(why) => return Err(io::Error::other(why)),
                Message::End => return Ok(files),
            };
            files.last_mut().ok_or_else(broken)?.content.push(id);
        }
        Err(io::Error::other("the upload is too large"))
    }
}
