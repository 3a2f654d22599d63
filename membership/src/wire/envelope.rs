//! The envelope of a datagram or a stream frame: a header and sections. The two differ only in their
//! maximum size.
//!
//! ```text
//! encrypted: version 1 | flags 1 | key id 4 | nonce 12 | sections, encrypted | tag 16
//! plaintext: version 1 | flags 1 | 0 4 | hash of the label 4 | checksum 4 | sections
//! section:   type 1 | length, a minimal varint of 1 to 3 bytes | body
//! ```
//!
//! Encryption is ChaCha20-Poly1305 with a cluster key. It also authenticates the header and the cluster
//! label, which is not sent. The CRC-32 of a plaintext packet covers the same data, but detects only
//! accidental corruption. Sections of unknown types are skipped, for forward compatibility.
//!
//! # Why no nonce is used twice with one key
//!
//! A nonce is a 96-bit counter that a process increments for each packet, whichever key it uses. It starts
//! as a zero bit, 63 random bits and 32 zero bits. Two processes collide only if they draw the same 63
//! bits, or adjacent values if one sends more than 2^32 packets (16 months at 100 per second). For a
//! million starts under one key, the probability is below one in ten million. A copied disk repeats the
//! node id and generation, but draws different bits.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use thiserror::Error;

use super::{EncryptionConfig, Key, KeyId};
use crate::limits;
use crate::stats::DropReason;

const VERSION: u8 = 1;
const NO_FLAGS: u8 = 0;
const NO_KEY: u32 = 0;
const KEY_HEAD_BYTES: usize = 1 + 1 + 4;
const NONCE_BYTES: usize = 12;
const ENCRYPTED_HEAD_BYTES: usize = KEY_HEAD_BYTES + NONCE_BYTES;
const TAG_BYTES: usize = 16;
const CHECKED_HEAD_BYTES: usize = KEY_HEAD_BYTES + 4;
const PLAIN_HEAD_BYTES: usize = CHECKED_HEAD_BYTES + 4;
const _: () = assert!(ENCRYPTED_HEAD_BYTES + TAG_BYTES == limits::ENVELOPE_BYTES);
const _: () = assert!(PLAIN_HEAD_BYTES <= limits::ENVELOPE_BYTES);

/// Why a cluster label is refused. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("cluster label has {bytes} bytes, at most {limit} are allowed", limit = limits::LABEL_BYTES)]
pub struct LabelError {
    bytes: usize,
}

/// The name of a gossip cluster. Nodes drop packets with another label.
///
/// At most [`limits::LABEL_BYTES`] bytes; may be empty. Not a secret. Source: memberlist's label.
#[derive(Clone, PartialEq, Eq)]
pub struct Label(Arc<str>);

impl Label {
    /// Validates a label.
    ///
    /// # Errors
    /// [`LabelError`] when it is too long.
    pub fn new(text: &str) -> Result<Label, LabelError> {
        if text.len() > limits::LABEL_BYTES {
            return Err(LabelError { bytes: text.len() });
        }
        Ok(Label(Arc::from(text)))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Label({:?})", &*self.0)
    }
}

/// The transport of a packet, which determines its maximum size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Carrier {
    /// UDP.
    Datagram,
    /// One frame of a TCP stream.
    Frame,
}

impl Carrier {
    fn bytes(self) -> usize {
        match self {
            Carrier::Datagram => limits::DATAGRAM_BYTES,
            Carrier::Frame => limits::FRAME_BYTES,
        }
    }

    fn section_head(self) -> usize {
        match self {
            Carrier::Datagram => limits::SECTION_HEAD_BYTES,
            Carrier::Frame => limits::SECTION_HEAD_BYTES + 1,
        }
    }
}

/// The sequence number of an encrypted packet, which is also its nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sequence(pub u128);

impl Sequence {
    fn first(entropy: u64) -> Sequence {
        Sequence(u128::from(entropy >> 1) << 32)
    }

    fn nonce(self) -> [u8; NONCE_BYTES] {
        let mut nonce = [0; NONCE_BYTES];
        nonce.copy_from_slice(&self.0.to_be_bytes()[4..]);
        nonce
    }

    fn of_nonce(nonce: [u8; NONCE_BYTES]) -> Sequence {
        let number = nonce
            .iter()
            .fold(0, |sum, byte| sum << 8 | u128::from(*byte));
        Sequence(number)
    }

    /// Whether both numbers appear to come from the counter of one process.
    pub fn shares_counter_with(self, other: Sequence) -> bool {
        (self.0 >> 32).abs_diff(other.0 >> 32) <= 1
    }
}

