//! Heartbeats over one serial line, with writes paced to its baud rate (R-WIRE-8).

use super::{LinkSet, PacketSource, PortFailure, ReceivedPacket};
use crate::os::sys;
use anyhow::{Context, anyhow};
use hearth_types::Timestamp;
use hearth_wire::{SerialReceiver, SerialSender, serial_transmission_time};
use nix::sys::termios::{self, BaudRate, ControlFlags, InputFlags, SetArg};
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;

pub(super) struct SerialLine {
    file: File,
    device: Arc<str>,
    baud: u32,
    sender: SerialSender,
    receiver: SerialReceiver,
    /// The frame that is being written. It is written completely before the next one is taken.
    frame: Vec<u8>,
    bytes_written: usize,
    /// The time at which the line will have transmitted everything written so far. A pseudo terminal does not limit the
    /// rate by itself.
    free_at: Timestamp,
}

impl SerialLine {
    pub(super) fn open(device: &str, baud: u32) -> anyhow::Result<SerialLine> {
        let describe = |error: io::Error| anyhow!(error).context(format!("{device} cannot be used"));
        let rate = baud_rate(baud).with_context(|| format!("{device}: {baud} is not a supported baud rate"))?;
        let flags = libc::O_NOCTTY | libc::O_NONBLOCK;
        let file = OpenOptions::new().read(true).write(true).custom_flags(flags).open(device).map_err(describe)?;

        let set_raw_mode = || -> nix::Result<()> {
            let mut settings = termios::tcgetattr(&file)?;
            termios::cfmakeraw(&mut settings);
            termios::cfsetspeed(&mut settings, rate)?;
            settings.control_flags |= ControlFlags::CLOCAL | ControlFlags::CREAD;
            // A port keeps the settings of its last user. Flow control would block a cable with three wires, or insert bytes.
            settings.control_flags -= ControlFlags::CRTSCTS | ControlFlags::CSTOPB;
            settings.input_flags -= InputFlags::IXOFF | InputFlags::IXANY | InputFlags::INPCK;
            termios::tcsetattr(&file, SetArg::TCSANOW, &settings)
        };
        set_raw_mode().map_err(|error| describe(error.into()))?;
        sys::set_exclusive(&file).map_err(describe)?;

        Ok(SerialLine {
            file,
            device: device.into(),
            baud,
            sender: SerialSender::new(),
            receiver: SerialReceiver::new(),
            frame: Vec::new(),
            bytes_written: 0,
            free_at: Timestamp::ZERO,
        })
    }

    /// Changes the baud rate of the open line.
    pub(super) fn set_baud(&mut self, baud: u32) -> io::Result<()> {
        if baud != self.baud {
            let mut settings = termios::tcgetattr(&self.file)?;
            termios::cfsetspeed(&mut settings, baud_rate(baud).ok_or(ErrorKind::InvalidInput)?)?;
            termios::tcsetattr(&self.file, SetArg::TCSANOW, &settings)?;
            self.baud = baud;
        }
        Ok(())
    }

    pub(super) fn device(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        (!self.frame.is_empty() || !self.sender.is_empty()).then_some(self.free_at)
    }

    pub(super) fn send(&mut self, now: Timestamp, packet: &[u8], topic: Option<u64>) -> Result<(), PortFailure> {
        // A packet is dropped if the queue is full. A newer heartbeat supersedes a lost one, and the channel
        // retransmits other packets.
        let _ = match topic {
            None => self.sender.push_heartbeat(packet.to_vec()),
            Some(topic) => self.sender.push_bulk(topic, packet.to_vec()),
        };
        self.flush(now)
    }

    pub(super) fn flush(&mut self, now: Timestamp) -> Result<(), PortFailure> {
        while now >= self.free_at {
            if self.frame.is_empty() {
                let Some(frame) = self.sender.next_frame() else { break };
                (self.frame, self.bytes_written) = (frame, 0);
            }

            match self.file.write(&self.frame[self.bytes_written..]) {
                Ok(count) => {
                    self.bytes_written += count;
                    self.free_at = now + serial_transmission_time(count, self.baud);
                    if self.bytes_written == self.frame.len() {
                        self.frame.clear();
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.free_at = now + serial_transmission_time(self.frame.len(), self.baud);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(self.closed_error(&error.to_string())),
            }
        }
        Ok(())
    }

    pub(super) fn receive(
        &mut self,
        now: Timestamp,
        links: LinkSet,
        on_packet: &mut dyn FnMut(ReceivedPacket<'_>),
    ) -> Result<bool, PortFailure> {
        let mut buffer = [0; 4096];
        match self.file.read(&mut buffer) {
            Ok(0) => Err(self.closed_error("the other end hung up")),
            Ok(count) => {
                for bytes in self.receiver.push(&buffer[..count]) {
                    on_packet(ReceivedPacket {
                        bytes: &bytes,
                        links,
                        source: PacketSource::Device(self.device.clone()),
                        received_at: now,
                    });
                }
                Ok(count == buffer.len())
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(false),
            Err(error) => Err(self.closed_error(&error.to_string())),
        }
    }

    fn closed_error(&self, reason: &str) -> PortFailure {
        PortFailure::Closed(format!("{}: {reason}", self.device))
    }
}

fn baud_rate(baud: u32) -> Option<BaudRate> {
    Some(match baud {
        1200 => BaudRate::B1200,
        2400 => BaudRate::B2400,
        4800 => BaudRate::B4800,
        9600 => BaudRate::B9600,
        19200 => BaudRate::B19200,
        38400 => BaudRate::B38400,
        57600 => BaudRate::B57600,
        115_200 => BaudRate::B115200,
        230_400 => BaudRate::B230400,
        460_800 => BaudRate::B460800,
        921_600 => BaudRate::B921600,
        _ => return None,
    })
}
