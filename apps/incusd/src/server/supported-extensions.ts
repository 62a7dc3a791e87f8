import { API_EXTENSIONS } from '@incus/api/server/extensions.js';
import type { VersionGate } from '../member/version-gate.js';
import { LATER, SUPPORTED } from './incus-extensions.js';
import { OWN } from './own-extensions.js';

/** In the contract's order. @param gate Leaves out what a member of the previous release would get wrong. */
export const supportedExtensions = (gate?: Pick<VersionGate, 'has'>): readonly string[] =>
  (gate?.has('backupExtensions') === false ? LIST.filter((name) => !OF_BACKUPS.includes(name)) : LIST)
    .filter((name) => name !== 'cluster_internal_custom_volume_copy' || gate?.has('memberVolumeCopies') !== false)
    .filter((name) => !name.startsWith('storage_bucket') || gate?.has('storageBuckets') !== false)
    .filter((name) => !OF_WHOLE_CHANGES.includes(name) || gate?.has('wholeChanges') !== false)
    .filter((name) => name !== 'x_manage_firewalls' || gate?.has('manageFirewalls') !== false)
    .filter((name) => name !== 'x_stacks' || gate?.has('stacks') !== false)
    .filter((name) => name !== 'x_backup_sets' || gate?.has('backupSets') !== false);

const OF_WHOLE_CHANGES: readonly string[] = [
  'x_refresh_config',
  'x_volume_moves',
  'x_backup_restore_overrides',
  'x_force_delete',
  'x_file_replace',
];

const OF_BACKUPS: readonly string[] = ['backup_s3_upload', 'snapshot_manual_expiry', 'backup_override_config', 'direct_backup'];

const LIST: readonly string[] = [...API_EXTENSIONS.filter((name) => SUPPORTED.has(name)), ...LATER, ...OWN];
