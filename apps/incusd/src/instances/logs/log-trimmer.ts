import { basename, dirname, join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { OUTPUT_DIRECTORY } from '@incus/drivers/instance/lxc/output-log.js';
import { isPresent, open, readdir, stat } from '@incus/drivers/host/lanes/files.js';
import { run } from '@incus/drivers/host/programs/process.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { InstanceLogs } from './instance-logs.js';

export const LOG_BYTES_MAX = 4 * 1024 ** 2;
const KEPT_BYTES = 1024 ** 2;
const PERIOD_MS = 60_000;
export const TRIM_NOTICE = '[incus: earlier lines were removed, at the limit for logs of instances]\n';

/** Keeps the end of a log that is too long. It stays the same file, because its writer has it open and appends. */
async function trim(path: string): Promise<void> {
  const stats = await ifPresent(stat(path));
  if (stats?.isFile() !== true || stats.size <= LOG_BYTES_MAX) return;
  // The console log of an application container is a part of its output log, which has its own limits.
  if (basename(path) === 'console.log' && (await isPresent(join(dirname(path), OUTPUT_DIRECTORY)))) return;
  const handle = await open(path, 'a+');
  try {
    const { buffer, bytesRead } = await handle.read({ buffer: Buffer.alloc(KEPT_BYTES), position: stats.size - KEPT_BYTES });
    await handle.truncate();
    await handle.writeFile(Buffer.concat([Buffer.from(TRIM_NOTICE), buffer.subarray(buffer.indexOf('\n') + 1, bytesRead)]));
  } finally {
    await handle.close();
  }
}

/** One run of `find` costs less than several file calls for each of hundreds of instances. */
const LONG_LOGS = ['-ignore_readdir_race', '-mindepth', '2', '-maxdepth', '2', '-name', '*.log', '-size', `+${LOG_BYTES_MAX}c`, '-print0'];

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
    const { paths } = this.settings;
    await this.logs.removeOrphans();
    const entries = (await ifPresent(readdir(paths.logs, { withFileTypes: true }))) ?? [];
    await this.trimEach(entries.filter(({ name }) => /^dnsmasq\..*\.log$/.test(name)).map(({ name }) => join(paths.logs, name)));
    const folders = new Set(entries.filter((entry) => entry.isDirectory()).map(({ name }) => name));
    if (folders.size === 0) return;
    const { exitCode, stdout, stderr } = await run(['find', '-H', paths.logs, paths.run, ...LONG_LOGS]);
    if (exitCode !== 0) this.log.warn({ stderr }, 'could not check the sizes of all logs');
    await this.trimEach(stdout.split('\0').filter((path) => folders.has(basename(dirname(path)))));
  }

  private async trimEach(paths: readonly string[]): Promise<void> {
    for (const path of paths) await trim(path).catch((error: unknown) => this.log.error({ err: error, path }, 'could not trim a log'));
  }
}