/// Protects and verifies envelopes. It owns the label, the keys and the nonce counter.
#[derive(Debug)]
pub(crate) struct Cipher {
    label: Label,
    hash: u32,
    secrecy: EncryptionConfig,
    /// The index of the encryption key, modulo the size of the keyring. 0 is the primary key.
    key_index: u32,
    next: Sequence,
}

/// The contents of a verified envelope.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Opened {
    pub sections: Vec<Section>,
    /// The sequence number and the key; `None` for plaintext.
    pub encrypted: Option<(Sequence, KeyId)>,
}

impl Cipher {
    /// `entropy` must come from the operating system, and be drawn for this process.
    pub fn new(label: Label, secrecy: EncryptionConfig, entropy: u64) -> Cipher {
        let hash = crc32fast::hash(label.as_str().as_bytes());
        Cipher {
            label,
            hash,
            secrecy,
            key_index: 0,
            next: Sequence::first(entropy),
        }
    }

    pub fn set_secrecy(&mut self, secrecy: EncryptionConfig) {
        self.secrecy = secrecy;
    }

    /// Selects the encryption key. 0 is the primary key, and higher values cycle through the keyring.
    pub fn select_key(&mut self, key_index: u32) {
        self.key_index = key_index;
    }

    /// Makes an installed key the primary one. Returns whether that is a change.
    pub fn prefer(&mut self, id: KeyId) -> bool {
        self.secrecy.prefer(id)
    }

    fn encryption_key(&self) -> Option<&Key> {
        self.secrecy.encryption_key(self.key_index)
    }

    /// The unauthenticated key id in the header of an encrypted packet.
    pub fn named_key(datagram: &[u8]) -> Option<KeyId> {
        let id = datagram.get(KEY_HEAD_BYTES - 4..KEY_HEAD_BYTES)?;
        let id = id.iter().fold(0, |id, byte| id << 8 | u32::from(*byte));
        (id != NO_KEY).then_some(KeyId(id))
    }

    fn checksum(&self, head: &[u8], sections: &[u8]) -> u32 {
        let label = self.label.as_str().as_bytes();
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(head);
        hasher.update(&(label.len() as u32).to_be_bytes());
        hasher.update(label);
        hasher.update(sections);
        hasher.finalize()
    }

    /// The associated data: the header up to the nonce, and the label.
    fn aad(&self, head: &[u8]) -> Vec<u8> {
        [head, self.label.as_str().as_bytes()].concat()
    }

    /// Verifies a packet and splits it into sections.
    ///
    /// # Errors
    /// The reason to drop the whole packet.
    pub fn open(&self, carrier: Carrier, datagram: &Bytes) -> Result<Opened, DropReason> {
        if datagram.len() > carrier.bytes() {
            return Err(DropReason::Long);
        }
        if datagram.len() < PLAIN_HEAD_BYTES {
            return Err(DropReason::Short);
        }
        let mut fields = &datagram[..];
        if fields.get_u8() != VERSION {
            return Err(DropReason::Version);
        }
        if fields.get_u8() != NO_FLAGS {
            return Err(DropReason::Flags);
        }
        let (sections, encrypted) = match fields.get_u32() {
            NO_KEY => (self.open_plain(datagram)?, None),
            key => {
                let (sections, number) = self.open_encrypted(key, datagram)?;
                (sections, Some((number, KeyId(key))))
            }
        };
        let sections = split(sections).ok_or(DropReason::Sections)?;
        Ok(Opened {
            sections,
            encrypted,
        })
    }

    fn open_plain(&self, datagram: &Bytes) -> Result<Bytes, DropReason> {
        if !self.secrecy.policy().accepts_plaintext() {
            return Err(DropReason::Plain);
        }
        let (head, mut rest) = datagram.split_at(CHECKED_HEAD_BYTES);
        if (&head[KEY_HEAD_BYTES..]).get_u32() != self.hash {
            return Err(DropReason::Label);
        }
        let checksum = rest.get_u32();
        if checksum != self.checksum(head, rest) {
            return Err(DropReason::Checksum);
        }
        Ok(datagram.slice(PLAIN_HEAD_BYTES..))
    }

