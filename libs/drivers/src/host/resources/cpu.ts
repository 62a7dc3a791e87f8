import { machine } from 'node:os';
import type {
  ResourcesCpu,
  ResourcesCpuAddressSizes,
  ResourcesCpuCache,
  ResourcesCpuCore,
  ResourcesCpuSocket,
  ResourcesCpuThread,
} from '@incus/api/host/resources.js';
import { nonEmpty, nonZero, parseRanges, present, type SysTree } from './sys-tree.js';

const CPUS = '/sys/devices/system/cpu';

/** The `cluster_id` of x86 CPUs that report none. */
const NO_CLUSTER = 65_535;

/** One logical CPU with its place. */
interface CpuThread {
  readonly id: number;
  readonly socket: number;
  readonly die: number;
  readonly cluster: number;
  readonly core: number;
  readonly online: boolean;
  readonly numaNode: number;
  /** Of its core now, in MHz. */
  readonly frequency: number | undefined;
}

export async function readCpu(tree: SysTree): Promise<ResourcesCpu> {
  const ids = (await tree.list(CPUS)).flatMap((name) => (/^cpu[0-9]+$/.test(name) ? [Number(name.slice(3))] : [])).sort((a, b) => a - b);
  const found = await Promise.all(ids.map((id) => readThread(tree, id)));
  const threads = found.filter((thread) => thread !== undefined);
  const [isolated, descriptions, dmi] = await Promise.all([
    tree.text(`${CPUS}/isolated`).then((text) => new Set(parseRanges(text ?? ''))),
    tree.text('/proc/cpuinfo').then((text) => parseCpuInfo(text ?? '')),
    tree.bytes('/sys/firmware/dmi/tables/DMI').then((bytes) => (bytes === undefined ? undefined : processorOfDmi(bytes))),
  ]);
  const sockets: ResourcesCpuSocket[] = [];
  for (const number of distinct(threads.map((thread) => thread.socket))) {
    const own = threads.filter((thread) => thread.socket === number);
    const description = descriptions.get(own[0]?.id ?? 0);
    sockets.push(
      present<ResourcesCpuSocket>({
        name: nonEmpty(description?.model ?? dmi?.model),
        vendor: nonEmpty(description?.vendor ?? dmi?.vendor),
        socket: number,
        cache: await readCaches(tree, `${CPUS}/cpu${own[0]?.id ?? 0}/cache`),
        cores: coresOf(own, description?.flags ?? [], isolated),
        frequency: nonZero(averageFrequency(own)),
        ...(await frequencyRange(tree, `${CPUS}/cpu${own[0]?.id ?? 0}/cpufreq`)),
        address_sizes: description?.addressSizes,
      }),
    );
  }
  return { architecture: machine(), sockets, total: threads.length };
}

async function readThread(tree: SysTree, id: number): Promise<CpuThread | undefined> {
  const folder = `${CPUS}/cpu${id}`;
  if (!(await tree.isFolder(`${folder}/topology`))) return undefined;
  const place = async (name: string): Promise<number> => Math.max(0, (await tree.integer(`${folder}/topology/${name}`)) ?? 0);
  const [socket, die, cluster, core, online, names, kilohertz] = await Promise.all([
    place('physical_package_id'),
    place('die_id'),
    place('cluster_id'),
    place('core_id'),
    tree.integer(`${folder}/online`),
    tree.list(folder),
    tree.integer(`${folder}/cpufreq/scaling_cur_freq`),
  ]);
  const node = names.find((name) => /^node[0-9]+$/.test(name));
  return {
    id,
    socket,
    die,
    cluster: cluster === NO_CLUSTER ? 0 : cluster,
    core,
    // CPU 0 often cannot be taken offline and then has no such file.
    online: online !== 0,
    numaNode: node === undefined ? 0 : Number(node.slice(4)),
    frequency: kilohertz === undefined ? undefined : Math.floor(kilohertz / 1000),
  };
}

const coreKey = ({ die, cluster, core }: CpuThread): string => `${die}_${cluster}_${core}`;

function coresOf(threads: readonly CpuThread[], flags: readonly string[], isolated: ReadonlySet<number>): ResourcesCpuCore[] {
  const cores = new Map<string, CpuThread[]>();
  for (const thread of threads) {
    const key = coreKey(thread);
    cores.set(key, [...(cores.get(key) ?? []), thread]);
  }
  const rendered = [...cores.values()].map((own) =>
    present<ResourcesCpuCore>({
      core: own[0]?.core ?? 0,
      cluster: own[0]?.cluster ?? 0,
      die: own[0]?.die ?? 0,
      threads: own.map(
        (thread, index): ResourcesCpuThread => ({
          id: thread.id,
          numa_node: thread.numaNode,
          thread: index,
          online: thread.online,
          isolated: isolated.has(thread.id),
        }),
      ),
      frequency: nonZero(own[0]?.frequency),
      flags: [...flags],
    }),
  );
  return rendered.sort((a, b) => a.cluster - b.cluster || a.core - b.core);
}

