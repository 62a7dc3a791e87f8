import { dirname } from 'node:path';
import { constants } from '@incus/drivers/host/lanes/files.js';
import { Lane } from '@incus/drivers/host/lanes/lane.js';
import { LaneFile } from '@incus/drivers/host/lanes/lane-file.js';
import { LaneProcess } from '@incus/drivers/host/lanes/lane-process.js';
import { S3Error } from '../protocol/s3-error.js';

/**
 * The lanes of the S3 process: a queue for each open bucket, and a helper in the sandbox for each pool. So the process that has the
 * listening socket never waits for a disk, and can always be ended.
 */
export class BucketLanes {
  private readonly helpers = new Map<string, LaneProcess>();
  private readonly byPath = new Map<string, Lane>();
  private readonly byId = new Map<string, { readonly path: string; readonly lock: LaneFile }>();

  /** @param onHelperLost Ends this process: the locks are gone, and a change may be half done. */
  constructor(
    private readonly sidecar: string,
    private readonly onHelperLost: () => void,
  ) {}

  of(path: string): Lane | undefined {
    return this.byPath.get(path) ?? (path === dirname(path) ? undefined : this.of(dirname(path)));
  }

  /** Safe to repeat. @throws S3Error while a call of an earlier process can still take effect in the bucket */
  async open(id: string, path: string): Promise<void> {
    if (this.byId.has(id)) return;
    const [pool = ''] = id.split('/');
    const lane =
      this.byPath.get(path) ??
      new Lane({ kind: 'pool', name: pool, probed: path, helper: () => this.helperOf(pool), onChange: () => undefined });
    this.byPath.set(path, lane);
    const lock = await LaneFile.open(lane, path, constants.O_RDONLY | constants.O_DIRECTORY);
    try {
      if (!(await lock.tryLock()))
        throw new S3Error('ServiceUnavailable', `Storage pool "${pool}" has not finished earlier requests. Try again`);
    } catch (error) {
      await lock.close();
      throw error;
    }
    this.byId.set(id, { path, lock });
  }

  async close(id: string): Promise<void> {
    const open = this.byId.get(id);
    if (open === undefined) return;
    this.byId.delete(id);
    await open.lock.close();
    this.byPath.delete(open.path);
  }

  private helperOf(pool: string): LaneProcess {
    const helper = this.helpers.get(pool) ?? new LaneProcess([this.sidecar, 'lane']);
    this.helpers.set(pool, helper);
    if (helper.hasEnded) this.onHelperLost();
    return helper;
  }
}
