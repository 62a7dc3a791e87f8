import { dirname } from 'node:path';
import { ipBatch } from '../../host/network/ip.js';
import { run, runOk } from '../../host/programs/process.js';
import { existsSync, readFileSync } from '../../host/lanes/blocking.js';
import { mkdir, writeFile } from '../../host/lanes/files.js';

/** An interface of the host as it was before an instance got it. */
export interface TakenInterface {
  readonly name: string;
  readonly index: number;
  readonly hwaddr: string;
  readonly mtu: number;
  readonly isUp: boolean;
}

const IFF_UP = 0x1;

const isHere = (name: string): boolean => existsSync(`/sys/class/net/${name}`);

/** @returns Undefined when the host does not have it. */
export function describeInterface(name: string): TakenInterface | undefined {
  if (!isHere(name)) return undefined;
  const read = (file: string): string => readFileSync(`/sys/class/net/${name}/${file}`, 'utf8').trim();
  const isUp = (Number(read('flags')) & IFF_UP) !== 0;
  return { name, index: Number(read('ifindex')), hwaddr: read('address'), mtu: Number(read('mtu')), isUp };
}

/** Gives an InfiniBand interface another address. */
export async function changePortAddress(name: string, address: string): Promise<void> {
  await ipBatch([`link set dev ${name} address ${portAddress(describeInterface(name)?.hwaddr ?? '', address)}`]);
}

/** @param wanted The whole address, or its last 8 bytes. The bytes before those are the queue pair and the subnet prefix. */
export const portAddress = (current: string, wanted: string): string =>
  current.slice(0, Math.max(0, current.length - wanted.length)) + wanted;

/**
 * Keeps the network namespace of an instance alive until `leaveNetwork`, even if all its processes are killed. Otherwise the kernel would
 * destroy some interfaces, and return others under the name that they had inside.
 */
export async function holdNetwork(pid: number, file: string): Promise<void> {
  if (await isMounted(file)) return;
  await mkdir(dirname(file), { recursive: true, mode: 0o700 });
  await writeFile(file, '');
  await runOk(['mount', '--bind', `/proc/${pid}/ns/net`, file]);
}

/** Safe to repeat. */
export async function leaveNetwork(file: string): Promise<void> {
  if (await isMounted(file)) await runOk(['umount', '--lazy', file]);
}

const isMounted = async (file: string): Promise<boolean> =>
  existsSync(file) && (await run(['findmnt', '--noheadings', '--mountpoint', file])).exitCode === 0;

interface ShownLink {
  readonly ifindex: number;
  readonly ifname: string;
}

/**
 * Gives an interface back to the host as it was, wherever it is now.
 * @param network File of the network namespace that it may be in. @param inner Its name there.
 */
export async function returnInterface(taken: TakenInterface, network: string, inner: string): Promise<void> {
  const { name, index, hwaddr, mtu, isUp } = taken;
  const present = describeInterface(name);
  // After a failed start it has never left, and taking it down would drop the host's routes.
  if (present?.hwaddr === hwaddr && present.mtu === mtu && present.isUp === isUp) return;
  // A different interface has got the name in the meantime.
  if (present !== undefined && present.index !== index && present.hwaddr !== hwaddr) return;
  if (present === undefined) {
    const shown = await run(['nsenter', `--net=${network}`, '--', 'ip', '-j', 'link', 'show']);
    const links = shown.exitCode === 0 ? (JSON.parse(shown.stdout) as readonly ShownLink[]) : [];
    const found = links.find((link) => link.ifindex === index) ?? links.find((link) => link.ifname === inner);
    // It was unplugged or deleted.
    if (found === undefined) return;
    const inside = ['nsenter', `--net=${network}`, '--', 'ip', 'link', 'set', found.ifname] as const;
    await runOk([...inside, 'down']);
    await runOk([...inside, 'netns', String(process.pid), 'name', name]);
  }
  await ipBatch([
    `link set dev ${name} down`,
    // Tunnels, such as those of WireGuard, have none.
    ...(hwaddr === '' ? [] : [`link set dev ${name} address ${hwaddr}`]),
    `link set dev ${name} mtu ${mtu}`,
    ...(isUp ? [`link set dev ${name} up`] : []),
  ]);
}
