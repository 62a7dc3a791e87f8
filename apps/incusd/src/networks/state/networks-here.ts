import { Injectable } from '@nestjs/common';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';

/** The rules of a network that are not part of its configuration, serialized for comparison. */
export interface NetworkRules {
  /** The ACLs that a driver can apply without touching NICs. */
  readonly acls: string;
  readonly others: string;
}

/**
 * The networks that are up on this member, as they were last applied, for comparison with the database. Record a change here before it is
 * committed, or the reconciler applies it a second time.
 */
@Injectable()
export class NetworksHere {
  private readonly networks = new Map<number, NetworkRecord>();
  private readonly rules = new Map<number, NetworkRules>();

  /** Called when a network is noted for the first time. */
  onAdded: () => void = () => undefined;

  /** Each is called whenever a network was applied, which may have started its helper processes. */
  readonly onNoted = new Set<(network: NetworkRecord) => void>();

  /** @param rules The rules that were applied with it. Default: unchanged. */
  note(network: NetworkRecord, rules?: NetworkRules): void {
    const isNew = !this.networks.has(network.id);
    this.networks.set(network.id, network);
    if (rules !== undefined) this.rules.set(network.id, rules);
    if (isNew) this.onAdded();
    for (const listener of this.onNoted) listener(network);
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

  /** Call after the database was replaced: the same networks have different IDs in the new one. */
  rekey(known: readonly NetworkRecord[]): void {
    const [networks, rules] = [[...this.networks.values()], new Map(this.rules)];
    this.networks.clear();
    this.rules.clear();
    networks.forEach((network, at) => {
      // A network that the new database lacks gets a negative ID, which cannot match any of its networks.
      const id = known.find(({ project, name }) => project === network.project && name === network.name)?.id ?? -1 - at;
      this.note({ ...network, id }, rules.get(network.id));
    });
  }

  get all(): NetworkRecord[] {
    return [...this.networks.values()];
  }

  /** Whether the network was last applied with this name and configuration. */
  isAs(network: NetworkRecord): boolean {
    const here = this.networks.get(network.id);
    if (here === undefined || here.name !== network.name) return false;
    const keys = Object.keys(network.config);
    return keys.length === Object.keys(here.config).length && keys.every((key) => network.config[key] === here.config[key]);
  }
}
