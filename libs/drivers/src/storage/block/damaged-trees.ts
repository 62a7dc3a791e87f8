import { relative } from 'node:path';
import { Fault, publicMessageOf } from '@incus/base/fault.js';
import type { PoolSpec } from '../contract/specs.js';
import { COVER, isMountPoint, unmountPlace } from './mounted-places.js';
import { type OnProblem, runOk } from '../programs/programs.js';
import { isPresent } from '../../host/lanes/files.js';

/** The volumes of a pool that could not be mounted or activated. The pool works without them, and each use tries again. */
export class DamagedTrees {
  /** By path: whether an empty read-only file system covers the directory, so that no write ends up on the host's disk. */
  private readonly covered = new Map<string, boolean>();
  private readonly attempts = new Map<string, Promise<void>>();

  /** @param open Mounts or activates a tree. */
  constructor(
    private readonly pool: PoolSpec,
    private readonly open: (path: string) => Promise<void>,
    private readonly onProblem: OnProblem,
  ) {}

  has(path: string): boolean {
    return this.covered.has(path);
  }

  /** @param error Undefined: it was reported under a former name. */
  async add(path: string, error?: unknown): Promise<void> {
    if (error !== undefined) this.onProblem(`Volume "${relative(this.pool.path, path)}" of pool "${this.pool.name}" is unusable`, error);
    if (this.covered.get(path) === true) return;
    const isExposed = (await isPresent(path)) && !(await isMountPoint(path));
    this.covered.set(path, isExposed);
    if (isExposed) await runOk(['mount', '-t', 'tmpfs', '-o', 'ro,size=4k,mode=0', '--', COVER, path]);
  }

  /** Forgets a tree and uncovers its directory. */
  async delete(path: string): Promise<void> {
    if (this.covered.get(path) === true) await unmountPlace(path);
    this.covered.delete(path);
  }

  /** @throws Fault that names the volume, when it still cannot be opened */
  async requireUsable(path: string): Promise<void> {
    if (!this.has(path)) return;
    const attempt = this.attempts.get(path) ?? this.retry(path).finally(() => this.attempts.delete(path));
    this.attempts.set(path, attempt);
    await attempt;
  }

  private async retry(path: string): Promise<void> {
    if (this.covered.get(path) === true) await unmountPlace(path);
    this.covered.set(path, false);
    try {
      await this.open(path);
      this.covered.delete(path);
    } catch (cause) {
      await this.add(path);
      const name = `"${relative(this.pool.path, path)}" of storage pool "${this.pool.name}"`;
      throw new Fault('internal', `Volume ${name} is unusable: ${publicMessageOf(cause)}`, {}, { cause });
    }
  }
}
