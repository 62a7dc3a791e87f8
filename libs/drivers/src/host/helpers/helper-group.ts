import { join } from 'node:path';
import { Locks } from '@incus/base/locks.js';
import { joinGroups, readGroup, removeWhenEmpty, writeGroup } from '../kernel/cgroup.js';
import { existsSync } from '../lanes/blocking.js';
import { mkdir } from '../lanes/files.js';

const CGROUPS = '/sys/fs/cgroup';
/** Swap comes first, because a lower memory limit would move pages there. */
const LIMITS = ['memory.swap.max', 'memory.max', 'memory.high', 'cpu.max', 'cpu.weight', 'cpuset.cpus', 'io.max', 'io.weight'] as const;

/** Gives the content of a cgroup file. Undefined leaves it as it is. */
type LimitSource = (file: (typeof LIMITS)[number]) => string | undefined | Promise<string | undefined>;

const dirOf = (key: string): string => join(CGROUPS, `incus.helpers.${key}`);

/** A write takes one line. The limits of a disk stay until they are lifted. */
function linesToWrite(file: string, present: string, wanted: string): string[] {
  if (file !== 'io.max') return wanted.split('\n');
  const disks = (text: string): string[] => text.match(/^\S+/gm) ?? [];
  const lifted = disks(present).filter((disk) => !disks(wanted).includes(disk));
  return [...lifted.map((disk) => `${disk} rbps=max wbps=max riops=max wiops=max`), ...(wanted.match(/.+/g) ?? [])];
}

/** With cgroup v2, the group for the helpers of one guest. It is beside the guest, which can neither see nor freeze it (decision 137). */
export class HelperGroup {
  private readonly dir: string;
  private readonly lock = new Locks();

  constructor(
    key: string,
    private readonly limitOf: LimitSource,
  ) {
    this.dir = dirOf(key);
  }

  /** Moves a process and its children. Does nothing without cgroup v2. */
  async join(pid: number): Promise<void> {
    if (process.getuid?.() !== 0 || !existsSync(join(CGROUPS, 'cgroup.controllers'))) return;
    await mkdir(this.dir, { recursive: true });
    await this.followLimits();
    await joinGroups(pid, [this.dir]);
  }

  /** Does nothing before the first helper has joined, nor for a controller that the host lacks. */
  async followLimits(): Promise<void> {
    if (!existsSync(this.dir)) return;
    await this.lock.run('', async () => {
      for (const file of LIMITS) {
        const [present, wanted] = await Promise.all([readGroup(this.dir, file), this.limitOf(file)]);
        if (present === undefined || wanted === undefined || present === wanted) continue;
        for (const line of linesToWrite(file, present, wanted)) await writeGroup(this.dir, file, `${line}\n`);
      }
    });
  }
}

/** Call when the guest has stopped. */
export async function removeHelperGroup(key: string): Promise<void> {
  if (existsSync(dirOf(key))) await removeWhenEmpty([dirOf(key)]);
}
