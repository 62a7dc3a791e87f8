import { within } from '@incus/base/within.js';
import { DirectLogFile, type LogFile } from '@incus/drivers/host/files/log-file.js';
import { LogProcess } from '@incus/drivers/host/files/log-process.js';
import { isPresent } from '@incus/drivers/host/lanes/files.js';
import { libc } from '@incus/drivers/host/libc.js';
import type { Settings } from '../core/config/settings.js';
import { createLog, type Log, STDERR } from '../core/log.js';

/** A log file that cannot be opened ends the start, if that is known so soon. */
const OPEN_MS = 1_000;

/** The log, the standard error and the exit of the daemon. None of them waits long for a disk or a pipe. */
export class ProcessOutput {
  private stderr: LogFile = new DirectLogFile(STDERR);

  /** @throws If the log file cannot be opened */
  async openLog(settings: Settings): Promise<Log> {
    const { sidecar } = settings.paths;
    if (!(await isPresent(sidecar))) return createLog(settings);
    const stderr = new LogProcess(sidecar, STDERR);
    const file = settings.logFile === undefined ? stderr : new LogProcess(sidecar, targetOf(settings.logFile));
    await within(OPEN_MS, file.open());
    this.stderr = stderr;
    process.once('exit', () => {
      file.close();
      stderr.close();
    });
    // Node would print them itself, and wait for that.
    process.removeAllListeners('warning').on('warning', (warning) => stderr.write(`(node:${process.pid}) ${warning.toString()}\n`));
    return createLog(settings, file);
  }

  /** @param message For standard error */
  exit(status: number, message?: string): never {
    if (message !== undefined) this.stderr.write(`${message}\n`);
    process.once('exit', () => libc().exitNow(status));
    process.exit(status);
  }

  /** Replaces this process by a new daemon with the same arguments and the same process ID. */
  startAgain(): never {
    process.once('exit', () => process.execve?.(process.execPath, [process.execPath, ...process.execArgv, ...process.argv.slice(1)]));
    process.exit(0);
  }
}

/** In the helper, the name of a descriptor would mean its own. */
function targetOf(path: string): string | number {
  if (path === '/dev/stdout') return 1;
  if (path === '/dev/stderr') return STDERR;
  const descriptor = /^\/(?:dev|proc\/self)\/fd\/(\d+)$/.exec(path)?.[1];
  return descriptor === undefined ? path : Number(descriptor);
}
