/** File systems that the operator can stall: two for each member, and one for the shared pool. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import { freezingDisk, type StallingDisk } from '../fixtures/stalls/stalling-disks.js';
import { MEMBERS } from './world.js';

export interface Stall {
  readonly disk: 'local pools' | 'shared pool' | 'system disk';
  readonly member: string;
  readonly afterMs: number;
  readonly forMs: number;
}

/** @returns Undefined if this host can stall a disk. */
export async function whyNoStalls(): Promise<string | undefined> {
  if (process.getuid?.() !== 0) return 'they need root';
  let disk: StallingDisk | undefined;
  try {
    disk = freezingDisk();
    disk.stall();
    return undefined;
  } catch (error) {
    return `they need loop devices, ext4 and fsfreeze: ${messageOf(error)}`;
  } finally {
    await disk?.dispose();
  }
}

export class Disks {
  private readonly disks = new Map<string, StallingDisk>();
  private readonly binds: string[] = [];

  /** Call it before the members get their own mount namespaces. */
  static async make(sharedSource: string): Promise<Disks> {
    const disks = new Disks();
    try {
      disks.bind(disks.of('shared pool', ''), sharedSource);
      for (const member of MEMBERS) disks.bind(disks.of('local pools', member), join(disks.directoryOf(member), 'storage-pools'));
      return disks;
    } catch (error) {
      await disks.dispose();
      throw error;
    }
  }

  of(kind: Stall['disk'], member: string): StallingDisk {
    const key = kind === 'shared pool' ? kind : `${kind} of ${member}`;
    const disk = this.disks.get(key) ?? freezingDisk();
    this.disks.set(key, disk);
    return disk;
  }

  /** The member's INCUS_DIR. */
  directoryOf(member: string): string {
    return join(this.of('system disk', member).path, 'incus');
  }

  async dispose(): Promise<void> {
    // A daemon that was discarded has taken its mount with it.
    for (const path of this.binds) spawnSync('umount', ['--lazy', path]);
    for (const disk of this.disks.values()) await disk.dispose();
  }

  /** Of a subdirectory, which has no `lost+found`. */
  private bind(disk: StallingDisk, target: string): void {
    const source = join(disk.path, 'content');
    for (const path of [source, target]) mkdirSync(path, { recursive: true, mode: 0o711 });
    execFileSync('mount', ['--bind', source, target]);
    this.binds.push(target);
  }
}
