import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Subject } from './backups.js';

/** An instance or custom volume, as its backups see it. */
export interface BackupOwner extends Subject {
  /** Of the object in the API. */
  readonly url: string;
  /** The member that has a local volume. */
  readonly target?: string | undefined;
  /** With the keys of profiles. */
  readonly config: ConfigMap;
  /** The command that sets these `KEY=VALUE` on it. */
  readonly setCommand: (assignments: readonly string[]) => string;
  readonly canEdit: boolean;
  readonly canManageBackups: boolean;
}