/** Over the cores, not the threads. */
function averageFrequency(threads: readonly CpuThread[]): number {
  const perCore = new Map(threads.map((thread) => [coreKey(thread), thread.frequency ?? 0]));
  const known = [...perCore.values()].filter((frequency) => frequency > 0);
  return known.length === 0 ? 0 : Math.floor(known.reduce((sum, frequency) => sum + frequency, 0) / known.length);
}

async function frequencyRange(
  tree: SysTree,
  folder: string,
): Promise<{ readonly frequency_minimum: number | undefined; readonly frequency_turbo: number | undefined }> {
  const read = async (end: 'min' | 'max'): Promise<number | undefined> => {
    const kilohertz = (await tree.integer(`${folder}/cpuinfo_${end}_freq`)) ?? (await tree.integer(`${folder}/scaling_${end}_freq`));
    return kilohertz === undefined ? undefined : nonZero(Math.floor(kilohertz / 1000));
  };
  return { frequency_minimum: await read('min'), frequency_turbo: await read('max') };
}

async function readCaches(tree: SysTree, folder: string): Promise<ResourcesCpuCache[] | undefined> {
  const caches: ResourcesCpuCache[] = [];
  for (const name of await tree.list(folder)) {
    const level = await tree.integer(`${folder}/${name}/level`);
    if (level === undefined) continue;
    const [type, size] = await Promise.all([tree.text(`${folder}/${name}/type`), tree.text(`${folder}/${name}/size`)]);
    caches.push({ level, type: type ?? 'Unknown', size: parseSize(size ?? '') });
  }
  return caches.length === 0 ? undefined : caches;
}

const parseSize = (text: string): number => Number(/^[0-9]+/.exec(text)?.[0] ?? 0) * (text.endsWith('K') ? 1024 : 1);

interface CpuDescription {
  readonly vendor: string | undefined;
  readonly model: string | undefined;
  readonly flags: readonly string[];
  readonly addressSizes: ResourcesCpuAddressSizes | undefined;
}

/** `/proc/cpuinfo` by CPU number. Keys differ by architecture; those it has not are left out. */
export function parseCpuInfo(text: string): Map<number, CpuDescription> {
  const found = new Map<number, CpuDescription>();
  for (const section of text.split(/\n\s*\n/)) {
    const fields = new Map(
      section.split('\n').map((line): [string, string] => {
        const colon = line.indexOf(':');
        return colon < 0 ? [line.trim(), ''] : [line.slice(0, colon).trim(), line.slice(colon + 1).trim()];
      }),
    );
    const processor = fields.get('processor');
    if (processor === undefined) continue;
    const flags = fields.get('flags');
    const [, physical, virtual] = /^(\d+) bits physical, (\d+) bits virtual$/.exec(fields.get('address sizes') ?? '') ?? [];
    found.set(Number(processor), {
      vendor: fields.get('vendor_id'),
      model: fields.get('model name') ?? fields.get('cpu'),
      flags: flags === undefined ? [] : flags.split(' '),
      addressSizes: physical === undefined ? undefined : { physical_bits: Number(physical), virtual_bits: Number(virtual) },
    });
  }
  return found;
}

const DMI_PROCESSOR = 4;

/** Vendor and model from the firmware's table, for architectures whose `/proc/cpuinfo` has neither. */
export function processorOfDmi(table: Buffer): { readonly vendor: string; readonly model: string } | undefined {
  for (let at = 0; at + 4 <= table.length;) {
    const [type = 0, length = 0] = [table[at], table[at + 1]];
    // A structure is followed by its texts, each ending in NUL, and one more NUL.
    const end = table.indexOf('\0\0', at + length, 'latin1');
    if (length < 4 || end < 0) return undefined;
    const texts = table.toString('latin1', at + length, end).split('\0');
    const [, vendor = '', model = ''] = texts;
    if (type === DMI_PROCESSOR && vendor !== '' && model !== '') return { vendor, model };
    at = end + 2;
  }
  return undefined;
}

const distinct = (values: readonly number[]): number[] => [...new Set(values)].sort((a, b) => a - b);
