import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { killRecorded } from '../../host/helpers/helper-record.js';
import { launchDetached, withLastLine } from '../../host/helpers/launch.js';
import { unmountBelow } from '../../host/disks/mount.js';
import { mkdir, rmdir } from '../../host/lanes/files.js';
import type { Lxcfs } from './lxc-config.js';
import { findLxcfs } from './lxc-host.js';
import type { LxcPaths } from './lxc-start.js';

/** @param runFolder Of the container. */
export const lxcfsRecordOf = (runFolder: string): string => join(runFolder, 'lxcfs.process');

/**
 * An lxcfs process for one container, so that its crash affects no other. The host has its mount only during the start.
 * Afterwards the container holds the last mounts, so the process ends with the container, even while the daemon is stopped.
 */
export class OwnLxcfs {
  private readonly runFolder: string;
  private readonly logs: string;
  private readonly mountPoint: string;

  constructor({ runDir, logDir, devicesDir }: LxcPaths, key: string) {
    this.runFolder = join(runDir, key);
    this.logs = join(logDir, key);
    this.mountPoint = join(devicesDir, key, 'lxcfs');
  }

  /** @throws Fault. The caller cleans up with {@link end}. */
  async mountedFor(start: (lxcfs: Lxcfs | undefined) => Promise<void>): Promise<void> {
    this.end();
    await unmountBelow(this.mountPoint);
    for (const directory of [this.runFolder, this.logs]) await mkdir(directory, { recursive: true, mode: 0o700 });
    await mkdir(this.mountPoint, { recursive: true, mode: 0o711 });
    await this.launch();
    await start(await findLxcfs([this.mountPoint]));
    await unmountBelow(this.mountPoint);
    await rmdir(this.mountPoint);
  }

  /** For a start that failed or was interrupted. Safe to repeat. */
  end(): void {
    killRecorded(lxcfsRecordOf(this.runFolder));
  }

  private async launch(): Promise<void> {
    const options = process.env['LXCFS_OPTS']?.match(/\S+/g) ?? [];
    await launchDetached(['lxcfs', '-f', '-p', join(this.runFolder, 'lxcfs.pid'), ...options, this.mountPoint], {
      log: join(this.logs, 'lxcfs.log'),
      record: lxcfsRecordOf(this.runFolder),
      isReady: async () => (await findLxcfs([this.mountPoint])) !== undefined,
      failure: (how, output) => new Fault('internal', `Failed to run lxcfs for the instance: ${withLastLine(how, output)}`),
    });
  }
}
