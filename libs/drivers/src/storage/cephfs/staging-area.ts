import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { type OnProblem, reporting } from '../programs/programs.js';
import type { CephfsFiles } from './cephfs-files.js';
import { isInherited, snapDirectory } from './cephfs-layout.js';

/** This member's directory for trees that are being built or removed. Nothing in it outlives the next start of the daemon. */
export class StagingArea {
  private removals: Promise<void> = Promise.resolve();

  constructor(
    private readonly directory: string,
    private readonly files: CephfsFiles,
    private readonly onProblem: OnProblem,
  ) {}

  /** Removes what an earlier run of the daemon left. */
  async sweep(): Promise<void> {
    for (const name of await this.files.names(this.directory)) this.remove(join(this.directory, name));
  }

  /** Runs `work` with an empty directory, which it may move away. Otherwise the directory is removed. */
  async with<T>(work: (path: string) => Promise<T>): Promise<T> {
    const path = this.freePath();
    try {
      await this.files.makeDirectory(path);
      return await work(path);
    } finally {
      this.remove(path);
    }
  }

  /** The path no longer exists when this resolves. Its snapshots go with it. */
  async discard(path: string): Promise<void> {
    const aside = this.freePath();
    await this.files.move(path, aside);
    this.remove(aside);
  }

  /** Resolves when all removals so far have ended. */
  emptied(): Promise<void> {
    return this.removals;
  }

  private freePath(): string {
    return join(this.directory, randomBytes(8).toString('hex'));
  }

  private remove(path: string): void {
    const work = async (): Promise<void> => {
      if (!(await this.files.exists(path))) return;
      for (const name of await this.files.names(snapDirectory(path)))
        if (!isInherited(name)) await this.files.removeDirectory(join(snapDirectory(path), name));
      await this.files.runLong(['rm', '--recursive', '--force', '--one-file-system', '--', path]);
    };
    this.removals = this.removals.then(() => reporting(this.onProblem, `Failed to remove "${path}"`, work));
  }
}
