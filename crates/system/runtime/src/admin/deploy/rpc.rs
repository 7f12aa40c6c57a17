//! Encrypted remote procedure calls between the runtimes of two nodes.
//!
//! The frames travel over the controller's channels, which authenticate them, so they are part of recordings. Each call
//! has its own key from an ephemeral X25519 exchange, which is never stored. Neither a recording nor the cluster's key
//! can decrypt the call later.

use crate::messages::LoopSender;
use crate::os::random::random_bytes;
use anyhow::{anyhow, bail};
use hearth_controller::Input;
use hearth_types::NodeName;
use ring::rand::SystemRandom;
use ring::{aead, agreement, hkdf};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// The error of a request to which a peer has not responded.
pub(crate) const NOT_RESPONDING: &str = "hearthd is not responding there";
/// How long a peer may take to accept a call. The caller then tries again with a new key.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_ATTEMPTS: usize = 5;
/// How long a peer may take to respond. Reading files may wait for a name server, and a serial line is slow.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);
/// The maximum number of accepted calls whose request has not arrived yet.
const MAX_ACCEPTED_CALLS: usize = 128;

/// The first byte of a frame. Eight bytes that identify the call follow, and then the body.
const FRAME_OFFER: u8 = 1;
const FRAME_ACCEPT: u8 = 2;
const FRAME_REQUEST: u8 = 3;
const FRAME_RESPONSE: u8 = 4;

type CallId = [u8; 8];
/// The peer, the call, and the kind of frame.
type ExpectedFrame = (NodeName, CallId, u8);

/// This node's endpoint for all calls, both outgoing and incoming.
pub(super) struct Rpc {
    to_loop: LoopSender,
    /// The frames that local callers are waiting for.
    awaited_frames: Mutex<BTreeMap<ExpectedFrame, oneshot::Sender<Vec<u8>>>>,
    accepted_calls: Mutex<VecDeque<Responder>>,
}

/// The state that is needed to respond to one call.
pub(super) struct Responder {
    peer: NodeName,
    id: CallId,
    key: aead::LessSafeKey,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn key_pair() -> Option<(agreement::EphemeralPrivateKey, agreement::PublicKey)> {
    let private = agreement::EphemeralPrivateKey::generate(&agreement::X25519, &SystemRandom::new()).ok()?;
    let public = private.compute_public_key().ok()?;
    Some((private, public))
}

fn shared_key(private: agreement::EphemeralPrivateKey, peer_public: &[u8], id: CallId) -> Option<aead::LessSafeKey> {
    let derive = |secret: &[u8]| {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, &id).extract(secret);
        let key = extracted.expand(&[b"hearth files 1"], &aead::CHACHA20_POLY1305).ok()?;
        Some(aead::LessSafeKey::new(key.into()))
    };
    agreement::agree_ephemeral(private, &agreement::UnparsedPublicKey::new(&agreement::X25519, peer_public), derive)
        .ok()?
}

/// Returns the nonce for a frame. Each key encrypts only one frame of each kind, so the frame kind is a unique nonce.
fn nonce(kind: u8) -> aead::Nonce {
    aead::Nonce::assume_unique_for_key([kind; aead::NONCE_LEN])
}

fn encrypt(key: &aead::LessSafeKey, kind: u8, mut body: Vec<u8>) -> Option<Vec<u8>> {
    key.seal_in_place_append_tag(nonce(kind), aead::Aad::empty(), &mut body).ok()?;
    Some(body)
}

fn decrypt(key: &aead::LessSafeKey, kind: u8, mut body: Vec<u8>) -> Option<Vec<u8>> {
    Some(key.open_in_place(nonce(kind), aead::Aad::empty(), &mut body).ok()?.to_vec())
}

impl Rpc {
    pub(super) fn new(to_loop: LoopSender) -> Rpc {
        Rpc { to_loop, awaited_frames: Mutex::default(), accepted_calls: Mutex::default() }
    }

    /// Sends `request` to `peer` and returns its response. The peer handles the request at most once.
    ///
    /// # Errors
    /// Fails if no response arrives. The peer may still have handled the request.
    pub(super) async fn call(&self, peer: &NodeName, request: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        let failed = || anyhow!("the encrypted connection failed");
        for _ in 0..MAX_ATTEMPTS {
            let (id, (private, public)) = (random_bytes()?, key_pair().ok_or_else(failed)?);
            let Some(accept) = self.exchange_frames(peer, id, FRAME_OFFER, public.as_ref(), ACCEPT_TIMEOUT).await
            else {
                continue;
            };
            let key = shared_key(private, &accept, id).ok_or_else(failed)?;

            let request = encrypt(&key, FRAME_REQUEST, request).ok_or_else(failed)?;
            let Some(response) = self.exchange_frames(peer, id, FRAME_REQUEST, &request, RESPONSE_TIMEOUT).await else {
                break;
            };
            return decrypt(&key, FRAME_RESPONSE, response).ok_or_else(failed);
        }
        bail!(NOT_RESPONDING)
    }

