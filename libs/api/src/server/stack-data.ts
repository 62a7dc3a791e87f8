/** Where a stack keeps the relative paths of its Compose file (decision 102). */
import type { JobPath } from './stack-source.js';

export const STACK_DATA_EXTENSION = 'x_stack_data';

export const isTimeZonePath = (path: string): boolean => /^\/(etc\/(localtime|timezone)|usr\/share\/zoneinfo[\w+/-]*)$/.test(path);

/** The keys of a volume that stands for a relative path. */
export const PATH_VOLUME_KEYS = {
  /** Such as `./data`. */
  path: 'user.compose.path',
  /** If the path is a single file: its name in the volume. */
  file: 'user.compose.file',
  /** Of what was copied. */
  digest: 'user.compose.digest',
  /** Set until the copy is complete. The value tells one attempt from another. */
  filling: 'user.compose.filling',
} as const;

/** A mount of a volume or of a host path. */
export interface StackDisk {
  readonly service: string;
  readonly path: string;
  /** Empty for a host path. */
  readonly pool: string;
  readonly source: string;
  /** Its `source.backup`. */
  readonly backup: string;
}

export interface PathVolume {
  readonly pool: string;
  readonly name: string;
  readonly path: string;
  readonly file: string;
  readonly digest: string;
  readonly filled: boolean;
}

export interface StackData {
  /** The project is restricted. */
  readonly restricted: boolean;
  /** It forbids the low-level keys of containers. */
  readonly blocks_low_level?: boolean;
  /** It cannot mount `/etc/localtime` of the server. */
  readonly blocks_time_zone?: boolean;
  /** Also those that the services had when the stack went down. */
  readonly disks: readonly StackDisk[];
  readonly volumes: readonly PathVolume[];
  /** Those of the stored files. */
  readonly job_paths?: readonly JobPath[];
}