    fn open_encrypted(&self, id: u32, datagram: &Bytes) -> Result<(Bytes, Sequence), DropReason> {
        let (head, rest) = datagram.split_at(KEY_HEAD_BYTES);
        let Some((nonce, rest)) = rest.split_first_chunk::<NONCE_BYTES>() else {
            return Err(DropReason::Short);
        };
        let Some((sections, tag)) = rest.split_last_chunk::<TAG_BYTES>() else {
            return Err(DropReason::Short);
        };
        let aad = self.aad(head);
        let mut known = false;
        for key in self.secrecy.decryption_keys(id) {
            known = true;
            let mut text = sections.to_vec();
            if key.open(*nonce, &aad, &mut text, *tag) {
                return Ok((Bytes::from(text), Sequence::of_nonce(*nonce)));
            }
        }
        Err(match known {
            true => DropReason::Forged,
            false => DropReason::Key,
        })
    }

    fn next_sequence(&mut self) -> Sequence {
        let number = self.next;
        self.next = Sequence(number.0 + 1);
        number
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Section {
    pub kind: u8,
    pub body: Bytes,
}

fn split(mut rest: Bytes) -> Option<Vec<Section>> {
    let mut sections = Vec::new();
    while rest.has_remaining() {
        if sections.len() == limits::SECTIONS {
            return None;
        }
        let kind = rest.try_get_u8().ok()?;
        let length = get_length(&mut rest)?;
        if length > rest.remaining() {
            return None;
        }
        let body = rest.split_to(length);
        sections.push(Section { kind, body });
    }
    (!sections.is_empty()).then_some(sections)
}

fn get_length(buffer: &mut Bytes) -> Option<usize> {
    let mut length = 0;
    for shift in [0, 7, 14] {
        let byte = buffer.try_get_u8().ok()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            let minimal = shift == 0 || byte != 0;
            return minimal.then_some(length);
        }
    }
    None
}

/// Builds a packet. Callers check [`Writer::room`] to stay within the size limit.
#[derive(Debug)]
pub(crate) struct Writer {
    carrier: Carrier,
    buffer: Vec<u8>,
    sections: usize,
    encrypted: bool,
}

impl Writer {
    pub fn new(cipher: &Cipher, carrier: Carrier) -> Writer {
        let mut buffer = Vec::with_capacity(limits::DATAGRAM_BYTES);
        buffer.put_u8(VERSION);
        buffer.put_u8(NO_FLAGS);
        let key = cipher.encryption_key();
        buffer.put_u32(key.map_or(NO_KEY, |key| key.id().0));
        let head = match key {
            Some(_) => ENCRYPTED_HEAD_BYTES,
            None => PLAIN_HEAD_BYTES,
        };
        buffer.resize(head, 0);
        Writer {
            carrier,
            buffer,
            sections: 0,
            encrypted: key.is_some(),
        }
    }

    /// The maximum body size of the next section.
    pub fn room(&self) -> usize {
        if self.sections == limits::SECTIONS {
            return 0;
        }
        let tail = if self.encrypted { TAG_BYTES } else { 0 };
        (self.carrier.bytes() - tail - self.buffer.len())
            .saturating_sub(self.carrier.section_head())
    }

    /// Adds a section; its body must fit [`Writer::room`].
    pub fn section(&mut self, kind: u8, body: &[u8]) {
        assert!(
            body.len() <= self.room(),
            "a section of {} bytes does not fit {}",
            body.len(),
            self.room()
        );
        self.buffer.put_u8(kind);
        prost::encoding::encode_varint(body.len() as u64, &mut self.buffer);
        self.buffer.put_slice(body);
        self.sections += 1;
    }

    /// Adds a section whose body is a message.
    pub fn message(&mut self, kind: u8, message: &impl Message) {
        self.section(kind, &message.encode_to_vec());
    }

    /// Appends unchecked bytes.
    #[cfg(feature = "fuzzing")]
    pub fn raw(&mut self, sections: &[u8]) {
        let room = self.room() + self.carrier.section_head();
        self.buffer.put_slice(&sections[..sections.len().min(room)]);
    }

    /// Encrypts or checksums the packet.
    pub fn finish(mut self, cipher: &mut Cipher) -> Bytes {
        match self.encrypted {
            true => self.encrypt(cipher),
            false => self.check(cipher),
        }
        assert!(self.buffer.len() <= self.carrier.bytes());
        Bytes::from(self.buffer)
    }

    fn encrypt(&mut self, cipher: &mut Cipher) {
        let nonce = cipher.next_sequence().nonce();
        let (head, sections) = self.buffer.split_at_mut(ENCRYPTED_HEAD_BYTES);
        head[KEY_HEAD_BYTES..].copy_from_slice(&nonce);
        let key = cipher.encryption_key().expect("keys change between steps");
        let tag = key.encrypt(nonce, &cipher.aad(&head[..KEY_HEAD_BYTES]), sections);
        self.buffer.put_slice(&tag);
    }

