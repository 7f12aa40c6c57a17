//! The input of a directive's parser: one line, and the settings that have been read so far.

use crate::fence_device::ParsedDevice;
use crate::haresources::ResourceDefaults;
use crate::lex::Word;
use crate::report::{Report, error};
use crate::{ClusterConfig, Environment, failure, named_scripts, tuning};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use hearth_types::{AutoFailback, NodeName, OpTimeouts};

/// The contents of ha.cf, before the checks that span several lines.
pub(crate) struct HaCf {
    pub(crate) cluster: ClusterConfig,
    pub(crate) defaults: ResourceDefaults,
    /// The actions whose timeout ha.cf sets for all resources.
    pub(crate) configured_timeouts: Vec<hearth_types::OpAction>,
    pub(crate) auto_failback: AutoFailback,
    /// The delay from `auto_failback on TIME`.
    pub(crate) failback_delay: Option<Duration>,
    /// The interval from `garp_refresh`.
    pub(crate) garp_refresh: Option<Duration>,
    pub(crate) tunings: Vec<tuning::TuningLine>,
    pub(crate) wire_checks: Vec<(String, bool, Range<usize>)>,
    pub(crate) reset_clients: Vec<crate::addressing::ResetClientsLine>,
    /// The resources that `stateless` names, each with its location.
    pub(crate) stateless: Vec<(String, Range<usize>)>,
    /// The resources that `data` names, each with its location.
    pub(crate) data: Vec<(String, Range<usize>)>,
    /// The lines that set failure options, in file order.
    pub(crate) failure_lines: Vec<failure::FailureLine>,
    pub(crate) durations: BTreeMap<&'static str, (Duration, Range<usize>)>,
    /// The span of each node name, in the order of `cluster.nodes`.
    pub(crate) node_spans: Vec<Range<usize>>,
    /// The span of each ping target, in the order of `cluster.ping_targets`.
    pub(crate) ping_spans: Vec<Range<usize>>,
    /// The witnesses, which vote but run no resources, each with its span.
    pub(crate) witnesses: Vec<(NodeName, Range<usize>)>,
    /// True if the local node's name comes from nodeinfo.
    pub(crate) from_nodeinfo: bool,
    /// True if no stranger can reach a heartbeat path (`trusted_network`).
    pub(crate) trusts_network: bool,
    /// The span of the `tiebreaker` value.
    pub(crate) tiebreaker_span: Option<Range<usize>>,
    /// The span of the `unfenced_takeover` value.
    pub(crate) unfenced_span: Option<Range<usize>>,
    /// The span of the value of `quorum no`.
    pub(crate) no_quorum_span: Option<Range<usize>>,
    /// The span of the `wait_for_all` value.
    pub(crate) wait_for_all_span: Option<Range<usize>>,
    /// The span of the `watchdog` device.
    pub(crate) watchdog_span: Option<Range<usize>>,
    /// The span of the `self_fence` value.
    pub(crate) self_fence_span: Option<Range<usize>>,
    /// The span of each serial device, in file order.
    pub(crate) serial_spans: Vec<Range<usize>>,
    /// The span of the path in `stonith disk`.
    pub(crate) disk_span: Option<Range<usize>>,
    /// True if ha.cf sets `timeout fence`.
    pub(crate) has_fence_timeout: bool,
    /// True if resources.crm sets `stonith-timeout`.
    pub(crate) has_stonith_timeout: bool,
    /// The fence devices, in file order.
    pub(crate) fence_devices: Vec<ParsedDevice>,
    /// The `script` lines, in file order.
    pub(crate) scripts: Vec<named_scripts::ScriptLine>,
    /// The port of the heartbeat paths that follow.
    pub(super) port: u16,
    /// The speed of the serial lines that follow.
    pub(super) baud: u32,
}

impl HaCf {
    /// Returns the contents of an empty file.
    pub(super) fn new(local: NodeName, from_nodeinfo: bool) -> HaCf {
        let monitor = Some(Duration::from_secs(10));
        let defaults = ResourceDefaults { timeouts: OpTimeouts::default(), monitor, wire_check: true };
        HaCf {
            cluster: ClusterConfig::new(local),
            defaults,
            configured_timeouts: Vec::new(),
            auto_failback: AutoFailback::Off,
            failback_delay: None,
            garp_refresh: None,
            tunings: Vec::new(),
            wire_checks: Vec::new(),
            reset_clients: Vec::new(),
            stateless: Vec::new(),
            data: Vec::new(),
            failure_lines: Vec::new(),
            durations: BTreeMap::new(),
            node_spans: Vec::new(),
            ping_spans: Vec::new(),
            witnesses: Vec::new(),
            from_nodeinfo,
            tiebreaker_span: None,
            unfenced_span: None,
            no_quorum_span: None,
            wait_for_all_span: None,
            trusts_network: false,
            watchdog_span: None,
            self_fence_span: None,
            serial_spans: Vec::new(),
            disk_span: None,
            has_fence_timeout: false,
            has_stonith_timeout: false,
            fence_devices: Vec::new(),
            scripts: Vec::new(),
            port: 694,
            baud: 19200,
        }
    }
}

/// A line that begins with a directive.
pub(super) struct Line<'a> {
    /// The directive in its canonical spelling.
    pub(super) name: Word<'static>,
    /// The values, separated by spaces.
    pub(super) words: &'a [Word<'a>],
    /// The values, separated by spaces or commas.
    pub(super) list: &'a [Word<'a>],
    /// The whole line.
    pub(super) text: &'a str,
    /// The offset of `text` in the file.
    pub(super) start: usize,
}

impl Line<'_> {
    /// Returns the first value. Only a directive with quoted values is parsed without one.
    pub(super) fn value(&self) -> &Word<'_> {
        &self.list[0]
    }

    /// Returns the words after the first value.
    pub(super) fn options(&self) -> &[Word<'_>] {
        &self.words[1..]
    }
}

pub(super) struct HaCfReader<'a> {
    pub(super) file: HaCf,
    pub(super) environment: &'a dyn Environment,
    pub(super) report: &'a mut Report,
    /// True if the current line may be a wrapped continuation of the previous one, and so may contain a secret.
    pub(super) in_device: bool,
}

impl HaCfReader<'_> {
    pub(super) fn report_bad_value(&mut self, value: &Word<'_>, help: &str) {
        self.report.push(
            error("bad-value", value.span.clone(), format!("`{}` is not a valid value here", value.text)).help(help),
        );
    }
}
