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
  /** Absent in the records of release 0.5.0. */
  readonly nature?: Nature | undefined;
}

/** What a guest cannot change about an interface. It can choose the name, the index and the address of one that it creates. */
interface Nature {
  /** Such as `veth`. Hardware has none, and every interface that a guest creates has one. */
  readonly kind?: string | undefined;
  /** The device on its bus, such as a PCI address. Linux tells it since 5.16. */
  readonly device?: string | undefined;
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

/** Describes an interface that a guest is about to get. @returns Undefined when the host does not have it. */
export async function describeToTake(name: string): Promise<TakenInterface | undefined> {
  const described = describeInterface(name);
  return described && { ...described, nature: await natureOf(ON_HOST, name) };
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
  readonly parentdev?: string;
  readonly linkinfo?: { readonly info_kind?: string };
}

/** The program `ip` in some network namespace. */
type Ip = readonly [string, ...string[]];
const ON_HOST: Ip = ['ip'];

async function shownLinks(ip: Ip, ...words: readonly string[]): Promise<readonly ShownLink[]> {
  const shown = await run([...ip, '-j', ...words]);
  return shown.exitCode === 0 ? (JSON.parse(shown.stdout) as readonly ShownLink[]) : [];
}

async function natureOf(ip: Ip, name: string): Promise<Nature | undefined> {
  const [link] = await shownLinks(ip, '-d', 'link', 'show', 'dev', name);
  return link && { kind: link.linkinfo?.info_kind, device: link.parentdev };
}

const differs = ({ nature }: TakenInterface, found: Nature | undefined): boolean =>
  nature !== undefined && found !== undefined && (nature.kind !== found.kind || (nature.device ?? found.device) !== found.device);

/** Call for an interface that has come from the guest under the name of the taken one. @returns Whether it is a different one. */
async function discardImpostor(taken: TakenInterface): Promise<boolean> {
  const found = await natureOf(ON_HOST, taken.name);
  if (!differs(taken, found)) return false;
  if (found?.kind !== undefined) await ipBatch([`link delete dev ${taken.name}`]);
  return true;
}

/** @returns False if the guest no longer has it: it was unplugged or deleted. */
async function fetchInterface(taken: TakenInterface, network: string, inner: string): Promise<boolean> {
  const inside: Ip = ['nsenter', `--net=${network}`, '--', 'ip'];
  const links = await shownLinks(inside, 'link', 'show');
  const candidates = [...links.filter(({ ifindex }) => ifindex === taken.index), ...links.filter(({ ifname }) => ifname === inner)];
  for (const { ifname } of candidates) {
    if (differs(taken, await natureOf(inside, ifname))) continue;
    await runOk([...inside, 'link', 'set', 'dev', ifname, 'down']);
    await runOk([...inside, 'link', 'set', 'dev', ifname, 'netns', String(process.pid), 'name', taken.name]);
    // A running guest may have exchanged it in the meantime.
    return !(await discardImpostor(taken));
  }
  return false;
}

/**
 * Gives an interface back to the host as it was, wherever it is now.
 * @param network File of the network namespace that it may be in. @param inner Its name there.
 */
export async function returnInterface(taken: TakenInterface, network: string, inner: string): Promise<void> {
  const { name, index, hwaddr, mtu, isUp } = taken;
  // When a container stops, LXC brings back whatever has the index.
  if (describeInterface(name)?.index === index && (await discardImpostor(taken)) && isHere(name)) return;
  const present = describeInterface(name);
  // After a failed start it has never left, and taking it down would drop the host's routes.
  if (present?.hwaddr === hwaddr && present.mtu === mtu && present.isUp === isUp) return;
  // A different interface has got the name in the meantime.
  if (present !== undefined && present.index !== index && present.hwaddr !== hwaddr) return;
  if (present === undefined && !(await fetchInterface(taken, network, inner))) return;
  await ipBatch([
    `link set dev ${name} down`,
    // Tunnels, such as those of WireGuard, have none.
    ...(hwaddr === '' ? [] : [`link set dev ${name} address ${hwaddr}`]),
    `link set dev ${name} mtu ${mtu}`,
    ...(isUp ? [`link set dev ${name} up`] : []),
  ]);
}
