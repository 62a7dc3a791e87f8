import { ESSENTIAL } from '../programs/process.js';
import { launchAttached } from './launch.js';
import type { AttachedRun } from './supervisor.js';

/** An entry of ARP or NDP that the host has learned. */
export interface Neighbour {
  readonly link: string;
  readonly address: string;
  readonly hwaddr: string;
}

/** A reason to look at the host. It may be the daemon's own doing. */
export type HostEvent =
  /** An interface was deleted, is down, or lost an address. */
  | { readonly kind: 'link'; readonly name: string }
  /** An interface is up, and has no carrier. */
  | { readonly kind: 'carrier'; readonly name: string }
  /** A bridge was created. */
  | { readonly kind: 'bridge'; readonly name: string }
  /** A transaction deleted these chains or sets, or rules in them. */
  | { readonly kind: 'rules'; readonly names: readonly string[] }
  /** An IPv4 address was added or removed. */
  | { readonly kind: 'address' }
  /** An entry is no longer confirmed. Undefined: the kernel has dropped such events. */
  | { readonly kind: 'neighbour'; readonly entry: Neighbour | undefined }
  /** The rules of a different table have changed. */
  | { readonly kind: 'foreign' }
  /** `table`: the table was deleted. `lost`: the kernel has dropped events. */
  | { readonly kind: 'table' | 'lost' };

function neighbourOf(text: string): Neighbour | undefined {
  const [link = '', address = '', hwaddr] = text.split(' ');
  return hwaddr === undefined ? undefined : { link, address, hwaddr };
}

/** Turns the lines of `incus-sidecar monitor` into events. What a transaction deletes and creates again is not reported. */
function monitorLines(hear: (event: HostEvent) => void): (line: string) => void {
  const removed = new Set<string>();
  return (line) => {
    const [kind = ''] = line.split(' ', 1);
    const name = line.slice(kind.length + 1);
    if (kind === 'remove') removed.add(name);
    else if (kind === 'add') removed.delete(name);
    else if (kind === 'link' || kind === 'carrier' || kind === 'bridge') hear({ kind, name });
    else if (kind === 'table' || kind === 'lost' || kind === 'foreign' || kind === 'address') hear({ kind });
    else if (kind === 'neighbour') hear({ kind, entry: neighbourOf(name) });
    else if (kind === 'commit' && removed.size > 0) {
      hear({ kind: 'rules', names: [...removed] });
      removed.clear();
    }
  };
}

/** Subscribes to the kernel's events about interfaces, and the nftables tables of one name. @throws Fault if the kernel refuses */
export function openHostMonitor(sidecarPath: string, table: string, hear: (event: HostEvent) => void): Promise<AttachedRun> {
  return launchAttached([sidecarPath, 'monitor', table], ESSENTIAL, monitorLines(hear), 'Failed to subscribe to the events of the kernel');
}
