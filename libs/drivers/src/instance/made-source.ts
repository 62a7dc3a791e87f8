/** A device file, whatever the host has at that path. */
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

/** Something mounted that is not there as it is, but made on the host for one instance. */
export type MadeSource =
  | ({ readonly kind: 'node' } & DeviceNode)
  /** What `path` leads to below `directory`; a link that leads out of it is an error, whenever it was put there. */
  | { readonly kind: 'part'; readonly directory: string; readonly path: string; readonly withMounts?: boolean }
  /** The file system on a block device of the host. */
  | { readonly kind: 'filesystem'; readonly blockDevice: string; readonly readonly: boolean };
