import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { inspectProcess, type ProcessIdentity, signalProcess, startDetached } from '../../host/kernel/detached.js';
import { unmountBelow } from '../../host/disks/mount.js';
import { readRecord, writeRecord } from '../../host/files/record-file.js';
import { mkdir, readFile, rmdir } from '../../host/lanes/files.js';
import type { Lxcfs } from './lxc-config.js';
import { findLxcfs } from './lxc-host.js';
import type { LxcPaths } from './lxc-start.js';

const READY_WAIT_MS = 10_000;
const LOOK_MS = 5;

/**
 * An lxcfs process for one container, so that its crash affects no other. The host has its mount only during the start.
 * Afterwards the container holds the last mounts, so the process ends with the container, even while the daemon is stopped.
 */
export class OwnLxcfs {
  private readonly runFolder: string;
  private readonly logs: string;
  private readonly mountPoint: string;
  private readonly recordFile: string;

  constructor({ runDir, logDir, devicesDir }: LxcPaths, key: string) {
    this.runFolder = join(runDir, key);
    this.logs = join(logDir, key);
    this.mountPoint = join(devicesDir, key, 'lxcfs');
    this.recordFile = join(this.runFolder, 'lxcfs.json');
  }

  /** @throws Fault. The caller cleans up with {@link end}. */
  async mountedFor(start: (lxcfs: Lxcfs) => Promise<void>): Promise<void> {
    await this.end();
    await unmountBelow(this.mountPoint);
    for (const directory of [this.runFolder, this.logs]) await mkdir(directory, { recursive: true, mode: 0o700 });
    await mkdir(this.mountPoint, { recursive: true, mode: 0o711 });
    await start(await this.launch());
    await unmountBelow(this.mountPoint);
    await rmdir(this.mountPoint);
  }

  /** For a start that failed or was interrupted. Safe to repeat. */
  async end(): Promise<void> {
    const recorded = await readRecord<ProcessIdentity>(this.recordFile);
    if (recorded !== undefined) signalProcess(recorded, 'SIGKILL');
  }

  private async launch(): Promise<Lxcfs> {
    const log = join(this.logs, 'lxcfs.log');
    const options = process.env['LXCFS_OPTS']?.match(/\S+/g) ?? [];
    const { pid, exited } = await startDetached(['lxcfs', '-f', '-p', join(this.runFolder, 'lxcfs.pid'), ...options, this.mountPoint], log);
    const found = inspectProcess(pid);
    if (found !== undefined)
      await writeRecord(this.recordFile, { pid, startTicks: found.startTicks }).catch((error: unknown) => {
        signalProcess(found, 'SIGKILL');
        throw error;
      });
    let how: string | undefined;
    void exited.then((status) => (how = status));
    for (const deadline = Date.now() + READY_WAIT_MS; ; await pause(LOOK_MS)) {
      const lxcfs = await findLxcfs([this.mountPoint]);
      if (lxcfs !== undefined) return lxcfs;
      if (how === undefined && Date.now() <= deadline) continue;
      const reason = (await readFile(log, 'utf8')).trim().split('\n').at(-1) ?? '';
      throw new Fault('internal', `Failed to run lxcfs for the instance: ${how ?? 'no answer'}${reason && `: ${reason}`}`);
    }
  }
}
