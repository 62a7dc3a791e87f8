import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { appendQuery, path } from '@incus/client/calls.js';
import type { useMay } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import type { Subject } from './backups.js';
import type { Scheduled } from './scheduled.js';

/** An instance or custom volume, as its backups see it. */
export interface BackupOwner extends Subject {
  /** Of the object in the API. */
  readonly url: string;
  /** The member that has a local volume. */
  readonly target?: string | undefined;
  /** With the keys of profiles. */
  readonly config: ConfigMap;
  readonly devices?: DevicesMap | undefined;
  /** Set if this service stands for its whole stack. */
  readonly stack?: string;
  /** Gets the schedule instead of this service. */
  readonly scheduled?: Scheduled | undefined;
  /** The command that sets these `KEY=VALUE` on it. */
  readonly setCommand: (assignments: readonly string[]) => string;
  readonly canEdit: boolean;
  readonly canManageBackups: boolean;
}

export function ownerOfInstance(instance: Instance, may: ReturnType<typeof useMay>): BackupOwner {
  const { project, name, expanded_config: config = instance.config, expanded_devices: devices } = instance;
  return {
    project,
    name,
    pool: '',
    config,
    devices,
    url: appendQuery(path`/1.0/instances/${name}`, { project }),
    type: instance.type === 'virtual-machine' ? 'virtual-machine' : 'container',
    setCommand: (keys) => incus('config', 'set', name, keys, projectFlag(project)),
    canEdit: may('instance', 'can_edit'),
    canManageBackups: may('instance', 'can_manage_backups'),
  };
}

export const includesVolumes = (config: ConfigMap): boolean => config['backups.volumes'] !== 'dependent';
