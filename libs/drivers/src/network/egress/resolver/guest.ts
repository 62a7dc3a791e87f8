import type { Resolver } from 'node:dns/promises';
import type { Socket } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { allowsEgress, coversEgressName } from '@incus/api/instances/egress-config.js';
import { type Destination, isNeverReached, isPrivate, refusalOf } from '../destinations.js';
import type { GatewayState, NamedInstance, ServedGuest } from '../gateway-state.js';
import { AddressBook, type Found } from './address-book.js';
import { RefusalLog } from './refusal-log.js';
import { askServers, type Miss } from './upstream-dns.js';

/** Each takes a socket. */
const LOOKUPS_MAX = 256;
const LOOKUPS_PER_SECOND = 500;
const GUESSES_PER_SECOND = 1_000;
const NOTHING = Buffer.alloc(0);

export interface Dialled extends Destination {
  /** Of an instance: the NIC that has answered. */
  readonly hwaddr?: string;
}

/** @returns A function that takes an amount from the budget of this second, if so much is left. */
function perSecond(budget: number): (amount?: number) => boolean {
  let spent = { second: 0, amount: 0 };
  return (amount = 1) => {
    const second = Math.floor(performance.now() / 1_000);
    if (second !== spent.second) spent = { second, amount: 0 };
    if (spent.amount + amount > budget) return false;
    spent.amount += amount;
    return true;
  };
}

/** One NIC with a list, from its start to its stop. */
export class Guest {
  readonly book = new AddressBook();
  readonly refusals: RefusalLog;
  /** Its connections, each with its destination once that is dialled. */
  readonly connections = new Map<Socket, Dialled | undefined>();
  /** Counts one lookup. The firewall limits only those by UDP. */
  readonly mayLookUpByTcp = perSecond(LOOKUPS_PER_SECOND);
  /** Counts the names that are looked up to find the owner of an address. One connection can ask for the whole list. */
  readonly mayGuess = perSecond(GUESSES_PER_SECOND);
  private readonly pending = new Map<string, Promise<Found>>();
  private lookups = 0;

  constructor(
    public state: GatewayState,
    public spec: ServedGuest,
  ) {
    this.refusals = new RefusalLog(`${spec.id}.refused`);
  }

  /** Ends the connections that are no longer allowed. */
  update(state: GatewayState, spec: ServedGuest): void {
    // An address from the network's DNS server must not pass as that of a name which has become internal.
    if (!isDeepStrictEqual([state.nameservers, state.internal], [this.state.nameservers, this.state.internal])) {
      this.book.clear();
      this.pending.clear();
    }
    this.state = state;
    this.spec = spec;
    for (const [client, dialled] of this.connections) if (dialled !== undefined && !this.mayUse(dialled)) client.destroy();
  }

  leave(): void {
    for (const client of this.connections.keys()) client.destroy();
  }

  /** Only a write tells a connection that HAProxy has closed from one that the guest has half closed. */
  dropAbandoned(): void {
    for (const client of this.connections.keys()) if (client.writable && client.writableLength === 0) client.write(NOTHING);
  }

  mayUse(dialled: Dialled): boolean {
    if (refusalOf(this.state, this.spec, dialled) !== undefined) return false;
    return dialled.hwaddr === undefined || (this.instance(dialled.name)?.nics.some(({ hwaddr }) => hwaddr === dialled.hwaddr) ?? false);
  }

  instance(entry: string): NamedInstance | undefined {
    return this.spec.instances.find((one) => one.entry === entry);
  }

  /** What the guest probably calls an address. */
  labelOf(address: string, port: number): string {
    return (
      this.spec.standIns[address] ?? this.book.namesAt(address).find((name) => allowsEgress(this.spec.allow, { name, port })) ?? address
    );
  }

  /** Whether the guest may learn that a name has this address. */
  maySee(name: string, address: string): boolean {
    return !isNeverReached(address) && (!isPrivate(this.state, address) || this.isInternal(name));
  }

  /** The caller has checked that the list has the name. */
  addressesOf(name: string): Promise<Found> {
    const known = this.book.recent(name) ?? this.pending.get(name);
    if (known !== undefined) return Promise.resolve(known);
    const lookup: Promise<Found> = this.lookUpAddresses(name).then((answer) => {
      if (this.pending.get(name) !== lookup) return this.addressesOf(name);
      this.pending.delete(name);
      return this.book.add(name, answer);
    });
    this.pending.set(name, lookup);
    return lookup;
  }

  /** The caller has checked that the list has the name. */
  async ask<T>(servers: readonly string[], question: (resolver: Resolver) => Promise<T[]>): Promise<T[] | Miss> {
    if (this.lookups >= LOOKUPS_MAX) return 'failed';
    this.lookups += 1;
    try {
      return await askServers(servers, question);
    } finally {
      this.lookups -= 1;
    }
  }

  /** Tenants can add names to the DNS server of a network, so that has no say about an internal name. */
  serversFor(name: string): readonly string[] {
    const { nameserver } = this.spec;
    return nameserver === undefined || this.isInternal(name) ? this.state.nameservers : [nameserver, ...this.state.nameservers];
  }

  private async lookUpAddresses(name: string): Promise<Parameters<AddressBook['add']>[1]> {
    const at = (servers: readonly string[]) => this.ask(servers, (resolver) => resolver.resolve4(name, { ttl: true }));
    const servers = this.serversFor(name);
    const answer = await at(servers);
    if (servers === this.state.nameservers || typeof answer === 'string') return answer;
    if (answer.some(({ address }) => this.maySee(name, address))) return answer;
    // The network may have a private address for a name that is public to the host.
    const ofHost = await at(this.state.nameservers);
    return typeof ofHost === 'string' ? answer : ofHost;
  }

  private isInternal(name: string): boolean {
    return this.state.internal.some((rule) => coversEgressName(rule.name, name));
  }
}
