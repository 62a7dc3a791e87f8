import { getSystemErrorName } from 'node:util';
import { Fault } from '@incus/base/fault.js';
import { ipBatch } from '../../../host/network/ip.js';
import { libc } from '../../../host/libc.js';
import { run } from '../../../host/programs/process.js';
import { hostMtuOf } from '../../spec/device-changes.js';
import type { VmNicSpec } from '../../spec/nic.js';
import { placingLines, runHostCommands } from '../../nics/host-interface.js';
import { ignoreRouters } from '../../../host/network/forwarding.js';
import { closeSync, openSync, readFileSync } from '../../../host/lanes/blocking.js';

/** The host sides of a VM's NICs: tap devices, or macvtap devices for `nictype=macvlan`. They outlive QEMU, and are removed by name. */
export async function makeTap(nic: VmNicSpec, name: string, queues: number): Promise<void> {
  const mtu = nic.mtu === undefined ? [] : [`link set ${name} mtu ${hostMtuOf(nic)}`];
  const isMacvlan = nic.kind === 'macvlan';
  const made = isMacvlan
    ? `link add ${name} link ${nic.parent ?? ''} address ${nic.hwaddr} type macvtap mode ${nic.mode ?? 'bridge'}`
    : `tuntap add dev ${name} mode tap vnet_hdr${queues > 1 ? ' multi_queue' : ''}`;
  await ipBatch([made, ...mtu]);
  await ignoreRouters(name);
  await ipBatch(isMacvlan ? [`link set ${name} up`] : placingLines(nic));
  if (!isMacvlan) await runHostCommands(nic);
}

/** Safe to repeat. */
export async function removeTaps(names: readonly string[]): Promise<void> {
  for (const name of names) if (isInterface(name)) await run(['ip', 'link', 'delete', name]);
}

const TUNSETIFF = 0x400454ca;
/** Ethernet frames without packet information, but with the virtio header that allows checksum offload. */
const TAP_FLAGS = 0x0002 | 0x1000 | 0x4000;
export const MULTI_QUEUE = 0x0100;
/** `struct ifreq`: a name of up to 16 bytes, then the flags. */
const IFREQ_BYTES = 40;

/** Opens the host side, so that QEMU can send and receive through it. @returns A descriptor for each queue. @throws Fault `internal` */
export function openTap(nic: Pick<VmNicSpec, 'kind'>, name: string, queues: number): number[] {
  const files: number[] = [];
  try {
    while (files.length < queues) files.push(openQueue(nic, name, queues > 1));
    return files;
  } catch (error) {
    for (const file of files) closeSync(file);
    throw error;
  }
}

function openQueue({ kind }: Pick<VmNicSpec, 'kind'>, name: string, isOneOfMany: boolean): number {
  // The kernel makes a device file for each.
  if (kind === 'macvlan') return openSync(`/dev/tap${readFileSync(`/sys/class/net/${name}/ifindex`, 'utf8').trim()}`, 'r+');
  const file = openSync('/dev/net/tun', 'r+');
  const request = Buffer.alloc(IFREQ_BYTES);
  request.write(name, 'latin1');
  request.writeUInt16LE(TAP_FLAGS | (isOneOfMany ? MULTI_QUEUE : 0), 16);
  const error = libc().ioctlWith(file, TUNSETIFF, request);
  if (error === 0) return file;
  closeSync(file);
  throw new Fault('internal', `Cannot open the network interface "${name}": ${getSystemErrorName(-error)}`);
}

function isInterface(name: string): boolean {
  try {
    readFileSync(`/sys/class/net/${name}/ifindex`);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
}
