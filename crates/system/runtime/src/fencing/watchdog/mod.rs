//! The watchdog thread. It executes the core loop's commands, and never pets the watchdog by itself (R-LEASE-7).
//!
//! A driver may take seconds for one pet, for example if it talks to a management controller, and the core loop must
//! not block. Each pet command therefore carries the end of the lease, and the clock is read after any delay. If no
//! commands arrive, or only late ones, the node is reset.

mod device;
#[cfg(test)]
mod table;

use crate::messages::LoopSender;
use crate::os::clock;
use device::KernelWatchdog;
pub use device::refusal_reason;
use hearth_config::WatchdogDevice;
use hearth_controller::Input;
use hearth_types::Timestamp;
use hearth_wire::Watchdog;
use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

/// The delay before a device that could not be opened is tried again.
const REARM_INTERVAL: Duration = Duration::from_secs(5);
/// How long an orderly shutdown waits for the device to be closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

enum WatchdogCommand {
    Pet { device: WatchdogDevice, not_after: Timestamp },
    Close,
}

/// A watchdog that can reset the node. Tests replace it with a fake.
trait WatchdogHardware {
    /// Opens the device, which arms it, and sets its timeout. Never opens a device that could not be disarmed again.
    fn arm(&mut self, wanted: &WatchdogDevice) -> anyhow::Result<Watchdog>;
    fn pet(&mut self) -> io::Result<()>;
    /// Closes the device without the magic character, so it resets the node unless it is armed again.
    fn abandon(&mut self);
    /// Disarms and closes the device.
    fn close(&mut self) -> io::Result<()>;
}

/// The core loop's handle for the watchdog thread. The thread starts with the first pet.
pub(crate) struct WatchdogThread {
    to_loop: LoopSender,
    realtime: Option<u8>,
    running: Option<(Sender<WatchdogCommand>, Receiver<()>)>,
}

impl WatchdogThread {
    pub(crate) fn new(to_loop: LoopSender, realtime: Option<u8>) -> WatchdogThread {
        WatchdogThread { to_loop, realtime, running: None }
    }

    pub(crate) fn pet(&mut self, device: WatchdogDevice, not_after: Timestamp) {
        if self.running.is_none() {
            match spawn_worker(self.to_loop.clone(), self.realtime) {
                Ok(running) => self.running = Some(running),
                Err(error) => {
                    let error = format!("cannot start a thread for it ({error})");
                    return self.to_loop.send_input(Input::WatchdogStatus(Err(error)));
                }
            }
        }

        self.send(WatchdogCommand::Pet { device, not_after });
    }

    pub(crate) fn close(&mut self) {
        self.send(WatchdogCommand::Close);
    }

    /// Waits briefly until the queued commands have been executed.
    pub(crate) fn wait_for_exit(self) {
        if let Some((commands, ended)) = self.running {
            drop(commands);
            // A hung driver must not keep the daemon from exiting.
            let _ = ended.recv_timeout(CLOSE_TIMEOUT);
        }
    }

    fn send(&self, command: WatchdogCommand) {
        if let Some((commands, _)) = &self.running {
            // Fails only if the thread has panicked. Nothing pets the watchdog then, and the reset is the intended
            // result.
            let _ = commands.send(command);
        }
    }
}

fn spawn_worker(to_loop: LoopSender, realtime: Option<u8>) -> io::Result<(Sender<WatchdogCommand>, Receiver<()>)> {
    let (commands, command_rx) = mpsc::channel();
    let (done, ended) = mpsc::channel();
    std::thread::Builder::new().name("watchdog".into()).stack_size(crate::os::sys::STACK_SIZE).spawn(move || {
        if let Some(priority) = realtime {
            // The core loop has already warned if this is not permitted.
            let _ = crate::os::sys::set_realtime(crate::os::sys::CURRENT_THREAD, priority);
        }

        let mut worker =
            WatchdogWorker::new(KernelWatchdog::default(), |status| to_loop.send_input(Input::WatchdogStatus(status)));
        for command in command_rx {
            worker.handle_command(command, clock::now);
        }
        // Nothing waits for this unless the shutdown is orderly.
        let _ = done.send(());
    })?;
    Ok((commands, ended))
}

/// The state of the watchdog thread.
struct WatchdogWorker<H, T> {
    hardware: H,
    report: T,
    armed: bool,
    retry_at: Timestamp,
}

impl<H: WatchdogHardware, T: FnMut(Result<Watchdog, String>)> WatchdogWorker<H, T> {
    fn new(hardware: H, report: T) -> Self {
        WatchdogWorker { hardware, report, armed: false, retry_at: Timestamp::ZERO }
    }