    /// Sends a frame, and returns the body of the response frame, or `None` after `timeout`.
    async fn exchange_frames(
        &self,
        peer: &NodeName,
        id: CallId,
        kind: u8,
        body: &[u8],
        timeout: Duration,
    ) -> Option<Vec<u8>> {
        let expected = (peer.clone(), id, kind + 1);
        let (sender, receiver) = oneshot::channel();
        lock(&self.awaited_frames).insert(expected.clone(), sender);
        self.send_frame(peer, id, kind, body);

        let response = tokio::time::timeout(timeout, receiver).await;
        lock(&self.awaited_frames).remove(&expected);
        response.ok()?.ok()
    }

    fn send_frame(&self, peer: &NodeName, id: CallId, kind: u8, body: &[u8]) {
        self.to_loop.send_input(Input::ToPeer { node: peer.clone(), payload: [&[kind][..], &id, body].concat() });
    }

    /// Handles a frame from `peer`. Returns the request if the frame carries one; malformed frames are dropped.
    pub(super) fn receive_frame(&self, peer: NodeName, frame: &[u8]) -> Option<(Vec<u8>, Responder)> {
        let (&kind, remaining) = frame.split_first()?;
        let (&id, body) = remaining.split_first_chunk()?;
        match kind {
            FRAME_OFFER => {
                let (private, public) = key_pair()?;
                let key = shared_key(private, body, id)?;
                self.send_frame(&peer, id, FRAME_ACCEPT, public.as_ref());
                let mut accepted = lock(&self.accepted_calls);
                accepted.truncate(MAX_ACCEPTED_CALLS - 1);
                accepted.push_front(Responder { peer, id, key });
                None
            }
            FRAME_REQUEST => {
                let mut accepted = lock(&self.accepted_calls);
                let index = accepted.iter().position(|call| call.peer == peer && call.id == id)?;
                let responder = accepted.remove(index)?;
                Some((decrypt(&responder.key, FRAME_REQUEST, body.to_vec())?, responder))
            }
            _ => {
                // The caller may have given up.
                let _ = lock(&self.awaited_frames).remove(&(peer, id, kind))?.send(body.to_vec());
                None
            }
        }
    }

    pub(super) fn respond(&self, responder: Responder, response: Vec<u8>) {
        if let Some(response) = encrypt(&responder.key, FRAME_RESPONSE, response) {
            self.send_frame(&responder.peer, responder.id, FRAME_RESPONSE, &response);
        }
    }
}

/// Passes the frames of a peer to a new endpoint, and returns how many carried a request. The entry point for fuzzing.
pub fn receive_frames<'a>(frames: impl Iterator<Item = &'a [u8]>) -> usize {
    let Ok((to_loop, _mailbox)) = crate::messages::create_mailbox() else { return 0 };
    let rpc = Rpc::new(to_loop);
    frames.filter_map(|frame| rpc.receive_frame("peer".into(), frame)).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{LoopMessage, Mailbox, create_mailbox};

    async fn next_frame(mailbox: &mut Mailbox) -> Vec<u8> {
        loop {
            match mailbox.try_recv() {
                Some(LoopMessage::Input(input)) => match *input {
                    Input::ToPeer { payload, .. } => return payload,
                    other => panic!("{other:?}"),
                },
                _ => tokio::task::yield_now().await,
            }
        }
    }

    /// Harm: a key or a fence password can be read in a recording, or a repeated frame repeats an operation.
    #[tokio::test]
    async fn a_call_is_encrypted_in_transit_and_is_handled_once() {
        let ((to_loop_a, mut from_a), (to_loop_b, mut from_b)) = (create_mailbox().unwrap(), create_mailbox().unwrap());
        let (a, b, name_b) = (Rpc::new(to_loop_a), Rpc::new(to_loop_b), NodeName::new("b"));
        let network = async {
            assert!(b.receive_frame("a".into(), &next_frame(&mut from_a).await).is_none());
            a.receive_frame("b".into(), &next_frame(&mut from_b).await);

            let request = next_frame(&mut from_a).await;
            assert!(b.receive_frame("c".into(), &request).is_none(), "another node cannot use the call");
            let (plaintext, responder) = b.receive_frame("a".into(), &request).unwrap();
            assert_eq!(plaintext, b"hunter2");
            assert!(b.receive_frame("a".into(), &request).is_none());

            b.respond(responder, b"hunter3".to_vec());
            let response = next_frame(&mut from_b).await;
            a.receive_frame("b".into(), &response);
            [request, response].concat()
        };

        let both = async { tokio::join!(a.call(&name_b, b"hunter2".to_vec()), network) };
        let (response, transmitted) = tokio::time::timeout(Duration::from_secs(30), both).await.unwrap();
        assert_eq!(response.unwrap(), b"hunter3");
        assert!(!transmitted.windows(6).any(|bytes| bytes == b"hunter"));
    }

    #[test]
    fn malformed_frames_are_dropped() {
        let (to_loop, mut sent) = create_mailbox().unwrap();
        let rpc = Rpc::new(to_loop);
        for kind in 0..6 {
            for length in [0, 1, 8, 9, 30, 100] {
                assert!(rpc.receive_frame("a".into(), &vec![kind; length]).is_none());
            }
        }
        assert!(sent.try_recv().is_none());
    }
}
