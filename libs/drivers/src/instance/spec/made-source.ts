import type { CephfsMount } from '../../storage/cephfs/kernel-mount.js';
import type { IdRange } from './id-range.js';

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
  /** For the directories of `path` that are missing, which are then created. Only for containers. */
  readonly missing?: Ownership;
}

/** Owner, as the host's IDs, and permissions of a directory. */
export interface Ownership {
  readonly uid: number;
  readonly gid: number;
  readonly mode: number;
}

/** The files of a container, and the IDs with which they are shown. */
export interface ContainerRoot {
  readonly rootfsPath: string;
  /** Empty: as on disk. */
  readonly idmap: readonly IdRange[];
}

/** A file system in memory. */
export interface Tmpfs {
  readonly kind: 'tmpfs';
  /** Undefined: the kernel's default, half of the memory. */
  readonly bytes: number | undefined;
  /** Of an empty one. */
  readonly defaults: Ownership;
  /** Overrides the defaults, and the ownership of the directory below an overlay. */
  readonly chosen: Partial<Ownership>;
  /** Makes it an overlay over the files that this container has at the mount's target. */
  readonly over?: ContainerRoot;
}

/** A directory of a CephFS that is in no pool. */
export interface CephfsDirectory extends CephfsMount {
  readonly kind: 'cephfs';
}

/** The file system on a block device of the host. */
export interface BlockFileSystem {
  readonly kind: 'filesystem';
  readonly blockDevice: string;
  /** The directory that the project allows. Unless it is in `/dev`, no link may lead out of it. */
  readonly within?: string;
}

/** The source of a mount that the driver creates on the host for one instance. */
export type MadeSource = ({ readonly kind: 'node' } & DeviceNode) | Subdirectory | Tmpfs | CephfsDirectory | BlockFileSystem;
