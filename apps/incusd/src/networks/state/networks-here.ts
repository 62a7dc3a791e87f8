import { Injectable } from '@nestjs/common';
import type { NetworkRecord } from '@incus/db/repositories/networks.repository.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';

/** What of a network only its firewall knows, as texts to compare. */
export interface NetworkRules {
  /** Access lists whose rules are kept apart from the interfaces that have them. */
  readonly acls: string;
  readonly others: string;
}

/**
 * The networks that are up on this member, as they were last made: so that what the database says can be compared. Whoever
 * makes or removes one says so here before the database does, or it would be done a second time.
 */
@Injectable()
export class NetworksHere {
  private readonly networks = new Map<number, NetworkRecord>();
  private readonly rules = new Map<number, NetworkRules>();

  /** Called when a network is noted for the first time. */
  onAdded: () => void = () => undefined;

  /** @param rules What its firewall was given besides. Default: as before. */
  note(network: NetworkRecord, rules?: NetworkRules): void {
    const isNew = !this.networks.has(network.id);
    this.networks.set(network.id, network);
    if (rules !== undefined) this.rules.set(network.id, rules);
    if (isNew) this.onAdded();
  }

  forget(id: number): void {
    this.networks.delete(id);
    this.rules.delete(id);
  }

  rulesOf(id: number): NetworkRules | undefined {
    return this.rules.get(id);
  }

  find(id: number): NetworkRecord | undefined {
    return this.networks.get(id);
  }

  /** The database was exchanged for another, in which the same networks have other keys. */
  rekey(known: readonly NetworkRecord[]): void {
    const [networks, rules] = [[...this.networks.values()], new Map(this.rules)];
    this.networks.clear();
    this.rules.clear();
    networks.forEach((network, at) => {
      // What the other database does not have must not be taken for something that it has.
      const id = known.find(({ project, name }) => project === network.project && name === network.name)?.id ?? -1 - at;
      this.note({ ...network, id }, rules.get(network.id));
    });
  }

  get all(): NetworkRecord[] {
    return [...this.networks.values()];
  }

  /** The networks whose traffic passes this host's firewall. */
  get routedByHost(): NetworkRecord[] {
    return this.all.filter((network) => capabilitiesOf(network).routedBy === 'host');
  }

  /** Whether it is here the way the record has it. */
  isAs(network: NetworkRecord): boolean {
    const here = this.networks.get(network.id);
    if (here === undefined || here.name !== network.name) return false;
    const keys = Object.keys(network.config);
    return keys.length === Object.keys(here.config).length && keys.every((key) => network.config[key] === here.config[key]);
  }
}
