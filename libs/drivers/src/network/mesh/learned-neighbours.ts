import { changeEntries } from '../../host/network/ip.js';
import { runOk } from '../../host/programs/process.js';
import type { MeshPort } from '../config/mesh-spec.js';
import { addressesOf, type MeshPlan } from './mesh-plan.js';

/** A neighbour entry that is in use corrects itself within a minute, so only the latest changes matter. */
const REMEMBERED_MAX = 4_096;

/** Tells this host and its guests when an IP address has passed to a different MAC address. They would send to the former one. */
export class LearnedNeighbours {
  /** MAC addresses by the IP addresses that they had, oldest first. No two mesh networks share a subnet. */
  private readonly former = new Map<string, string>();

  constructor(private readonly sidecar: string) {}

  /** Call after the entries of the ports are written. @throws Fault */
  async follow({ bridge, self }: MeshPlan, before: Iterable<MeshPort>, after: readonly MeshPort[]): Promise<void> {
    for (const port of before) for (const address of addressesOf(port)) this.former.set(address, port.hwaddr);
    const present = after.flatMap((port) => addressesOf(port).map((address) => ({ ...port, address })));
    const passed = present.filter(({ address, hwaddr }) => (this.former.get(address) ?? hwaddr) !== hwaddr);
    for (const { address } of present) this.former.delete(address);
    for (const address of [...this.former.keys()].slice(0, -REMEMBERED_MAX)) this.former.delete(address);
    if (passed.length === 0) return;
    const learned = passed.filter(({ nodeId }) => nodeId === self).map(({ address }) => `neigh del ${address} dev ${bridge}`);
    await changeEntries('ip', learned);
    await runOk([this.sidecar, 'announce', bridge, ...passed.flatMap(({ address, hwaddr }) => [address, hwaddr])]);
  }
}
