import { parseCpuLimit } from '@incus/api/instance-limits.js';
import { Fault, faultFrom } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { cpusOfNodes } from '../../host/numa-nodes.js';
import { runOk } from '../../host/process.js';
import type { DiskSpec } from '../disk.js';
import type { InstanceSpec } from '../driver.js';
import { formatCpuset } from '../lxc/cpu-assignment.js';
import { setMemory } from './machine-memory.js';
import { isLimited, throttleOf } from './qemu-disks.js';
import { deviceId, nodeName, otherNode } from './qemu-names.js';
import type { QemuHost } from './qemu-host.js';
import type { QmpClient } from './qmp-client.js';
import type { RunningMachine } from './running-machine.js';

/** A place for a processor: filled when it has a path. */
interface CpuPlace {
  readonly type: string;
  readonly props: Readonly<Record<string, number>>;
  readonly 'qom-path'?: string;
}

/** CPUs of the host that the guest may use. With `balanced` nodes, machines take turns by their ids. */
export function cpusFor({ id, config }: Pick<InstanceSpec, 'id' | 'config'>, { cpus, numaNodes }: QemuHost): readonly number[] {
  const nodes = [...numaNodes].filter(([, on]) => on.length > 0).map(([node]) => node);
  const limit = config['limits.cpu.nodes'];
  const chosen = limit === 'balanced' ? (nodes[id % nodes.length] ?? '') : (limit ?? '');
  return cpusOfNodes(String(chosen), numaNodes, []) ?? cpus;
}

/**
 * Gives a running guest as many processors as `limits.cpu` says, and each its own of the host where that names some.
 * An emulated guest keeps those that it has until its next start.
 * @throws Fault `invalid` for more than QEMU has places for
 */
export async function setCpus(monitor: QmpClient, spec: InstanceSpec, host: QemuHost): Promise<void> {
  const limit = spec.config['limits.cpu'];
  const parsed = parseCpuLimit(limit);
  const wanted = parsed === undefined ? 1 : parsed.kind === 'count' ? parsed.count : parsed.cpus.length;
  // The first to be plugged in is the last here.
  const places = (await monitor.run<readonly CpuPlace[]>('query-hotpluggable-cpus')).toReversed();
  if (wanted > places.length)
    throw new Fault('invalid', `Cannot allocate more CPUs than available: ${places.length} while the instance runs. Stop it for more`);
  const present = places.filter((place) => place['qom-path'] !== undefined);
  const free = places.filter((place) => place['qom-path'] === undefined);
  // QEMU 7.2 hangs when a processor goes that it emulates.
  const canRemove = host.accelerator === 'kvm';
  const removable = canRemove ? present.toReversed() : [];
  for (const { type, props } of free.slice(0, Math.max(0, wanted - present.length)))
    await monitor.run('device_add', { driver: type, id: `cpu-${Object.values(props).join('-')}`, ...props });
  const tooMany = Math.max(0, present.length - wanted);
  for (const place of removable.slice(0, tooMany)) await monitor.run('device_del', { id: place['qom-path'] });
  await pinCpus(monitor, limit, cpusFor(spec, host));
}

/** On some buses the disk belongs to a part of the device, whose name only QEMU knows. */
export async function limitDisk(monitor: QmpClient, { device, limits }: DiskSpec): Promise<void> {
  const disks =
    await monitor.run<readonly { readonly qdev?: string; readonly inserted?: { readonly 'node-name': string } }[]>('query-block');
  const nodes = [nodeName(device), otherNode(nodeName(device))];
  const id = disks.find(({ inserted }) => nodes.includes(inserted?.['node-name'] ?? ''))?.qdev ?? deviceId(device);
  await monitor.run('block_set_io_throttle', { id, ...throttleOf(limits) });
}

/** What QEMU has no options for. */
export async function setFirstLimits({ monitor, process }: RunningMachine, spec: InstanceSpec, host: QemuHost): Promise<void> {
  for (const disk of spec.disks ?? []) if (isLimited(disk.limits)) await limitDisk(monitor, disk);
  if (spec.config['limits.disk.priority']) await setDiskPriority(process.pid, spec);
  const { 'limits.cpu': cpus, 'limits.cpu.nodes': nodes = '' } = spec.config;
  if (parseCpuLimit(cpus)?.kind === 'set' || nodes !== '') await pinCpus(monitor, cpus, cpusFor(spec, host));
}

/** For a guest whose memory was restored. @param keys The limits that have changed since it was saved. */
export async function catchUpLimits(monitor: QmpClient, spec: InstanceSpec, host: QemuHost, keys: readonly string[]): Promise<void> {
  try {
    if (keys.includes('limits.memory')) await setMemory(monitor, spec, host);
    if (keys.includes('limits.cpu')) await setCpus(monitor, spec, host);
  } catch (error) {
    throw faultFrom(`The saved state cannot take the new ${keys.join(' and ')}. Undo the change, or start with --stateless`, error);
  }
}

/** Makes a running guest follow the `limits.*` keys that have changed. */
export async function changeLimits(
  { monitor, process }: RunningMachine,
  host: QemuHost,
  [before, after]: readonly [InstanceSpec, InstanceSpec],
  undo: Undo,
): Promise<void> {
  const follow = async (keys: readonly string[], set: (spec: InstanceSpec) => Promise<void>): Promise<void> => {
    if (keys.every((key) => before.config[key] === after.config[key])) return;
    undo.add(`restore ${keys.join(' and ')}`, () => set(before));
    await set(after);
  };
  await follow(['limits.disk.priority'], (spec) => setDiskPriority(process.pid, spec));
  await follow(['limits.memory'], (spec) => setMemory(monitor, spec, host));
  await follow(['limits.cpu', 'limits.cpu.nodes'], (spec) => setCpus(monitor, spec, host));
}

/** One of the host's for each of the guest's, where `limits.cpu` names them; else any of them. */
async function pinCpus(monitor: QmpClient, limit: string | undefined, hostCpus: readonly number[]): Promise<void> {
  const parsed = parseCpuLimit(limit);
  const threads = await monitor.run<readonly { readonly 'thread-id': number }[]>('query-cpus-fast');
  for (const [index, thread] of threads.entries()) {
    const own = parsed?.kind === 'set' ? [parsed.cpus[index % parsed.cpus.length] ?? 0] : hostCpus;
    await runOk(['taskset', '-c', '-p', formatCpuset(own), String(thread['thread-id'])]);
  }
}

/** The weight of QEMU on the host's disks, for I/O schedulers that know priorities. */
async function setDiskPriority(processId: number, { config }: Pick<InstanceSpec, 'config'>): Promise<void> {
  // From 7, the lowest, to 0. The default of the key gives the kernel's default.
  const level = Math.round((10 - Number(config['limits.disk.priority'] || '5')) * 0.7);
  // QEMU leads a process group of its own, which has all its threads.
  await runOk(['ionice', '--class', 'best-effort', '--classdata', String(level), '--pgid', String(processId)]);
}
