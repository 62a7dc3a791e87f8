import { z } from 'zod';
import { isTrue } from '@incus/api/values/go-text.js';
import { cpuCount, parseCpuLimit } from '@incus/api/instances/instance-limits.js';
import { SysTree } from '../../../host/resources/sys-tree.js';
import type { RunningCpu } from '../../capabilities/cpu-features.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { hostFlags, type PluggedCpu, requireFlags, runningFlags } from './cpu-flags.js';
import { isHostModel, parseCpuOption, withSameFlags } from './cpu-option.js';
import { nodesFor, nodesWithMemory, type Pin, pinsOf, requireNodes, shapeOf } from './cpu-placement.js';
import { type GuestNode, guestNodesFor, presentNodes } from './numa-nodes.js';
import { hasRawMemory, memoryOf } from './vm-memory.js';
import type { QemuHost } from '../host/qemu-host.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { readFile } from '../../../host/lanes/files.js';
import { presentHardware } from './guest-hardware.js';

/** A CPU as `device_add` takes it. */
interface CpuDevice {
  readonly driver: string;
  /** Such as `core-id`. */
  readonly place: Readonly<Record<string, number>>;
}

/** The CPUs of a VM. Earlier versions saved `cpus` and `maxcpus` only, and ignore the rest. */
export interface Topology {
  /** How many are plugged in. */
  readonly cpus: number;
  /** How many can be. Default: no more. */
  readonly maxcpus?: number | undefined;
  /** Default: one socket, in which each CPU is a core. */
  readonly sockets?: number | undefined;
  readonly cores?: number | undefined;
  readonly threads?: number | undefined;
  /** Those of `cpus` that come after an empty place: a guest may release a CPU and keep a later one. */
  readonly afterGap?: readonly CpuDevice[] | undefined;
  /** The value of `-cpu` that the VM ran with. Undefined for a VM that boots. */
  readonly model?: string | undefined;
  /** The flags that it had then. */
  readonly flags?: readonly string[] | undefined;
  /** The NUMA nodes that the guest sees, if there are several. */
  readonly nodes?: readonly GuestNode[] | undefined;
  /** For each of `nodes`, or for all memory: the host's nodes that it is bound to. Each host decides this, so it is not saved. */
  readonly hostNodes?: readonly (readonly number[])[] | undefined;
}

const count = z.int().nonnegative();

/** Saved state may come with a backup: no value can add an option to QEMU's command line, or a device other than a CPU. */
export const TopologySchema: z.ZodType<Topology> = z.object({
  cpus: count,
  maxcpus: count,
  sockets: count.optional(),
  cores: count.optional(),
  threads: count.optional(),
  afterGap: z
    .array(z.object({ driver: z.string().regex(/^[\w.-]+-x86_64-cpu$/), place: z.record(z.string().regex(/^[a-z]+-id$/), count) }))
    .optional(),
  model: z
    .string()
    .regex(/^\w[^\0]*$/)
    .optional(),
  flags: z.array(z.string().regex(/^[\w.-]+$/)).optional(),
  nodes: z
    .array(z.object({ bytes: count, cpus: z.array(count) }))
    .min(2)
    .optional(),
});

/** More than any guest gets by default, and few enough for every firmware. */
const CPUS_MAX = 64;

export const cpusAtBoot = ({ config }: Pick<VmSpec, 'config'>): number => cpuCount(parseCpuLimit(config['limits.cpu'])) ?? 1;

/** QEMU can add and remove the CPUs of a running guest on x86 only. */
export const canPlugCpus = ({ architecture }: Pick<VmSpec, 'architecture'>): boolean => architecture === 'x86_64';

/**
 * The CPUs that QEMU starts with on this host.
 * @param saved Of a VM that resumes from saved state or a live migration.
 * @throws Fault `invalid` for a CPU, a NUMA node or a flag that the host lacks
 */
export async function topologyOf(spec: VmSpec, host: QemuHost, saved: Topology | undefined, tree = new SysTree()): Promise<Topology> {
  const pins = await pinsOf(spec, host, tree);
  const topology = saved === undefined ? toBoot(spec, host, pins) : await toResume(spec, host, saved);
  const near = (cpus?: readonly number[]): readonly number[] =>
    pins === undefined
      ? nodesFor(spec, host)
      : pins.flatMap(({ node }, index) => (node !== undefined && (cpus?.includes(index) ?? true) ? [node] : []));
  const wanted = topology.nodes?.map(({ cpus }) => near(cpus)) ?? [near()];
  if (wanted.flat().length === 0) return topology;
  const usable = await nodesWithMemory(tree);
  return { ...topology, hostNodes: wanted.map((nodes) => usable.filter((node) => nodes.includes(node))) };
}

