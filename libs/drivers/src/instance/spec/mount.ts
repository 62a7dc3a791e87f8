import type { IdRange } from './id-range.js';
import type { CephfsDirectory, MadeSource, Subdirectory } from './made-source.js';

/** A path of the host that appears in the instance. Everything is resolved: no pool names, no relative sources. */
export interface HostPathSpec {
  readonly device: string;
  readonly source: string;
  /** Absolute path inside the instance. */
  readonly target: string;
  readonly readonly: boolean;
  readonly recursive: boolean;
}

/** A directory or file that is bind-mounted into a container. */
export interface MountSpec extends HostPathSpec {
  readonly isFile: boolean;
  /** Mount it with the container's ID map, so that the host's IDs appear as the container's. */
  readonly idmapped: boolean;
  /** The words of `raw.mount.options` and `propagation`. */
  readonly options: readonly string[];
  /** Set when the driver has to create `source` first. */
  readonly made?: MadeSource;
  /** A missing source on the host is created as a directory. */
  readonly createsSource?: boolean;
  /** Instead of `idmapped`: each mount of the source gets the ID map if its file system can have one. */
  readonly shiftsIfPossible?: boolean;
  /** The source is created but not mounted, because a different device has the same target. */
  readonly shadowed?: boolean;
}

/** A directory that is shared with a VM. */
export interface ShareSpec extends HostPathSpec {
  /** Set when the driver has to create `source` first. */
  readonly made?: Subdirectory | CephfsDirectory;
  /** Default: virtiofs if the host has it, else 9p. */
  readonly bus?: '9p' | 'virtiofs';
  /** The cache mode of virtiofs. Default: the guest caches everything for a second. */
  readonly cache?: 'none' | 'metadata' | 'unsafe';
  /** The size of virtiofsd's thread pool. */
  readonly threads?: number;
  /** The only file owners that the guest sees and can set. Default: all, with the IDs of the host. */
  readonly owners?: readonly IdRange[];
}

type Placed = Pick<HostPathSpec, 'target'>;

const depthOf = ({ target }: Placed): number => target.split('/').filter((name) => name !== '').length;

/** Sorts each mount before those below it. */
export const byDepth = (a: Placed, b: Placed): number => depthOf(a) - depthOf(b);

export const isBelow = (inner: Placed, outer: Placed): boolean =>
  depthOf(inner) > depthOf(outer) && inner.target.startsWith(outer.target.replace(/\/?$/, '/'));
