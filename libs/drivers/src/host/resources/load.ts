import type { ResourcesLoad } from '@incus/api/host/resources.js';
import type { SysTree } from './sys-tree.js';

export async function readLoad(tree: SysTree): Promise<ResourcesLoad> {
  const [text, names] = await Promise.all([tree.text('/proc/loadavg'), tree.list('/proc')]);
  const [one = 0, five = 0, ten = 0] = (text ?? '').split(' ').map(Number);
  return { Average1Min: one, Average5Min: five, Average10Min: ten, Processes: names.filter((name) => /^[0-9]+$/.test(name)).length };
}
