import { join } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { CephClient } from '../ceph/ceph-client.js';
import type { PoolSpec } from '../contract/specs.js';
import { MEMBERS, STAGING } from '../layout/volume-layout.js';
import type { OnProblem } from '../programs/programs.js';
import { mkdir } from '../../host/lanes/files.js';
import { isMissing, outputOf, runBounded, runPlainly } from './bounded-programs.js';
import { CephfsFiles } from './cephfs-files.js';
import { parsePlace, sourceOf } from './cephfs-keys.js';
import { CONTENT, JOURNAL, ownRootOf } from './cephfs-layout.js';
import { type CephfsMount, isMounted, mountCephfs } from './kernel-mount.js';
import { Liveness, PATIENCE_MS } from './liveness.js';
import { StagingArea } from './staging-area.js';

export interface MountedPool {
  readonly files: CephfsFiles;
  readonly staging: StagingArea;
}

interface Opening {
  readonly mounted: Promise<MountedPool>;
  readonly stop: AbortController;
}

export const clientOf = ({ config }: PoolSpec): CephClient =>
  new CephClient(config['cephfs.cluster_name'] ?? '', config['cephfs.user.name'] ?? '');

export function mountOf(pool: PoolSpec): CephfsMount {
  const { cluster, user } = clientOf(pool);
  return { ...parsePlace(sourceOf(pool.config)), cluster, user, isCached: isTrue(pool.config['cephfs.fscache']) };
}

/** The pools that this process uses. A pool is mounted by its first use. */
export class MountedPools {
  private readonly pools = new Map<string, Opening>();

  constructor(private readonly onProblem: OnProblem) {}

  get paths(): string[] {
    return [...this.pools.keys()];
  }

  open(pool: PoolSpec): Promise<MountedPool> {
    const known = this.pools.get(pool.path);
    if (known !== undefined) return known.mounted;
    const stop = new AbortController();
    const mounted = this.mount(pool, stop.signal);
    this.pools.set(pool.path, { mounted, stop });
    // After a failure the next caller tries again.
    mounted.catch(() => this.pools.get(pool.path)?.stop === stop && this.close(pool.path));
    return mounted;
  }

  async files(pool: PoolSpec): Promise<CephfsFiles> {
    return (await this.open(pool)).files;
  }

  /** Ends the background work of a pool, which stays mounted. */
  close(path: string): void {
    this.pools.get(path)?.stop.abort();
    this.pools.delete(path);
  }

  private async mount(pool: PoolSpec, stopped: AbortSignal): Promise<MountedPool> {
    if (!(await isMounted(pool.path))) {
      await mkdir(pool.path, { recursive: true, mode: 0o711 });
      await mountCephfs(mountOf(pool), pool.path);
    }
    const ownRoot = ownRootOf(pool);
    const own = [join(pool.path, JOURNAL), join(pool.path, MEMBERS), ownRoot, join(ownRoot, STAGING)];
    for (const [mode, paths] of [['711', CONTENT.map((name) => join(pool.path, name))] as const, ['700', own] as const])
      outputOf(await runBounded(['mkdir', '--parents', `--mode=${mode}`, '--', ...paths], PATIENCE_MS));
    const files = new CephfsFiles(new Liveness(pool.name, () => this.probe(pool, stopped)), stopped);
    const staging = new StagingArea(join(ownRoot, STAGING), files, (what, error) => void (stopped.aborted || this.onProblem(what, error)));
    await staging.sweep();
    return { files, staging };
  }

  /** A flushed write needs the metadata server and an OSD. A refusal is an answer, too: a full pool must allow deletions. */
  private async probe(pool: PoolSpec, stopped: AbortSignal): Promise<void> {
    const file = join(ownRootOf(pool), 'probe');
    if (!isMissing(await runPlainly(['dd', 'if=/dev/zero', `of=${file}`, 'bs=1', 'count=1', 'conv=fsync', 'status=none'], stopped))) return;
    this.close(pool.path);
    throw new Fault('unavailable', `Storage pool "${pool.name}" was unmounted or emptied by a different program. Try again`);
  }
}
