//! Jute, ZooKeeper's encoding: fields in order, big-endian, without tags. A frame is a length and that many bytes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use shoal_kv::{Acl, Stat};

/// The bytes are no valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a ZooKeeper frame is truncated, malformed or too long")]
pub struct Malformed;

/// Takes the next frame off a buffer, if it is complete.
///
/// # Errors
/// Its length is negative or above `limit`.
pub fn split(buffer: &mut BytesMut, limit: usize) -> Result<Option<Reader>, Malformed> {
    let Some(length) = buffer
        .first_chunk()
        .map(|it| u32::from_be_bytes(*it) as usize)
    else {
        return Ok(None);
    };
    if length > limit {
        return Err(Malformed);
    }
    Ok((buffer.len() >= 4 + length)
        .then(|| Reader(buffer.split_to(4 + length).freeze().split_off(4))))
}

/// The unread part of a frame. Each method fails with [`Malformed`] if too little is left.
#[derive(Clone, Debug)]
pub struct Reader(pub Bytes);

impl Reader {
    pub fn int(&mut self) -> Result<i32, Malformed> {
        self.0.try_get_i32().map_err(|_| Malformed)
    }

    pub fn long(&mut self) -> Result<i64, Malformed> {
        self.0.try_get_i64().map_err(|_| Malformed)
    }

    pub fn bool(&mut self) -> Result<bool, Malformed> {
        self.0.try_get_u8().map(|it| it != 0).map_err(|_| Malformed)
    }

    /// `None` is null.
    pub fn buffer(&mut self) -> Result<Option<Bytes>, Malformed> {
        match self.int()? {
            -1 => Ok(None),
            length if length as usize <= self.0.len() => Ok(Some(self.0.split_to(length as usize))),
            _ => Err(Malformed),
        }
    }

    /// Null is empty. Invalid UTF-8 becomes U+FFFD, which no valid path contains.
    pub fn string(&mut self) -> Result<String, Malformed> {
        Ok(String::from_utf8_lossy(&self.buffer()?.unwrap_or_default()).into_owned())
    }

    /// Null is empty. The count allocates nothing.
    pub fn list<T>(
        &mut self,
        item: impl Fn(&mut Reader) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        (0..self.int()?).map(|_| item(self)).collect()
    }

    pub fn acl(&mut self) -> Result<Vec<Acl>, Malformed> {
        self.list(|it| {
            Ok(Acl {
                permissions: it.int()?,
                scheme: it.string()?,
                id: it.string()?,
            })
        })
    }

    pub fn stat(&mut self) -> Result<Stat, Malformed> {
        Ok(Stat {
            czxid: self.long()?,
            mzxid: self.long()?,
            ctime: self.long()?,
            mtime: self.long()?,
            version: self.int()?,
            cversion: self.int()?,
            aversion: self.int()?,
            owner: self.long()?,
            length: self.int()?,
            children: self.int()?,
            pzxid: self.long()?,
        })
    }
}

/// Appends one frame to a buffer. Dropping it sets the frame's length.
#[derive(Debug)]
pub struct Writer<'a> {
    buffer: &'a mut BytesMut,
    start: usize,
}

impl<'a> Writer<'a> {
    pub fn new(buffer: &'a mut BytesMut) -> Writer<'a> {
        let start = buffer.len();
        buffer.put_u32(0);
        Writer { buffer, start }
    }

    /// Bytes of the frame so far.
    pub fn written(&self) -> usize {
        self.buffer.len() - self.start - 4
    }

    pub fn int(&mut self, value: i32) -> &mut Self {
        self.buffer.put_i32(value);
        self
    }

    pub fn long(&mut self, value: i64) -> &mut Self {
        self.buffer.put_i64(value);
        self
    }

    pub fn bool(&mut self, value: bool) -> &mut Self {
        self.buffer.put_u8(value.into());
        self
    }

    pub fn buffer(&mut self, value: Option<&[u8]>) -> &mut Self {
        self.int(value.map_or(-1, |it| it.len() as i32));
        self.buffer.put_slice(value.unwrap_or_default());
        self
    }

    pub fn string(&mut self, value: &str) -> &mut Self {
        self.buffer(Some(value.as_bytes()))
    }

    pub fn strings<'s>(&mut self, values: impl Iterator<Item = &'s str>) -> &mut Self {
        let at = self.buffer.len();
        self.int(0);
        let count = values.fold(0_i32, |count, value| {
            self.string(value);
            count + 1
        });
        self.buffer[at..at + 4].copy_from_slice(&count.to_be_bytes());
        self
    }

    pub fn acl(&mut self, acl: &[Acl]) -> &mut Self {
        self.int(acl.len() as i32);
        acl.iter().fold(self, |out, it| {
            out.int(it.permissions).string(&it.scheme).string(&it.id)
        })
    }

    pub fn stat(&mut self, stat: &Stat) -> &mut Self {
        self.long(stat.czxid)
            .long(stat.mzxid)
            .long(stat.ctime)
            .long(stat.mtime);
        self.int(stat.version)
            .int(stat.cversion)
            .int(stat.aversion)
            .long(stat.owner);
        self.int(stat.length).int(stat.children).long(stat.pzxid)
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        let length = self.written() as u32;
        self.buffer[self.start..self.start + 4].copy_from_slice(&length.to_be_bytes());
    }
}

impl From<Malformed> for std::io::Error {
    fn from(error: Malformed) -> std::io::Error {
        std::io::Error::new(std::io::ErrorKind::InvalidData, error)
    }
}
