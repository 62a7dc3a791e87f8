import type { ResourcesMemory, ResourcesMemoryNode } from '@incus/api/host/resources.js';
import { present, type SysTree } from './sys-tree.js';

const BLOCKS = '/sys/devices/system/memory';
const NODES = '/sys/devices/system/node';

export async function readMemory(tree: SysTree): Promise<ResourcesMemory> {
  const [info, blockBytes] = await Promise.all([readMemInfo(tree, '/proc/meminfo'), readBlockSize(tree)]);
  const total = (await onlineBytes(tree, BLOCKS, blockBytes)) || info('MemTotal');
  const pageBytes = info('Hugepagesize');
  return present<ResourcesMemory>({
    nodes: await readNodes(tree, blockBytes, pageBytes),
    hugepages_total: info('HugePages_Total') * pageBytes,
    hugepages_used: (info('HugePages_Total') - info('HugePages_Free')) * pageBytes,
    hugepages_size: pageBytes,
    used: total - info('MemFree') - info('Cached') - info('Buffers'),
    total,
  });
}

async function readNodes(tree: SysTree, blockBytes: number, pageBytes: number): Promise<ResourcesMemoryNode[] | undefined> {
  if (!(await tree.isFolder(NODES))) return undefined;
  const names = (await tree.list(NODES)).filter((name) => /^node[0-9]+$/.test(name));
  return Promise.all(
    names.map(async (name): Promise<ResourcesMemoryNode> => {
      const info = await readMemInfo(tree, `${NODES}/${name}/meminfo`);
      return {
        numa_node: Number(name.slice(4)),
        hugepages_used: (info('HugePages_Total') - info('HugePages_Free')) * pageBytes,
        hugepages_total: info('HugePages_Total') * pageBytes,
        used: info('MemUsed'),
        total: (await onlineBytes(tree, `${NODES}/${name}`, blockBytes)) || info('MemTotal'),
      };
    }),
  );
}

/** A reader of `meminfo` values: bytes, or a plain count where the line has no unit. 0 for what is not there. */
async function readMemInfo(tree: SysTree, path: string): Promise<(key: string) => number> {
  const values = new Map<string, number>();
  for (const line of ((await tree.text(path)) ?? '').split('\n')) {
    // Nodes put `Node 0 ` in front.
    const found = /(\S+):\s*([0-9]+)(?: (kB))?/.exec(line);
    if (found !== null) values.set(found[1] ?? '', Number(found[2]) * (found[3] === undefined ? 1 : 1024));
  }
  return (key) => values.get(key) ?? 0;
}

async function readBlockSize(tree: SysTree): Promise<number> {
  const text = await tree.text(`${BLOCKS}/block_size_bytes`);
  return text !== undefined && /^[0-9a-f]+$/i.test(text) ? Number.parseInt(text, 16) : 0;
}

/** Memory as installed: `meminfo` leaves out what the kernel keeps for itself. 0 where the kernel does not tell. */
async function onlineBytes(tree: SysTree, folder: string, blockBytes: number): Promise<number> {
  if (blockBytes === 0) return 0;
  const blocks = (await tree.list(folder)).filter((name) => name.startsWith('memory'));
  const online = await Promise.all(blocks.map((name) => tree.text(`${folder}/${name}/online`)));
  return online.filter((state) => state === '1').length * blockBytes;
}
