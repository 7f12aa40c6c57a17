//! The links between the guests: a network for all of them, and a null-modem line between the first two. All traffic
//! passes through the harness, which can cut the network.

use super::event::{GUEST_NAMES, GuestIndex};
use nix::sys::socket::{MsgFlags, send};
use std::io::Read;
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The maximum size of a frame in bytes.
const MAX_FRAME_BYTES: usize = 2048;
/// The maximum time until a forwarding thread notices that its guest has been powered off.
const POWER_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A function that is called with the sender and the content of each frame.
pub type FrameObserver = Box<dyn Fn(GuestIndex, &[u8]) + Send>;

/// The network and the serial line, with the sockets of the guests that are connected to them.
#[derive(Default)]
pub struct VirtualNetwork {
    network_cut: AtomicBool,
    muted: [AtomicBool; GUEST_NAMES.len()],
    /// True if the first and the second cards are on separate networks.
    two_networks: bool,
    cut_cards: [[AtomicBool; 2]; GUEST_NAMES.len()],
    /// The sockets of each guest's two network cards.
    card_sockets: [[Mutex<Option<Arc<UnixDatagram>>>; 2]; GUEST_NAMES.len()],
    serial_sockets: [Mutex<Option<Arc<UnixStream>>>; 2],
    tap: Mutex<Option<FrameObserver>>,
}

impl VirtualNetwork {
    /// Creates one network for the first cards and another for the second. By default, all cards share one network.
    pub fn with_two_networks() -> Self {
        Self { two_networks: true, ..Self::default() }
    }

    /// Passes every frame on the network to `tap` before it is delivered.
    pub fn set_tap(&self, tap: FrameObserver) {
        *self.tap.lock().unwrap_or_else(PoisonError::into_inner) = Some(tap);
    }

    /// Sends a frame to a guest's first card. The frame is lost if the guest is off or is not reading.
    pub fn inject_frame(&self, guest: GuestIndex, frame: &[u8]) {
        if let Some(card) = load_socket(&self.card_sockets[guest][0]) {
            let _ = send(card.as_raw_fd(), frame, MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL);
        }
    }

    /// Drops all frames from and to one card while its carrier stays up, or stops doing so.
    pub fn cut_card(&self, guest: GuestIndex, card: usize, cut: bool) {
        self.cut_cards[guest][card].store(cut, Ordering::SeqCst);
    }

    /// Returns true if a frame from one card reaches another. Each is given as guest and card index.
    fn can_deliver(&self, from: (GuestIndex, usize), to: (GuestIndex, usize)) -> bool {
        let is_cut = |(guest, card): (GuestIndex, usize)| self.cut_cards[guest][card].load(Ordering::SeqCst);
        from.0 != to.0 && (!self.two_networks || from.1 == to.1) && !is_cut(from) && !is_cut(to)
    }

    /// Cuts or restores the network in both directions. The carriers stay up.
    pub fn cut_network(&self, cut: bool) {
        self.network_cut.store(cut, Ordering::SeqCst);
    }

    /// Drops all frames that a guest sends, or stops doing so. Its carrier stays up, and it still receives frames.
    pub fn set_muted(&self, guest: GuestIndex, muted: bool) {
        self.muted[guest].store(muted, Ordering::SeqCst);
    }

    /// Connects a guest that has been powered on, and forwards its traffic until `powered_off` is set.
    ///
    /// # Errors
    /// When a socket cannot be set up.
    pub fn connect_guest(
        self: &Arc<Self>,
        guest: GuestIndex,
        cards: [UnixDatagram; 2],
        serial: UnixStream,
        powered_off: Arc<AtomicBool>,
    ) -> std::io::Result<()> {
        for (index, (card, slot)) in cards.into_iter().zip(&self.card_sockets[guest]).enumerate() {
            card.set_read_timeout(Some(POWER_CHECK_INTERVAL))?;
            let card = Arc::new(card);
            store_socket(slot, &card);
            self.forward_frames(guest, index, card, powered_off.clone());
        }

        let serial = Arc::new(serial);
        if let Some(slot) = self.serial_sockets.get(guest) {
            store_socket(slot, &serial);
        }

        let network = self.clone();
        std::thread::spawn(move || {
            let mut bytes = [0; 256];
            while let Ok(length @ 1..) = (&*serial).read(&mut bytes) {
                // Only the first two guests are connected to the serial line.
                let is_connected = guest < network.serial_sockets.len();
                let others =
                    network.serial_sockets.iter().enumerate().filter(|(other, _)| *other != guest && is_connected);
                for other in others.filter_map(|(_, slot)| load_socket(slot)) {
                    let _ = send(other.as_raw_fd(), &bytes[..length], MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL);
                }
            }
        });
        Ok(())
    }

    /// Starts a thread that forwards the frames from one card to the cards of the other guests.
    fn forward_frames(
        self: &Arc<Self>,
        sender: GuestIndex,
        index: usize,
        card: Arc<UnixDatagram>,
        powered_off: Arc<AtomicBool>,
    ) {
        let network = self.clone();
        std::thread::spawn(move || {
            let mut frame = [0; MAX_FRAME_BYTES];
            while !powered_off.load(Ordering::SeqCst) {
                let Ok(length) = card.recv(&mut frame) else { continue };
                if network.network_cut.load(Ordering::SeqCst) || network.muted[sender].load(Ordering::SeqCst) {
                    continue;
                }

                if let Some(tap) = &*network.tap.lock().unwrap_or_else(PoisonError::into_inner) {
                    tap(sender, &frame[..length]);
                }

                let cards = (0..GUEST_NAMES.len()).flat_map(|receiver| [(receiver, 0), (receiver, 1)]);
                let reached = cards.filter(|to| network.can_deliver((sender, index), *to));
                for other in reached.filter_map(|(receiver, card)| load_socket(&network.card_sockets[receiver][card])) {
                    // If the guest is not reading, the frame is lost, as on a real network.
                    let _ = send(other.as_raw_fd(), &frame[..length], MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL);
                }
            }
        });
    }
}

fn store_socket<T>(slot: &Mutex<Option<Arc<T>>>, socket: &Arc<T>) {
    *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(socket.clone());
}

fn load_socket<T>(slot: &Mutex<Option<Arc<T>>>) -> Option<Arc<T>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).clone()
}
