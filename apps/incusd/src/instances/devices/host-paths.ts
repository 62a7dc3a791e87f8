import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { isPresent, lstat, stat } from '@incus/drivers/host/lanes/files.js';
import { unlessLate } from '@incus/drivers/host/lanes/unless-late.js';
import { refuseWrappedFile } from '@incus/drivers/instance/qemu/devices/wrapped-disks.js';

/**
 * Answers questions about paths of the host for checks that cannot wait, because they read the database.
 * A new question gets the answer that lets the check pass. Then the lanes find the true answers, and the check runs again.
 */
export class HostPaths {
  private readonly answers = new Map<string, PromiseSettledResult<unknown>>();
  private readonly questions = new Map<string, () => Promise<unknown>>();

  private constructor() {}

  /** @param check May run several times, so it changes nothing unless {@link isComplete}. Only its last outcome counts. */
  static async during<T>(check: (paths: HostPaths) => T | Promise<T>): Promise<T> {
    const paths = new HostPaths();
    for (;;) {
      try {
        const result = await check(paths);
        if (paths.isComplete) return result;
      } catch (error) {
        if (paths.isComplete) throw error;
      }
      await paths.learn();
    }
  }

  /** Whether all answers so far were true ones. */
  get isComplete(): boolean {
    return this.questions.size === 0;
  }

  /** Also true for a link that leads nowhere. */
  hasEntry(path: string): boolean {
    return this.ask(`entry ${path}`, true, async () => (await ifPresent(lstat(path))) !== undefined);
  }

  isDirectory(path: string): boolean {
    return path.startsWith('/') && this.ask(`directory ${path}`, true, async () => (await ifPresent(stat(path)))?.isDirectory() === true);
  }

  /** For reports, which do not wait for a silent disk. @throws Fault `unavailable` */
  isPresent(path: string): boolean {
    return this.ask(`presence ${path}`, true, () => unlessLate(path, isPresent));
  }

  /** @throws Fault `invalid` for a file in qcow2 or a similar format */
  requireRaw(device: string, path: string): void {
    this.ask<void>(`format ${device} ${path}`, undefined, async () => {
      // An optional source may be out of reach. The start reports that, and checks the format again.
      const [found] = await Promise.allSettled([stat(path)]);
      if (found.status === 'fulfilled') await refuseWrappedFile(device, path);
    });
  }

  private ask<T>(question: string, assumed: T, look: () => Promise<T>): T {
    const answer = this.answers.get(question);
    if (answer?.status === 'rejected') throw answer.reason;
    if (answer !== undefined) return answer.value as T;
    this.questions.set(question, look);
    return assumed;
  }

  private async learn(): Promise<void> {
    const learning = [...this.questions].map(async ([question, look]) => {
      const [answer] = await Promise.allSettled([look()]);
      this.answers.set(question, answer);
    });
    await Promise.all(learning);
    this.questions.clear();
  }
}
