//! Nodes that no host list assigns to a device. The device must confirm that it controls such a node before it is used.
//!
//! Otherwise a device that is wired to one machine would switch that one off, and report success for a node that keeps running.

use super::{FenceCommand, FenceProtocol};
use crate::metadata::AgentMetadata;
use crate::process::procfs;
use crate::process::reason::reason_suffix;
use anyhow::{Result, bail};

const HOST_LIST_REMEDY: &str = "name its nodes with pcmk_host_list or pcmk_host_map";

impl FenceCommand<'_> {
    /// Returns an error unless a host list names the node, or the device confirms that it controls it.
    pub(super) async fn confirm_target(&self) -> Result<()> {
        if !self.device.is_unlisted {
            return Ok(());
        }
        self.require_sbd_daemon().await?;
        if self.device.protocol == FenceProtocol::Plugin {
            return self.require_in_list("gethosts").await;
        }

        let metadata = self.require_node_parameter()?;
        if metadata.uses_registration() {
            // The node's own key on the disks is the confirmation, and `off` requires it.
            Ok(())
        } else if metadata.declares_action("list") || self.device.action_aliases.contains_key("list") {
            self.require_in_list("list").await
        } else if metadata.declares_action("status") {
            self.query_is_on().await.map(drop)
        } else {
            Ok(())
        }
    }

    /// Returns the agent's metadata, or an error if the agent cannot be told which node to fence.
    pub(super) fn require_node_parameter(&self) -> Result<&AgentMetadata> {
        let Some(metadata) = self.device.metadata.as_deref() else {
            bail!("the agent has no metadata that show which nodes it controls; {HOST_LIST_REMEDY}");
        };
        match self.device.node_argument.is_some() || metadata.selects_node() {
            true => Ok(metadata),
            false => {
                bail!("the agent always controls the same machine, which may not be {}; {HOST_LIST_REMEDY}", self.node)
            }
        }
    }

    async fn require_in_list(&self, action: &str) -> Result<()> {
        let list = match self.device.protocol {
            FenceProtocol::Agent => self.call_with_retries(action).await?,
            FenceProtocol::Plugin => self.invoke_action(action).await?,
        };
        let mut names = list.stdout.split(|character: char| character.is_whitespace() || ",;".contains(character));
        match list.exit_code(action, self.timeout)? {
            0 if names.any(|name| name.eq_ignore_ascii_case(self.node)) => Ok(()),
            0 => bail!("{action} does not list {}; {HOST_LIST_REMEDY}", self.node),
            code => bail!("{action} exited with {code}{}", reason_suffix(&list)),
        }
    }

    /// Fails if the device is an sbd program and no sbd daemon is running on this node.
    ///
    /// The sbd programs report success once the message is on the disk, even if no daemon reads it. The daemon usually
    /// starts and stops with corosync. If it is not running here, it is probably not running on the target either.
    async fn require_sbd_daemon(&self) -> Result<()> {
        if !["external/sbd", "fence_sbd"].iter().any(|name| self.device.program.ends_with(name)) {
            return Ok(());
        }

        let processes = procfs::scan_in_background(procfs::list_processes).await?;
        match processes.iter().any(|process| process.name == "sbd" && process.is_alive()) {
            true => Ok(()),
            false => bail!("the sbd daemon is not running; start it on every node, or use `stonith disk` instead"),
        }
    }
}
