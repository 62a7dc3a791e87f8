import { sharedRead } from '@incus/base/shared-read.js';
import { ANY_ANSWER, type RuntimeApi } from '../runtime-api.js';
import { LOG_RING } from './config-words.js';
import { LOG_BYTES } from './request-log.js';

/** The log of all workers, also of those that a reload has ended. A tenant's route can cause a reload. */
export class LogRings {
  /** By process ID, the oldest first. */
  private kept = new Map<number, string>();

  private readonly all = sharedRead(async () => {
    const read = async (pid: number) => [pid, await this.api.ask(pid, { line: `show events ${LOG_RING}`, expect: ANY_ANSWER })] as const;
    return new Map([...this.kept, ...(await this.api.forEachWorker(read)).toReversed()]);
  });

  constructor(private readonly api: RuntimeApi) {}

  async text(): Promise<string> {
    return [...(await this.all()).values()].join('\n');
  }

  /** Call before a reload. It keeps as much as one ring has. */
  async keep(): Promise<void> {
    let room = LOG_BYTES;
    const newest = [...(await this.all())].toReversed().filter(([, text]) => text !== '' && (room -= text.length) >= 0);
    this.kept = new Map(newest.toReversed());
  }
}
