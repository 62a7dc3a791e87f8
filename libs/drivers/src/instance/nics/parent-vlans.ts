import { join } from 'node:path';
import { ipBatch } from '../../host/network/ip.js';
import { linkAttribute, unlessMissing } from '../../network/links/link-files.js';
import { createVlan, requireSameVlan, type VlanLink } from '../../network/links/vlan-links.js';
import { existsSync } from '../../host/lanes/blocking.js';
import { readdir, readFile } from '../../host/lanes/files.js';

/** The mark is stored on the interface in the kernel, so it disappears with it. */
const MARK = 'made-for-instances';

/** Creates the VLAN interface unless it exists. @throws Fault `internal`, also for a kernel without VLANs */
export async function requireVlan(link: VlanLink): Promise<void> {
  if (existsSync(`/sys/class/net/${link.name}`)) await requireSameVlan(link);
  else await createVlan(link, MARK);
}

/** Removes a VLAN interface that was created for instances, once no other instance has a NIC on it. */
export async function releaseVlan(name: string, runDir: string): Promise<void> {
  if ((await linkAttribute(name, 'ifalias')) !== MARK || (await isUsed(name, runDir))) return;
  await ipBatch([`link delete dev ${name}`]);
}

async function isUsed(name: string, runDir: string): Promise<boolean> {
  for (const key of await readdir(runDir)) {
    const text = (await unlessMissing(readFile(join(runDir, key, 'interfaces.json'), 'utf8'))) ?? '';
    if (text.includes(`"vlan":${JSON.stringify(name)}`)) return true;
  }
  return false;
}