    /// Executes a command. The clock is read immediately before the command takes effect.
    fn handle_command(&mut self, command: WatchdogCommand, clock: impl Fn() -> Timestamp) {
        match command {
            WatchdogCommand::Pet { device, not_after } => self.pet(&device, not_after, clock),
            WatchdogCommand::Close => {
                if std::mem::take(&mut self.armed)
                    && let Err(error) = self.hardware.close()
                {
                    tracing::error!("the watchdog cannot be closed and will reset this machine: {error}");
                }
            }
        }
    }

    fn pet(&mut self, device: &WatchdogDevice, not_after: Timestamp, clock: impl Fn() -> Timestamp) {
        let now = clock();
        if now > not_after {
            // This process was delayed, and the lease under which the pet was requested has ended (R-LEASE-6).
            return;
        }

        if self.armed {
            if let Err(error) = self.hardware.pet() {
                self.armed = false;
                self.retry_at = now + REARM_INTERVAL;
                self.hardware.abandon();
                (self.report)(Err(format!("it cannot be pinged: {error}")));
            }
        } else if now >= self.retry_at {
            self.retry_at = now + REARM_INTERVAL;
            let status = self.hardware.arm(device);
            self.armed = status.is_ok();
            (self.report)(status.map_err(|error| format!("{error:#}")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::{Cell, RefCell};
    use std::rc::Rc;

    /// A fake watchdog that records its calls and can be made to fail.
    #[derive(Clone, Default)]
    pub(super) struct FakeWatchdog {
        pub(super) calls: Rc<RefCell<Vec<&'static str>>>,
        pub(super) should_fail: Rc<Cell<bool>>,
    }

    impl FakeWatchdog {
        fn record_call(&self, call: &'static str) -> bool {
            self.calls.borrow_mut().push(call);
            !self.should_fail.get()
        }
    }

    impl WatchdogHardware for FakeWatchdog {
        fn arm(&mut self, _: &WatchdogDevice) -> anyhow::Result<Watchdog> {
            let armed = Watchdog { driver: "paper".into(), timeout_ms: 10_000, nowayout: false };
            self.record_call("arm").then_some(armed).ok_or_else(|| anyhow::anyhow!("busy"))
        }

        fn pet(&mut self) -> io::Result<()> {
            self.record_call("pet").then_some(()).ok_or_else(|| io::Error::other("gone"))
        }

        fn abandon(&mut self) {
            self.record_call("abandon");
        }

        fn close(&mut self) -> io::Result<()> {
            self.record_call("close").then_some(()).ok_or_else(|| io::Error::other("stuck"))
        }
    }

    pub(super) fn at_ms(ms: u64) -> Timestamp {
        Timestamp(ms * 1_000_000)
    }

    pub(super) fn pet_command(not_after: u64) -> WatchdogCommand {
        let device = WatchdogDevice { device: "/dev/watchdog".into(), timeout: Duration::from_secs(10) };
        WatchdogCommand::Pet { device, not_after: at_ms(not_after) }
    }

    #[test]
    fn a_pet_after_the_end_of_the_lease_is_ignored() {
        // R-LEASE-6, R-LEASE-7: the node was frozen between the decision and the pet, and another node may have taken
        // over.
        let hardware = FakeWatchdog::default();
        let mut worker = WatchdogWorker::new(hardware.clone(), |_| {});
        worker.handle_command(pet_command(1400), || at_ms(1500));
        assert!(hardware.calls.borrow().is_empty());
        worker.handle_command(pet_command(1900), || at_ms(1600));
        worker.handle_command(pet_command(1900), || at_ms(1900));
        worker.handle_command(pet_command(1900), || at_ms(1901));
        assert_eq!(*hardware.calls.borrow(), ["arm", "pet"]);
    }

    #[test]
    fn a_failed_watchdog_is_reported_and_rearmed_and_only_an_armed_one_is_closed() {
        let (hardware, reports) = (FakeWatchdog::default(), RefCell::new(Vec::new()));
        let mut worker = WatchdogWorker::new(hardware.clone(), |status| reports.borrow_mut().push(status.is_ok()));
        worker.handle_command(WatchdogCommand::Close, || at_ms(0));
        worker.handle_command(pet_command(9000), || at_ms(1000));
        hardware.should_fail.set(true);
        worker.handle_command(pet_command(9000), || at_ms(1100));
        hardware.should_fail.set(false);
        worker.handle_command(pet_command(9000), || at_ms(1200));
        worker.handle_command(pet_command(9000), || at_ms(6100));
        worker.handle_command(WatchdogCommand::Close, || at_ms(6200));
        assert_eq!(*hardware.calls.borrow(), ["arm", "pet", "abandon", "arm", "close"]);
        assert_eq!(*reports.borrow(), [true, false, true]);
    }
}