function toBoot(spec: VmSpec, host: QemuHost, pins: readonly Pin[] | undefined): Topology {
  requireNodes(spec, host);
  const limit = parseCpuLimit(spec.config['limits.cpu']);
  const cpus = cpusAtBoot(spec);
  if (limit?.kind === 'topology') return { cpus, sockets: limit.sockets, cores: limit.cores, threads: limit.threads };
  if (pins === undefined) return canPlugCpus(spec) ? { cpus, maxcpus: Math.max(cpus, Math.min(host.cpus.length, CPUS_MAX)) } : { cpus };
  if (spec.bootsAsFirstRelease === true) return { cpus };
  // QEMU would merge the operator's topology with that of the pins, and refuse the result.
  if (/\[smp-opts\b/.test(spec.config['raw.qemu.conf'] ?? '') || /(^|\s)-smp\s/.test(spec.config['raw.qemu'] ?? '')) return { cpus };
  const memory = { bytes: memoryOf(spec, host), hasHugePages: isTrue(spec.config['limits.memory.hugepages']) };
  const nodes = spec.architecture === 'x86_64' && !hasRawMemory(spec) ? guestNodesFor(pins, memory, host) : undefined;
  return { cpus, ...shapeOf(pins), nodes };
}

async function toResume(spec: VmSpec, host: QemuHost, saved: Topology): Promise<Topology> {
  const { model = 'host', flags, cpus, maxcpus } = saved;
  const topology = { ...saved, model, maxcpus: !canPlugCpus(spec) && maxcpus === cpus ? undefined : maxcpus };
  // The vector lengths of arm64 depend on each other, and cannot be switched off one by one.
  if (flags === undefined || spec.architecture !== 'x86_64') return topology;
  const here = await hostFlags(host);
  // QEMU does not start with a flag that is newer than it is. `requireSameCpu` finds those that only the hardware lacks.
  if (flags.some((flag) => !here.known.has(flag))) requireFlags(flags, here.offered);
  return { ...topology, model: withSameFlags(model, flags, here) };
}

/** Physical address bits of a named CPU model, whatever the host has. */
const MODEL_ADDRESS_BITS = 40;

/** The host with as many address bits as a VM that boots can use. */
export const addressableBy = ({ cpuModel }: VmSpec, host: QemuHost): QemuHost =>
  isHostModel(cpuModel?.baseline ?? 'host') ? host : { ...host, addressBits: Math.min(host.addressBits, MODEL_ADDRESS_BITS) };

/** The property `smp` of QEMU's machine. */
export interface Places {
  readonly maxcpus: number;
  readonly sockets: number;
  readonly cores: number;
  readonly threads: number;
}

export const placesOf = (monitor: QmpClient): Promise<Places> => monitor.run<Places>('qom-get', { path: '/machine', property: 'smp' });

/** In the guest's order; QEMU lists them as they were plugged in. Unlike `query-hotpluggable-cpus`, this works on arm64 too. */
export const pluggedCpus = async (monitor: QmpClient): Promise<readonly PluggedCpu[]> =>
  (await monitor.run<readonly PluggedCpu[]>('query-cpus-fast')).toSorted((a, b) => a['cpu-index'] - b['cpu-index']);

/** The CPUs that a running VM has now. All of it is read from QEMU, which an earlier version may have started. */
export async function presentTopology(monitor: QmpClient): Promise<Topology> {
  // First and alone: this does not wait for a QEMU that hangs.
  const flags = await runningFlags(monitor);
  const [cpus, { maxcpus, sockets, cores, threads }, nodes] = await Promise.all([
    pluggedCpus(monitor),
    placesOf(monitor),
    presentNodes(monitor),
  ]);
  const deviceOf = async ({ 'qom-path': path, props }: PluggedCpu): Promise<CpuDevice> => ({
    driver: await monitor.run<string>('qom-get', { path, property: 'type' }),
    place: props,
  });
  const afterGap = await Promise.all(cpus.filter((cpu, position) => cpu['cpu-index'] !== position).map(deviceOf));
  return { cpus: cpus.length, maxcpus, sockets, cores, threads, afterGap, nodes, flags, model: await cpuOptionOf(cpus[0]) };
}

/** The first `-cpu` of the command line. A later one comes from `raw.qemu`, which the next start appends again. */
async function cpuOptionOf(cpu: PluggedCpu | undefined): Promise<string | undefined> {
  if (cpu === undefined) return undefined;
  const words = (await readFile(`/proc/${cpu['thread-id']}/cmdline`, 'utf8')).split('\0');
  return words.find((_word, index) => words[index - 1] === '-cpu');
}

/**
 * For the choice of a target. A flag that the VM's own host does not list comes from an option or from the machine type, so the lists
 * of other hosts say nothing about it: it is left to `requireSameCpu`.
 */
export async function runningCpuOf(monitor: QmpClient, host: QemuHost): Promise<RunningCpu> {
  const [topology, { offered }] = await Promise.all([presentTopology(monitor), hostFlags(host)]);
  const { model, properties } = parseCpuOption(topology.model ?? 'host');
  const hasPlainModel = isHostModel(model) && [...properties.values()].every((value) => value === 'off');
  const hasPlainCores = topology.cores === topology.maxcpus && topology.afterGap?.length === 0 && topology.nodes === undefined;
  const hasFirstDevices = (await presentHardware(monitor)) === undefined;
  return { flags: offered.filter((flag) => topology.flags?.includes(flag)), isPlain: hasPlainModel && hasPlainCores && hasFirstDevices };
}
