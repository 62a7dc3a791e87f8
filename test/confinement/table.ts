import type { Row, Trial } from './row.js';
import { APPLICATION_ROWS } from './rows/applications.js';
import { COMPOSE } from './rows/compose.js';
import { DEVICE_ROWS } from './rows/devices.js';
import { DISKS, DISKS_OF_A_PROJECT, OVERLAYS } from './rows/disks.js';
import { FORCED_STOP } from './rows/forced-stop.js';
import { GUEST_API_ROWS } from './rows/guest-api.js';
import { LIMIT_ROWS } from './rows/limits.js';
import { LINKS } from './rows/links.js';
import { EGRESS, NICS } from './rows/nics.js';
import { PRIVILEGE_ROWS } from './rows/privileges.js';
import { PROPAGATION } from './rows/propagation.js';
import { RATE_ROWS } from './rows/rates.js';
import { ROOT_DISKS } from './rows/roots.js';
import { BTRFS_SIZES, TMPFS_SIZE_ROWS } from './rows/sizes.js';
import { FILTERED_DAEMON, SYSTEM_CALL_ROWS } from './rows/system-calls.js';
import { VM_DISKS } from './rows/vms.js';
import { scriptTrial } from './script-trial.js';

/** These need only a running daemon. */
export const TRIALS_OF_ANY_DAEMON: readonly Trial[] = [
  DISKS,
  OVERLAYS,
  DISKS_OF_A_PROJECT,
  ROOT_DISKS,
  PROPAGATION,
  scriptTrial('processes', [
    ...SYSTEM_CALL_ROWS,
    ...PRIVILEGE_ROWS,
    ...GUEST_API_ROWS,
    ...TMPFS_SIZE_ROWS,
    ...DEVICE_ROWS,
    ...APPLICATION_ROWS,
  ]),
  scriptTrial('limits', [...LIMIT_ROWS, ...RATE_ROWS]),
  BTRFS_SIZES,
  COMPOSE,
  NICS,
  EGRESS,
  LINKS,
  FORCED_STOP,
];

export const CONTAINER_TRIALS: readonly Trial[] = [...TRIALS_OF_ANY_DAEMON, FILTERED_DAEMON];

export const VM_TRIALS: readonly Trial[] = [VM_DISKS];

export const ALL_ROWS: readonly Row[] = [...CONTAINER_TRIALS, ...VM_TRIALS].flatMap(({ rows }) => rows);
