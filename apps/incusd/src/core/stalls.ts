/** Keeps what all pools share, such as lists, slots and loops, from waiting for one stalled disk (decision 90). */
import type { Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isLaneFault, LATE_MS, type Lane, type LaneName } from '@incus/drivers/host/lanes/lane.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';

/** A pool, a volume in it, or a path of the host. */
export interface Disk {
  readonly pool?: string;
  readonly project?: string;
  readonly name?: string;
  readonly source?: string;
}

export function disksOf(instance: Pick<InstanceRecord, 'project' | 'name' | 'expandedDevices'> | undefined): Disk[] {
  if (instance === undefined) return [];
  return Object.values(instance.expandedDevices).flatMap(({ type, pool, source }): Disk[] => {
    if (type !== 'disk') return [];
    if (!pool) return [{ source }];
    if (!source) return [{ pool, project: instance.project, name: instance.name }];
    // A project may use the volumes of the default project.
    return [instance.project, 'default'].map((project) => ({ pool, project, name: source.split('/', 1)[0] }));
  });
}

export const hostPathOf = ({ pool, source }: Disk): string | undefined => (!pool && source?.startsWith('/') ? source : undefined);

function isVolume({ pool, project, name }: Disk, path: string): boolean {
  const [parent, , diskName] = path.split('/');
  return parent === pool && (diskName === `${project}_${name}` || (project === 'default' && diskName === name));
}

export function isOn(disk: Disk, { kind, name }: LaneName): boolean {
  if (kind === 'volume' && disk.pool) return isVolume(disk, name);
  const path = hostPathOf(disk);
  const own = path === undefined ? { kind: 'pool', name: disk.pool } : lanes.lastOf(path);
  return kind !== 'system' && own?.kind === kind && own.name === name;
}

function silentLanes(disks: readonly Disk[]): Lane[] {
  return lanes.silent.filter((lane) => disks.some((disk) => isOn(disk, lane)));
}

/** Names one of the disks that is late or stalled. */
export const silenceOf = (disks: readonly Disk[]): Fault | undefined => silentLanes(disks)[0]?.fault;

/** Names one of the disks that is stalled. */
export const stallOf = (disks: readonly Disk[]): Fault | undefined => silentLanes(disks).find(({ state }) => state === 'stalled')?.fault;

/** Names one of the disks whose lane refuses calls. */
export const refusalOf = (disks: readonly Disk[]): Fault | undefined => silentLanes(disks).find(({ isClosed }) => isClosed)?.fault;

function onFault(find: () => Fault | undefined, listener: (fault: Fault) => void): () => void {
  const check = (): void => {
    const fault = find();
    if (fault !== undefined) listener(fault);
  };
  check();
  return lanes.watch(check);
}

async function untilFault<T>(find: () => Fault | undefined, work: Promise<T>): Promise<T> {
  let unwatch = (): void => undefined;
  try {
    return await Promise.race([work, new Promise<never>((_, reject) => (unwatch = onFault(find, reject)))]);
  } finally {
    unwatch();
  }
}

/** Calls `listener` if one of the disks is stalled, now or later. @returns A function that ends this */
export const onStall = (disks: readonly Disk[], listener: () => void): (() => void) => onFault(() => stallOf(disks), listener);

/** Stops waiting for work whose disk is stalled. The work itself continues, with its locks. @throws Fault `unavailable` then */
export const untilStalled = <T>(disks: readonly Disk[], work: Promise<T>): Promise<T> => untilFault(() => stallOf(disks), work);

/** As {@link untilStalled}, as soon as a disk is late. */
export const untilLate = <T>(disks: readonly Disk[], work: Promise<T>): Promise<T> => untilFault(() => silenceOf(disks), work);

/** As {@link untilStalled}, but the work does not begin on a disk that is stalled already. */
export async function unlessStalled<T>(disks: readonly Disk[], work: () => Promise<T>): Promise<T> {
  const stall = stallOf(disks);
  if (stall !== undefined) throw stall;
  return untilStalled(disks, work());
}

/** Resolves when none of the disks is late or stalled. */
export function untilAnswering(disks: readonly Disk[]): Promise<void> {
  return new Promise((resolve) => {
    const check = (): void => {
      if (silentLanes(disks).length > 0) return;
      unwatch();
      resolve();
    };
    const unwatch = lanes.watch(check);
    check();
  });
}

/** For a figure that a list can do without. @returns Undefined if the pool is late */
export async function ifAnswering<T>(disk: Disk & { readonly pool: string }, read: () => Promise<T>): Promise<T | undefined> {
  if (silenceOf([disk]) !== undefined) return undefined;
  try {
    // The pool's own lane probes during the wait. A volume with a file system of its own can be late alone.
    return await untilLate([disk], lanes.ofPool(disk.pool)?.unlessSilent(LATE_MS, read) ?? read());
  } catch (error) {
    if (isLaneFault(error)) return undefined;
    throw error;
  }
}
