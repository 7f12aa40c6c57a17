//! Installs Hearth's configuration on a node, and removes it when a migration is undone.

use super::files::{
    CONFIG_DIR, HEARTBEAT_KEYS, PROGRESS_FILE, STAGED_KEYS, backup_path, drop_in_path, exchange_keys, ignore_missing,
    parse_config, read_progress, remove_if_exists, save_progress, wait_for_all_nodes, write_file,
};
use super::{agent_state, handover, hearthd, labels, old_manager, system};
use crate::migrate::protocol::{ConfigSummary, GroupSummary, MigrationProgress, MigrationStep, OldManager};
use anyhow::bail;
use hearth_config::HeartbeatPath;
use hearth_import::OutputFile;
use hearth_runtime::files::LocalEnvironment;
use hearth_types::GroupSpec;
use std::path::Path;

pub(super) fn summarize_config(new_files: &[OutputFile]) -> anyhow::Result<ConfigSummary> {
    let (config, warnings) = parse_config(new_files)?;
    let group = |group: &GroupSpec| {
        let checks = config.model.graph.checks().get(&group.id).into_iter().flatten();
        GroupSummary {
            name: config.names.get(&group.id).cloned().unwrap_or_else(|| group.id.to_string()),
            preferred: group.preferred_nodes.first().map(ToString::to_string),
            addresses: group.resources.iter().filter_map(|resource| Some(resource.address()?.ip)).collect(),
            unadoptable_members: group
                .resources
                .iter()
                .filter(|resource| !handover::is_adoptable(resource))
                .map(|resource| resource.id.to_string())
                .collect(),
            required_checks: checks.filter(|check| check.is_required).map(|check| check.attribute.clone()).collect(),
        }
    };

    let path = |heartbeat_path: &HeartbeatPath| match heartbeat_path {
        HeartbeatPath::Ucast { interface, port, .. } | HeartbeatPath::Bcast { interface, port } => {
            Some((interface.clone(), *port))
        }
        _ => None,
    };

    let directory = Path::new(CONFIG_DIR);
    Ok(ConfigSummary {
        nodes: config.cluster.nodes.iter().map(ToString::to_string).collect(),
        deadtime: config.cluster.timing.deadtime,
        has_watchdog: config.cluster.watchdog.is_some(),
        groups: config.resources.groups.iter().map(group).collect(),
        paths: config.cluster.heartbeat_paths.iter().filter_map(path).collect(),
        warnings,
        settings_digest: hearth_config::config_digests(&config).0,
        mirrored_digest: hearth_config::mirrored_digest(&config.cluster),
        loses_labels: !labels::interfaces_losing_labels(&config, &system::network_snapshot()?).is_empty(),
        may_kill_script: crate::check::scripts::may_kill_script(directory, &config, &LocalEnvironment::new(directory)),
        data_wait: crate::check::differences::describe_data_wait(&config),
    })
}

/// Writes the translated files. Their names are recorded in the progress file first, so that they can be removed after
/// a crash.
pub(super) fn install_new_files(from: OldManager, new_files: &[OutputFile]) -> anyhow::Result<()> {
    let mut names = read_progress()?.map(|earlier| earlier.files).unwrap_or_default();
    for file in new_files {
        if !names.contains(&file.name) && Path::new(CONFIG_DIR).join(&file.name).exists() {
            bail!("{CONFIG_DIR}/{} exists already; move it away", file.name);
        }
    }

    names.retain(|name| new_files.iter().all(|file| file.name != *name));
    names.extend(new_files.iter().map(|file| file.name.clone()));
    save_progress(&MigrationProgress {
        from,
        step: MigrationStep::Prepared,
        files: names,
        keepalived_conf: old_manager::keepalived_conf()?,
        has_enabled_unit: false,
        has_disabled_unit: false,
    })?;
    new_files.iter().try_for_each(|file| write_file(&Path::new(CONFIG_DIR).join(&file.name), &file.text, file.mode))
}

/// Puts Heartbeat's authkeys back, if this migration has replaced it.
pub(super) fn restore_heartbeat_keys() -> anyhow::Result<()> {
    let is_replaced = read_progress()?.is_some_and(|progress| {
        progress.step > MigrationStep::Prepared && progress.files.iter().any(|name| name == STAGED_KEYS)
    });
    if is_replaced { exchange_keys(Path::new(CONFIG_DIR), HEARTBEAT_KEYS, STAGED_KEYS) } else { Ok(()) }
}

/// Removes everything that the migration has added. The files that it wrote are moved to a backup directory, since they
/// may have been edited.
pub(super) fn remove_migration_files() -> anyhow::Result<()> {
    let Some(progress) = read_progress()? else { return Ok(()) };

    restore_heartbeat_keys()?;
    if progress.has_enabled_unit {
        system::run_program(&["systemctl", "disable", progress.from.units()[0]])?;
    }
    if progress.has_disabled_unit {
        system::run_program(&["systemctl", "enable", progress.from.units()[0]])?;
    }
    if progress.step > MigrationStep::Prepared {
        system::run_program(&["systemctl", "disable", hearthd::HEARTHD_UNIT])?;
    }
    wait_for_all_nodes(false)?;
    remove_if_exists(Path::new(hearthd::ADOPT_DROP_IN_PATH))?;
    progress
        .from
        .units()
        .iter()
        .chain([&hearthd::HEARTHD_UNIT])
        .try_for_each(|unit| remove_if_exists(&drop_in_path(unit)))?;
    system::run_program(&["systemctl", "daemon-reload"])?;

    let backup_dir = backup_path(&format!("{CONFIG_DIR}/"));
    for name in &progress.files {
        let (path, backup) = (Path::new(CONFIG_DIR).join(name), backup_dir.join(name));
        let move_to_backup =
            || backup.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::rename(&path, &backup));
        let result =
            if progress.step == MigrationStep::Prepared { std::fs::remove_file(&path) } else { move_to_backup() };
        ignore_missing(&path, result)?;
    }

    agent_state::discard()?;
    remove_if_exists(Path::new(PROGRESS_FILE))
}