    fn check(&mut self, cipher: &Cipher) {
        self.buffer[KEY_HEAD_BYTES..CHECKED_HEAD_BYTES].copy_from_slice(&cipher.hash.to_be_bytes());
        let (head, rest) = self.buffer.split_at(CHECKED_HEAD_BYTES);
        let checksum = cipher.checksum(head, &rest[4..]);
        self.buffer[CHECKED_HEAD_BYTES..PLAIN_HEAD_BYTES].copy_from_slice(&checksum.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Keyring, Policy};

    fn plain(label: &str) -> Cipher {
        let label = Label::new(label).expect("a short label");
        Cipher::new(label, EncryptionConfig::default(), 0)
    }

    fn encrypted(label: &str, key: u8) -> Cipher {
        let ring = Keyring::new(Key::new([key; 32]));
        let mut cipher = plain(label);
        cipher.set_secrecy(EncryptionConfig::required(ring));
        cipher.next = Sequence::first(u64::from(key) << 40);
        cipher
    }

    fn sample(cipher: &mut Cipher) -> Bytes {
        let mut writer = Writer::new(cipher, Carrier::Datagram);
        writer.section(1, &[7; 200]);
        writer.section(200, b"");
        writer.section(2, b"abc");
        writer.finish(cipher)
    }

    #[test]
    fn round_trip() {
        for mut cipher in [plain("a"), encrypted("a", 1)] {
            let good = sample(&mut cipher);
            let sections = cipher
                .open(Carrier::Datagram, &good)
                .expect("valid")
                .sections;
            let kinds: Vec<_> = sections.iter().map(|s| (s.kind, s.body.len())).collect();
            assert_eq!(kinds, [(1, 200), (200, 0), (2, 3)]);
        }
    }

    #[test]
    fn every_truncation_and_every_flipped_bit_is_dropped() {
        for mut cipher in [plain("a"), encrypted("a", 1)] {
            let good = sample(&mut cipher);
            for cut in 0..good.len() {
                assert!(
                    cipher.open(Carrier::Datagram, &good.slice(..cut)).is_err(),
                    "cut at {cut}"
                );
            }
            for bit in 0..good.len() * 8 {
                let mut bad = good.to_vec();
                bad[bit / 8] ^= 1 << (bit % 8);
                assert!(
                    cipher.open(Carrier::Datagram, &bad.into()).is_err(),
                    "bit {bit}"
                );
            }
        }
    }

    #[test]
    fn each_defect_has_its_own_drop_reason() {
        let mut ours = plain("a");
        let good = sample(&mut ours).to_vec();
        let with = |at: usize, byte: u8| {
            let mut bad = good.clone();
            bad[at] = byte;
            ours.open(Carrier::Datagram, &bad.into())
                .expect_err("damaged")
        };
        assert_eq!(with(0, 9), DropReason::Version);
        assert_eq!(with(1, 1), DropReason::Flags);
        assert_eq!(with(5, 1), DropReason::Key);
        assert_eq!(with(20, 1), DropReason::Checksum);
        let foreign = plain("b").open(Carrier::Datagram, &good.clone().into());
        assert_eq!(foreign, Err(DropReason::Label));
        assert_eq!(
            ours.open(Carrier::Datagram, &Bytes::new()),
            Err(DropReason::Short)
        );
        let long = Bytes::from(vec![VERSION; limits::DATAGRAM_BYTES + 1]);
        assert_eq!(ours.open(Carrier::Datagram, &long), Err(DropReason::Long));
        let empty = Writer::new(&ours, Carrier::Datagram).finish(&mut ours);
        assert_eq!(
            ours.open(Carrier::Datagram, &empty),
            Err(DropReason::Sections)
        );
    }

    #[test]
    fn packets_cannot_be_read_or_forged_without_the_key() {
        let mut ours = encrypted("a", 1);
        let good = sample(&mut ours);
        assert!(!good.windows(7).any(|window| window == [7; 7]), "encrypted");
        assert_eq!(
            encrypted("a", 2).open(Carrier::Datagram, &good),
            Err(DropReason::Key)
        );
        assert_eq!(
            plain("a").open(Carrier::Datagram, &good),
            Err(DropReason::Key)
        );
        assert_eq!(
            encrypted("b", 1).open(Carrier::Datagram, &good),
            Err(DropReason::Forged)
        );
        let refused = ours.open(Carrier::Datagram, &sample(&mut plain("a")));
        assert_eq!(refused, Err(DropReason::Plain));
        let mut renamed = sample(&mut encrypted("a", 2)).to_vec();
        renamed[2..6].copy_from_slice(&good[2..6]);
        assert_eq!(
            ours.open(Carrier::Datagram, &renamed.into()),
            Err(DropReason::Forged)
        );
    }

    #[test]
    fn nonces_count_up_whatever_the_key() {
        let mut ours = encrypted("a", 1);
        let mut numbers = Vec::new();
        for key in [1, 1, 2, 2, 1] {
            let ring = Keyring::new(Key::new([key; 32]));
            ours.set_secrecy(EncryptionConfig::required(ring));
            let datagram = sample(&mut ours);
            numbers.push(
                ours.open(Carrier::Datagram, &datagram)
                    .expect("valid")
                    .encrypted
                    .expect("encrypted")
                    .0,
            );
        }
        let steps: Vec<_> = numbers
            .iter()
            .map(|number| number.0 - numbers[0].0)
            .collect();
        assert_eq!(steps, [0, 1, 2, 3, 4]);
        assert!(numbers[0].0 >> 95 == 0 && Sequence::first(u64::MAX).0 >> 95 == 0);
        assert!(numbers[0].shares_counter_with(numbers[4]));
        assert!(!numbers[0].shares_counter_with(Sequence::first(u64::MAX)));
    }

    #[test]
    fn keys_are_tried_in_turn_and_one_can_become_primary() {
        let ring = Keyring::of([1, 2].map(|byte| Key::new([byte; 32]))).expect("two keys");
        let [one, two] = [1, 2].map(|byte| Key::new([byte; 32]).id());
        let mut ours = encrypted("a", 1);
        ours.set_secrecy(EncryptionConfig::required(ring));
        let mut keys = Vec::new();
        for key_index in 0..3 {
            ours.select_key(key_index);
            keys.push(Cipher::named_key(&sample(&mut ours)));
        }
        assert_eq!(keys, [one, two, one].map(Some));
        assert!(ours.prefer(two) && !ours.prefer(two));
        assert!(!ours.prefer(KeyId(7)), "the key is not installed");
        ours.select_key(0);
        assert_eq!(Cipher::named_key(&sample(&mut ours)), Some(two));
        assert_eq!(Cipher::named_key(&sample(&mut plain("a"))), None);
        assert_eq!(Cipher::named_key(&[1, 0, 7]), None);
    }

    #[test]
    fn adjacent_migration_steps_interoperate() {
        let ring = Keyring::new(Key::new([1; 32]));
        let steps = [
            Policy::Off,
            Policy::Incoming,
            Policy::Outgoing,
            Policy::Required,
        ];
        let mut ciphers = steps.map(|policy| {
            let keyring = (policy != Policy::Off).then(|| ring.clone());
            let mut cipher = plain("a");
            cipher.set_secrecy(EncryptionConfig::new(policy, keyring).expect("it has a key"));
            cipher
        });
        for (from, to, accepts) in [(0, 1, true), (1, 0, true), (1, 2, true), (2, 1, true)]
            .into_iter()
            .chain([
                (2, 3, true),
                (3, 2, true),
                (0, 3, false),
                (3, 0, false),
                (2, 0, false),
            ])
        {
            let datagram = sample(&mut ciphers[from]);
            assert_eq!(
                ciphers[to].open(Carrier::Datagram, &datagram).is_ok(),
                accepts,
                "{from} to {to}"
            );
        }
    }

    #[test]
    fn room_is_exact() {
        for mut cipher in [plain(""), encrypted("", 1)] {
            for carrier in [Carrier::Datagram, Carrier::Frame] {
                let mut writer = Writer::new(&cipher, carrier);
                writer.section(1, &vec![0; writer.room()]);
                assert_eq!(writer.room(), 0);
                let whole = writer.finish(&mut cipher);
                assert_eq!(whole.len(), carrier.bytes());
                assert!(cipher.open(carrier, &whole).is_ok());
            }
        }
    }

    #[test]
    fn a_frame_is_too_long_for_a_datagram() {
        let mut cipher = encrypted("", 1);
        let mut writer = Writer::new(&cipher, Carrier::Frame);
        writer.section(1, &vec![0; limits::DATAGRAM_BYTES]);
        let frame = writer.finish(&mut cipher);
        let refused = cipher.open(Carrier::Datagram, &frame);
        assert_eq!(refused, Err(DropReason::Long));
    }
}
