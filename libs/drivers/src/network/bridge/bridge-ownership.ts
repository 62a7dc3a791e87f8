import { ipBatch } from '../../host/network/ip.js';
import { readRecord, writeRecord } from '../../host/files/record-file.js';
import type { BridgeParts, ObservedBridge, ObservedPort } from './bridge-links.js';
import { exists, linkAttribute } from '../links/link-files.js';
import { rm } from '../../host/lanes/files.js';

/** What the daemon has put on the host for a bridge. */
interface BridgeRecord extends BridgeParts {
  readonly hwaddr: string;
}

/** The alias of a managed bridge. It disappears with the interface. */
const MARK = 'incus-managed';

/**
 * Distinguishes a managed bridge and its addresses, routes and tunnels from the operator's.
 *
 * The network's directory alone proves nothing: it outlives a reboot or an evacuation, after which the operator may create a bridge of the
 * same name. A directory without a record is from an earlier version; its bridge counts as managed, with everything on it.
 */
export class BridgeOwnership {
  private readonly file: string;

  constructor(
    private readonly name: string,
    private readonly dir: string,
  ) {
    this.file = `${dir}/link.json`;
  }

  /** @param hwaddr The address that the bridge is to have, if known. */
  async ownsLink(hwaddr?: string): Promise<boolean> {
    if (!(await exists(`/sys/class/net/${this.name}/bridge`)) || !(await exists(this.dir))) return false;
    const recorded = await this.recorded();
    if (recorded === undefined || (await linkAttribute(this.name, 'ifalias')) === MARK) return true;
    // The operator may have set an alias of their own.
    const present = await linkAttribute(this.name, 'address');
    return present === recorded.hwaddr || present === hwaddr;
  }

  /** Whether the network was on this host before the daemon kept records, as after a takeover. */
  async isInherited(): Promise<boolean> {
    return (await exists(this.dir)) && (await this.recorded()) === undefined;
  }

  async markLink(): Promise<void> {
    if ((await linkAttribute(this.name, 'ifalias')) === '') await ipBatch([`link set dev ${this.name} alias ${MARK}`]);
  }

  /** The part of an existing bridge that the daemon may change: what it has added, and what is wanted now. */
  async ownPart(observed: { readonly bridge: ObservedBridge; readonly ports: readonly ObservedPort[] }, wanted?: BridgeParts) {
    const { bridge, ports } = observed;
    // Without a record everything is ours, except the link-local address that the kernel has generated.
    const addresses = bridge.addresses.filter((address) => !address.startsWith('fe80:'));
    const recorded = (await this.recorded()) ?? { addresses, routes: bridge.routes, tunnels: ports.map(({ name }) => name) };
    const isOwn = (part: keyof BridgeParts) => (item: string) => recorded[part].includes(item) || wanted?.[part].includes(item) === true;
    return {
      bridge: { ...bridge, addresses: bridge.addresses.filter(isOwn('addresses')), routes: bridge.routes.filter(isOwn('routes')) },
      ports: ports.filter(({ name }) => isOwn('tunnels')(name)),
    };
  }

  /** @param parts During a change, both the old and the new ones. */
  async record(hwaddr: string, ...parts: readonly BridgeParts[]): Promise<void> {
    const all = (part: keyof BridgeParts): string[] => [...new Set(parts.flatMap((one) => one[part]))];
    const recorded: BridgeRecord = { hwaddr, addresses: all('addresses'), routes: all('routes'), tunnels: all('tunnels') };
    if (JSON.stringify(recorded) === JSON.stringify(await this.recorded())) return;
    await writeRecord(this.file, recorded).catch(async (error: NodeJS.ErrnoException) => {
      // A full disk must not keep the network down. Without a record the bridge counts as managed, as in earlier versions.
      if (error.code !== 'ENOSPC') throw error;
      await rm(this.file, { force: true });
    });
  }

  private recorded(): Promise<BridgeRecord | undefined> {
    return readRecord(this.file);
  }
}
