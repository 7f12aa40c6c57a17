//! Tests whether a file system could be mounted. The disk is not opened, because another node is using it.

use super::source::{SourceKind, resolve_source};
use super::{Mount, prepare, system_program};
use crate::readiness::{ReadinessContext, TEST_TIMEOUT};
use hearth_types::{Readiness, ReadinessError};

pub(crate) async fn test_mount(context: &ReadinessContext<'_>, mount: &Mount) -> Readiness {
    let failed = |error: anyhow::Error| ReadinessError::Failed(format!("{error:#}"));
    if mount.directory.parent().is_some_and(|parent| context.require_visible(parent).is_ok())
        && prepare::has_mount_point(mount).map_err(failed)?
    {
        prepare::reject_hidden_submounts(mount).map_err(failed)?;
    }

    context.require_visible(mount.device.as_ref())?;
    let unknown = |error: anyhow::Error| ReadinessError::NotTested(format!("{error:#}"));
    let source = resolve_source(mount).await.map_err(unknown)?;
    match (source.kind, source.query_error) {
        (SourceKind::Missing, Some(error)) => Err(unknown(error)),
        // DRBD promotes its device when that is mounted, and udev cannot read a tag before then.
        (SourceKind::Missing, None)
            if !mount.device.starts_with('/') && std::path::Path::new("/proc/drbd").exists() =>
        {
            Err(ReadinessError::NotTested(format!("{} may be on a DRBD secondary", mount.device)))
        }
        (SourceKind::Missing, None) => Err(context.missing_unless_created(format!("{} does not exist", mount.device))),
        (SourceKind::Other, _)
            if mount.fstype.starts_with("nfs") && system_program("mount.nfs", &[], TEST_TIMEOUT).is_none() =>
        {
            Err(ReadinessError::Failed("mount.nfs is not installed".into()))
        }
        (SourceKind::Other, _) => Err(ReadinessError::NotTested("only a mount could test this source".into())),
        (SourceKind::Disk(_) | SourceKind::Image(_) | SourceKind::Bind(..), _) => Ok(()),
    }
}
