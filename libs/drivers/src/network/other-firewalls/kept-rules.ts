import { messageOf } from '@incus/base/fault.js';
import { editConfigFile } from '../../host/files/config-file.js';
import { ifPresent } from '../../host/files/if-present.js';
import { readFile } from '../../host/lanes/files.js';
import type { BlockedFlow } from './blocked-flows.js';
import { type FilterTable, hasFirewalld, hasUfw } from './filter-table.js';
import type { Traffic } from './flow.js';
import { KeptFirewalld } from './kept-firewalld.js';
import { hasExtensionPoint, keepIptables, keepUfwFiles } from './kept-iptables.js';

type Place = 'iptables' | 'ufw' | 'firewalld';

export interface Keeping {
  /** The tables must be read again. */
  readonly hasChanged: boolean;
  readonly failures: readonly string[];
}

/**
 * All changes of other firewalls. A place is recorded before its first change, and only recorded places are cleaned up: a second daemon
 * on the host leaves the rules of the first alone. Calls must not overlap.
 */
export class KeptRules {
  readonly firewalld = new KeptFirewalld();
  private recorded: readonly string[] | undefined;

  /** @param recordFile Has one place in each line. */
  constructor(private readonly recordFile: string) {}

  async hasAny(): Promise<boolean> {
    return (await this.places()).length > 0;
  }

  /** The failure of one firewall does not keep the rules from the other. @param needed Undefined removes all rules. */
  async keep(needed: readonly Traffic[] | undefined, tables: readonly FilterTable[]): Promise<Keeping> {
    let hasChanged = false;
    const failures: string[] = [];
    const keepIn = async (place: Place, isActive: boolean, work: () => Promise<boolean | void>): Promise<void> => {
      try {
        if (needed !== undefined && isActive) await this.record(place, true);
        if (!(await this.places()).includes(place)) return;
        if ((await work()) === true) hasChanged = true;
        if (needed === undefined) await this.record(place, false);
      } catch (error) {
        hasChanged = true;
        failures.push(`Could not change the rules of ${place}: ${messageOf(error)}`);
      }
    };
    await keepIn('iptables', tables.some(hasExtensionPoint), () => keepIptables(needed, tables));
    // Rules that the kernel has refused would keep ufw from starting.
    if (failures.length === 0 || needed === undefined) await keepIn('ufw', tables.some(hasUfw), () => keepUfwFiles(needed, tables));
    const flows = needed?.flatMap((one) => one.flows);
    await keepIn('firewalld', tables.some(hasFirewalld), () => this.firewalld.keep(flows, tables));
    return { hasChanged, failures };
  }

  private async places(): Promise<readonly string[]> {
    this.recorded ??= (await ifPresent(readFile(this.recordFile, 'utf8')))?.match(/\S+/g) ?? [];
    return this.recorded;
  }

  private async record(place: Place, isKept: boolean): Promise<void> {
    const before = await this.places();
    if (before.includes(place) === isKept) return;
    const places = isKept ? [...before, place] : before.filter((one) => one !== place);
    await editConfigFile(this.recordFile, () => (places.length === 0 ? undefined : `${places.join('\n')}\n`));
    this.recorded = places;
  }
}

/** Whether the rule for a new flow will let it through: it is dropped only after it has passed our chain or policy. */
export function isCuredByRule({ firewall, flow, path }: BlockedFlow): boolean {
  if (firewall === 'firewalld' && flow.state === 'dnat') return false;
  // A new bridge is not in our zone yet, and the operator's bridges never are.
  if (firewall === 'firewalld' && (flow.isManaged || flow.purpose === 'bridged')) return flow.isManaged === true;
  return firewall !== undefined && path.some((chain) => chain.includes('incus-'));
}
