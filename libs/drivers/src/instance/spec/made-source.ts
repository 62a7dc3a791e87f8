/** A device node that the driver creates, regardless of what the host has at its path. */
export interface DeviceNode {
  readonly type: 'c' | 'b';
  readonly major: number;
  readonly minor: number;
  /** Permissions, without the type. */
  readonly mode: number;
  /** Owner on the host. */
  readonly uid: number;
  readonly gid: number;
}

/** `path` below `directory`. A symbolic link that leads out of `directory` is an error, even one that is created after validation. */
export interface Subdirectory {
  readonly kind: 'part';
  readonly directory: string;
  readonly path: string;
  readonly withMounts?: boolean;
}

/** The source of a mount that the driver creates on the host for one instance. */
export type MadeSource =
  | ({ readonly kind: 'node' } & DeviceNode)
  | Subdirectory
  /** The file system on a block device of the host. */
  | { readonly kind: 'filesystem'; readonly blockDevice: string; readonly readonly: boolean };
