import { parseNumberRanges } from '@incus/api/instances/instance-limits.js';
import { invalid } from '@incus/base/fault.js';
import { SysTree } from './sys-tree.js';

/** CPUs by the number of the NUMA node that they are on. Kernels without nodes have none. */
export type NumaNodes = ReadonlyMap<number, readonly number[]>;

const NODES = '/sys/devices/system/node';

export async function readNumaNodes(tree = new SysTree()): Promise<NumaNodes> {
  const names = (await tree.list(NODES)).filter((name) => /^node\d+$/.test(name));
  const entries = names.map(async (name) => {
    const cpus = (await tree.text(`${NODES}/${name}/cpulist`)) ?? '';
    return [Number(name.slice('node'.length)), cpus === '' ? [] : parseNumberRanges(cpus)] as const;
  });
  return new Map(await Promise.all(entries));
}

/**
 * The CPUs on which `limits.cpu.nodes` lets an instance run: those of the nodes that it names, or with `balanced` those of the node
 * that was given away least. Undefined: all.
 * @param taken Sets of CPUs that other instances were given. @throws Fault `invalid` for a node that the host does not have
 */
export function cpusOfNodes(
  limit: string | undefined,
  nodes: NumaNodes,
  taken: readonly (readonly number[])[],
): readonly number[] | undefined {
  if (!limit) return undefined;
  if (limit === 'balanced') {
    const uses = (cpus: readonly number[]): number => taken.flat().filter((cpu) => cpus.includes(cpu)).length / cpus.length;
    // One may have memory only.
    return [...nodes.values()].filter((cpus) => cpus.length > 0).toSorted((a, b) => uses(a) - uses(b))[0];
  }
  return parseNumberRanges(limit)
    .flatMap((node) => {
      const cpus = nodes.get(node);
      if (cpus !== undefined) return cpus;
      throw invalid(`limits.cpu.nodes: The host has no NUMA node ${node}. It has ${[...nodes.keys()].join(', ') || 'none'}`);
    })
    .toSorted((a, b) => a - b);
}
