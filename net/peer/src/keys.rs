//! Keys derived from a cluster's secret: for proofs that a node knows the secret, and for seals
//! (MACs) on the frames of an authenticated node. They are keyed BLAKE3. Each input begins with a
//! word for its purpose, so that no value can be used for another purpose.
//!
//! BLAKE3 takes eight instructions for each byte of a short frame. So the seal of a [`Kind::Turn`]
//! is the tag that AES-256-GCM gives its content. That key serves one direction of one connection,
//! and the nonce has the frame's number, so no nonce is used twice. The protocol defines the tag
//! over the ciphertext, so the content is encrypted in a copy.
//!
//! Nothing is encrypted here: an attacker who can read the network between nodes can read events,
//! unless TLS is configured. An attacker who can write to it can break connections, and nothing
//! else.

use std::fmt;

use aws_lc_rs::aead::{self, AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, UnboundKey};
use blake3::{Hash, Hasher};
use model::config::Secret;

use super::frame::{Kind, Label};

pub(crate) const SEAL_BYTES: usize = 16;
pub(crate) const PROOF_BYTES: usize = 32;
const COPY_BYTES_KEPT: usize = 64 * 1024;
/// Separates the key from others that are derived from the same secret elsewhere.
const PURPOSE: &str = "starcite 2026-11 peer protocol, proof of the cluster's secret";
const GCM_PURPOSE: &str = "starcite 2026-12 peer protocol, GCM key of a seal";

/// A number that is used once.
pub(crate) type Nonce = [u8; 32];

/// The side of a connection that sent something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    /// The node that connected.
    Dialing,
    /// The node that accepted the connection.
    Accepting,
}

/// The key derived from the cluster's secret.
#[derive(Clone)]
pub(crate) struct Key([u8; 32]);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

impl Key {
    pub(crate) fn new(secret: &Secret) -> Key {
        Key(blake3::derive_key(PURPOSE, secret.expose()))
    }

    /// Proves knowledge of the key for this conversation.
    pub(crate) fn proof(&self, side: Side, conversation: &[&[u8]]) -> [u8; PROOF_BYTES] {
        let word: &[u8] = match side {
            Side::Dialing => b"proof of the dialing side",
            Side::Accepting => b"proof of the accepting side",
        };
        *self.digest(word, conversation).as_bytes()
    }

    /// Verifies a proof in constant time.
    pub(crate) fn proves(&self, side: Side, conversation: &[&[u8]], proof: &[u8]) -> bool {
        let proof = <[u8; PROOF_BYTES]>::try_from(proof);
        proof.is_ok_and(|proof| {
            Hash::from_bytes(self.proof(side, conversation)) == Hash::from_bytes(proof)
        })
    }

    /// The seal for the frames that one side sends, on the connection that this conversation began.
    pub(crate) fn seal(&self, side: Side, conversation: &[&[u8]]) -> Seal {
        let word: &[u8] = match side {
            Side::Dialing => b"seal of the dialing side",
            Side::Accepting => b"seal of the accepting side",
        };
        let key = *self.digest(word, conversation).as_bytes();
        let gcm = UnboundKey::new(&AES_256_GCM, &blake3::derive_key(GCM_PURPOSE, &key));
        let gcm = Box::new(LessSafeKey::new(gcm.expect("the key has 256 bits")));
        Seal { key, gcm, copy: Vec::new(), frames: 0 }
    }

    /// Hashes each part after its length, so that different conversations never give the same
    /// bytes.
    fn digest(&self, word: &[u8], parts: &[&[u8]]) -> Hash {
        let mut hasher = Hasher::new_keyed(&self.0);
        for part in [word].iter().chain(parts) {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
        hasher.finalize()
    }
}

/// Authenticates the frames that one side of a connection sends, and their order.
pub(crate) struct Seal {
    key: [u8; 32],
    gcm: Box<LessSafeKey>,
    /// Kept for its memory.
    copy: Vec<u8>,
    /// The number of frames so far. With it, a frame that is missing, repeated or moved does not
    /// verify.
    frames: u64,
}

impl fmt::Debug for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seal(.., {})", self.frames)
    }
}

impl Seal {
    /// Computes the MAC of the next frame.
    pub(crate) fn mark(&mut self, label: Label, content: &[u8]) -> [u8; SEAL_BYTES] {
        let mut head = [0; NONCE_LEN];
        head[..8].copy_from_slice(&self.frames.to_le_bytes());
        head[8..10].copy_from_slice(&[label.lane.number(), label.kind as u8]);
        self.frames += 1;
        let mut mark = [0; SEAL_BYTES];
        if label.kind == Kind::Turn {
            let nonce = aead::Nonce::assume_unique_for_key(head);
            self.copy.extend_from_slice(content);
            let tag = self.gcm.seal_in_place_separate_tag(nonce, Aad::empty(), &mut self.copy);
            self.copy.clear();
            self.copy.shrink_to(COPY_BYTES_KEPT);
            mark.copy_from_slice(tag.expect("a frame is far below GCM's limit").as_ref());
        } else {
            let hash = Hasher::new_keyed(&self.key).update(&head[..10]).update(content).finalize();
            mark.copy_from_slice(&hash.as_bytes()[..SEAL_BYTES]);
        }
        mark
    }

    /// Verifies the next frame's MAC and removes it from the body; `None` if it is wrong.
    pub(crate) fn open<'a>(&mut self, label: Label, body: &'a [u8]) -> Option<&'a [u8]> {
        let (content, mark) = body.split_last_chunk::<SEAL_BYTES>()?;
        let expected = self.mark(label, content);
        // In constant time.
        let differing = expected.iter().zip(mark).fold(0, |sum, (a, b)| sum | (a ^ b));
        (differing == 0).then_some(content)
    }
}
