import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { ifPresent, isMissing } from '@incus/drivers/host/files/if-present.js';
import { OUTPUT_DIRECTORY } from '@incus/drivers/instance/lxc/output-log.js';
import { readdirSync, statSync } from '@incus/drivers/host/lanes/blocking.js';
import { open, readdir } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../config/settings.js';
import { Log } from '../../log.js';
import { Loop } from '../../loop.js';
import { InstanceLogs } from './instance-logs.js';

export const LOG_BYTES_MAX = 4 * 1024 ** 2;
const KEPT_BYTES = 1024 ** 2;
const PERIOD_MS = 60_000;
export const TRIM_NOTICE = '[incus: earlier lines were removed, at the limit for logs of instances]\n';

/** Keeps the end of a log that is too long. It stays the same file, because its writer has it open and appends. */
async function trim(path: string): Promise<void> {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats?.isFile() !== true || stats.size <= LOG_BYTES_MAX) return;
  const handle = await open(path, 'a+');
  try {
    const { buffer, bytesRead } = await handle.read({ buffer: Buffer.alloc(KEPT_BYTES), position: stats.size - KEPT_BYTES });
    await handle.truncate();
    await handle.writeFile(Buffer.concat([Buffer.from(TRIM_NOTICE), buffer.subarray(buffer.indexOf('\n') + 1, bytesRead)]));
  } finally {
    await handle.close();
  }
}

/** Synchronous, like the check of sizes: with hundreds of instances the thread pool took a fifth of an idle daemon's CPU time. */
function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (isMissing(error)) return [];
    throw error;
  }
}

/** A guest can make LXC, QEMU, their helpers and dnsmasq complain without end. This bounds their logs. */
@Injectable()
export class LogTrimmer {
  private readonly loop = new Loop(
    () => this.trimAll(),
    (error) => this.log.error({ err: error }, 'could not trim the logs of instances'),
  );

  constructor(
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
    @Inject(InstanceLogs) private readonly logs: Pick<InstanceLogs, 'removeOrphans'>,
  ) {}

  start(): void {
    this.loop.every(PERIOD_MS);
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  async trimAll(): Promise<void> {
    const { logs, run } = this.settings.paths;
    await this.logs.removeOrphans();
    await this.trimIn(logs, /^dnsmasq\..*\.log$/);
    for (const entry of (await ifPresent(readdir(logs, { withFileTypes: true }))) ?? []) {
      if (entry.isDirectory()) for (const parent of [logs, run]) await this.trimIn(join(parent, entry.name), /\.log$/);
      await turn();
    }
  }

  private async trimIn(folder: string, pattern: RegExp): Promise<void> {
    const names = namesIn(folder);
    for (const name of names) {
      // The console log of an application container is a part of its output log, which has its own limits.
      if (!pattern.test(name) || (name === 'console.log' && names.includes(OUTPUT_DIRECTORY))) continue;
      await trim(join(folder, name)).catch((error: unknown) => this.log.error({ err: error, folder, name }, 'could not trim a log'));
    }
  }
}
