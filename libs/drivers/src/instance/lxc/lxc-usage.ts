import { type CgroupLayout, type ContainerGroups, controllerDir } from '../../host/kernel/cgroup.js';
import {
  numberIn,
  type PhysicalDevices,
  readKernelFile,
  type Traffic,
  trafficIn,
  type UsageReading,
} from '../../host/usage/usage-counters.js';
import { hasOtherEnd, hostSideTraffic } from '../nics/nic-traffic.js';
import type { NicSpec } from '../spec/nic.js';

/** A container can create any number of interfaces. This is enough for the first 500. */
const INTERFACES_BYTES_MAX = 64 * 1024;

type CgroupUsage = Omit<UsageReading, keyof Traffic>;

/** Reads three files of a container's cgroups, of either version. */
export function cgroupUsage(layout: CgroupLayout, groups: ContainerGroups, physical: Pick<PhysicalDevices, 'isDisk'>): CgroupUsage {
  const isV1 = (controller: string): boolean => layout.controllers.get(controller)?.version === 'v1';
  const read = (controller: string, file: string): string | undefined => {
    const dir = controllerDir(layout, groups, controller);
    return dir === undefined ? undefined : readKernelFile(`${dir}/${file}`);
  };
  const io = isV1('blkio') ? read('blkio', 'blkio.throttle.io_service_bytes_recursive') : read('io', 'io.stat');
  const ofDisks = (pattern: RegExp): Map<string, number> | undefined =>
    io === undefined
      ? undefined
      : new Map(
          [...io.matchAll(pattern)].flatMap(([, disk = '', bytes]) => (physical.isDisk(disk) ? [[disk, Number(bytes)] as const] : [])),
        );
  return {
    cpuSeconds: isV1('cpuacct')
      ? numberIn(read('cpuacct', 'cpuacct.usage'), /^(\d+)/, 1e-9)
      : numberIn(read('cpuacct', 'cpu.stat'), /^usage_usec (\d+)$/m, 1e-6),
    memoryBytes: numberIn(read('memory', isV1('memory') ? 'memory.usage_in_bytes' : 'memory.current'), /^(\d+)/),
    readBytes: ofDisks(/(\d+:\d+) (?:Read |rbytes=)(\d+)/g),
    writtenBytes: ofDisks(/(\d+:\d+) (?:Write |rbytes=\d+ wbytes=)(\d+)/g),
  };
}

/** Only that of its NIC devices: interfaces that the container has made itself carry the same bytes. */
export function containerTraffic(pid: number, nics: readonly NicSpec[]): Traffic {
  const traffic = hostSideTraffic(nics.filter(({ kind }) => hasOtherEnd(kind)));
  const inside = new Set(nics.filter(({ kind }) => !hasOtherEnd(kind)).map(({ name }) => name));
  if (inside.size === 0) return traffic;
  const own = trafficIn(readKernelFile(`/proc/${pid}/net/dev`, INTERFACES_BYTES_MAX) ?? '', (name) => inside.has(name));
  return {
    receivedBytes: new Map([...traffic.receivedBytes, ...own.receivedBytes]),
    sentBytes: new Map([...traffic.sentBytes, ...own.sentBytes]),
  };
}
