import { API_EXTENSIONS } from '@incus/api/server/extensions.js';
import type { VersionGate } from '../core/member/version-gate.js';
import { LATER, SUPPORTED } from './incus-extensions.js';
import { OWN } from './own-extensions.js';

/** In the contract's order. @param gate Leaves out what a member of the previous release would get wrong. */
export function supportedExtensions(gate?: Pick<VersionGate, 'has'>): readonly string[] {
  const unless = (feature: Parameters<VersionGate['has']>[0], names: readonly string[]): readonly string[] =>
    gate?.has(feature) === false ? names : [];
  const hidden = new Set([
    ...unless('backupExtensions', OF_BACKUPS),
    ...unless('memberVolumeCopies', ['cluster_internal_custom_volume_copy']),
    ...unless('storageBuckets', OF_BUCKETS),
    ...unless('wholeChanges', OF_WHOLE_CHANGES),
    ...unless('egress', ['x_egress']),
    ...unless('manageFirewalls', ['x_manage_firewalls']),
    ...unless('lifetimes', ['x_lifetimes', 'x_runs']),
    ...unless('pinnedTokens', ['x_pinned_tokens']),
    ...unless('runJobs', ['x_run_jobs']),
    ...unless('stackSources', ['x_stack_sources']),
    ...unless('applyUpdates', ['x_apply_updates']),
    ...unless('stackBackups', ['x_stack_backups', 'x_backup_file_restore']),
    ...unless('ingress', ['x_routes']),
    ...unless('stackData', ['x_stack_data']),
    ...unless('forks', ['x_forks']),
    ...unless('detachedCommands', ['x_detached_commands']),
    ...unless('workflows', ['x_backup_restore_restart']),
    ...unless('stackCommands', ['x_stack_commands']),
    ...unless('policyRewinds', ['x_policy_rewind']),
    ...unless('routeOptions', ['x_route_options']),
    ...unless('stackPolicy', ['x_stack_policy']),
    ...unless('sharing', ['x_project_sharing']),
    ...unless('tasks', ['x_tasks']),
    ...unless('containerStates', ['container_migration_stateful']),
    ...unless('stacks', ['x_stacks']),
    ...unless('protectionSetup', ['x_protection_setup']),
    ...unless('backupSets', ['x_backup_sets']),
  ]);
  return hidden.size === 0 ? LIST : LIST.filter((name) => !hidden.has(name));
}

const OF_WHOLE_CHANGES: readonly string[] = [
  'x_refresh_config',
  'x_volume_moves',
  'x_backup_restore_overrides',
  'x_force_delete',
  'x_file_replace',
];

const OF_BACKUPS: readonly string[] = ['backup_s3_upload', 'snapshot_manual_expiry', 'backup_override_config', 'direct_backup'];

const LIST: readonly string[] = [...API_EXTENSIONS.filter((name) => SUPPORTED.has(name)), ...LATER, ...OWN];

const OF_BUCKETS = LIST.filter((name) => name.startsWith('storage_bucket'));
