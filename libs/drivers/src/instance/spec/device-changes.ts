import { invalid } from '@incus/base/fault.js';
import type { DiskSpec } from './disk.js';
import { byDepth, type HostPathSpec } from './mount.js';
import type { NicSpec, VmNicSpec } from './nic.js';

/** The difference between the devices of two specs, as a running instance would notice it. */
export interface DeviceChanges<T> {
  readonly removed: readonly T[];
  readonly added: readonly T[];
  /** Same device, changed in a way that needs no removal. */
  readonly adjusted: readonly (readonly [before: T, after: T])[];
}

/** For devices that are replaced after any change. */
export function replacements<T>(
  before: readonly T[],
  after: readonly T[],
  keyOf = (one: T): string => JSON.stringify(one),
): Pick<DeviceChanges<T>, 'removed' | 'added'> {
  const had = new Set(before.map(keyOf));
  const wanted = new Set(after.map(keyOf));
  return { removed: before.filter((one) => !wanted.has(keyOf(one))), added: after.filter((one) => !had.has(keyOf(one))) };
}

/** These settings of a mount apply at the next start: the guest would lose its mount, and the content of a tmpfs. */
const AT_NEXT_START: ReadonlySet<string> = new Set(['owners', 'missing', 'bytes', 'defaults', 'chosen', 'idmap', 'createsSource']);

/** Removed deepest first, added in the order given. */
export function mountChanges<T extends HostPathSpec>(before: readonly T[], after: readonly T[]): DeviceChanges<T> {
  const keyOf = (mount: T): string => JSON.stringify(mount, (key, value: unknown) => (AT_NEXT_START.has(key) ? undefined : value));
  const { removed, added } = replacements(before, after, keyOf);
  return { removed: removed.toSorted((a, b) => byDepth(b, a)), added, adjusted: [] };
}

/** A NIC is replaced when its name, host name or MAC address changes. A Linux bridge, MTU and routes are changed in place. */
export function nicChanges<T extends VmNicSpec>(before: readonly T[], after: readonly T[]): DeviceChanges<T> {
  const same = (a: T, b: T): boolean =>
    a.device === b.device &&
    a.kind === b.kind &&
    a.bus === b.bus &&
    a.name === b.name &&
    a.hostName === b.hostName &&
    a.hwaddr === b.hwaddr &&
    JSON.stringify([a.vlans, a.routed, a.parentVlan, a.portAddress]) === JSON.stringify([b.vlans, b.routed, b.parentVlan, b.portAddress]) &&
    JSON.stringify(a.addressing) === JSON.stringify(b.addressing) &&
    JSON.stringify(a.switchPort) === JSON.stringify(b.switchPort) &&
    // The parent of a NIC without a host side is set only when the NIC is created.
    (hasHostSide(a) ||
      (a.parent === b.parent && a.mode === b.mode && JSON.stringify(a.virtualFunction) === JSON.stringify(b.virtualFunction)));
  const adjusted = after.flatMap((nic) => {
    const old = before.find((candidate) => same(candidate, nic));
    return old === undefined || JSON.stringify(old) === JSON.stringify(nic) ? [] : [[old, nic] as const];
  });
  return {
    removed: before.filter((nic) => !after.some((other) => same(nic, other))),
    added: after.filter((nic) => !before.some((other) => same(nic, other))),
    adjusted,
  };
}

/** The parent that the kernel attaches a NIC to. Open vSwitch attaches its ports itself. */
export const kernelParent = ({ parent, switchPort }: NicSpec): string | undefined => (switchPort === undefined ? parent : undefined);

export const hostMtuOf = ({ hostMtu, mtu }: NicSpec): number | undefined => hostMtu ?? mtu;

/** Whether the NIC has a veth or tap device on the host. */
export const hasHostSide = ({ kind }: Pick<NicSpec, 'kind'>): boolean => kind === 'bridged' || kind === 'p2p' || kind === 'routed';

/**
 * Only the limits of a disk change while it is there. The guest cannot do without its root disk, whose other options apply at the next
 * start.
 * @throws Fault `invalid`: the root disk has a different name
 */
export function diskChanges(before: readonly DiskSpec[], after: readonly DiskSpec[]): DeviceChanges<DiskSpec> {
  const [was, becomes] = [before, after].map((disks) => disks.find(({ isOwn }) => isOwn === true)?.device);
  if (was !== becomes)
    throw invalid(`The root disk cannot be renamed from "${was}" to "${becomes}" while the instance runs. Stop it first`);
  const identity = (disk: DiskSpec): string => (disk.isOwn === true ? 'root' : JSON.stringify(unlimited(disk)));
  const [had, has] = [new Map(before.map((disk) => [identity(disk), disk])), new Set(after.map(identity))];
  return {
    removed: before.filter((disk) => !has.has(identity(disk))),
    added: after.filter((disk) => !had.has(identity(disk))),
    adjusted: after.flatMap((disk) => {
      const old = had.get(identity(disk));
      return old === undefined || JSON.stringify(old.limits) === JSON.stringify(disk.limits) ? [] : [[old, disk] as const];
    }),
  };
}

/** Leaves out the fields whose change needs no replug. The boot priority matters only at the next boot. */
const unlimited = (disk: DiskSpec): DiskSpec => ({ ...disk, limits: {}, bootPriority: 0 });
