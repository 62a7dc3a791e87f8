import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import type { EgressEntry } from '@incus/api/instances/egress.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { memoized } from '@incus/base/memoized.js';
import { readRecord, writeRecord } from '../../host/files/record-file.js';
import { mkdir, rm } from '../../host/lanes/files.js';
import type { EgressGuest, EgressNic } from '../config/egress-spec.js';
import { ownRules } from '../firewall/own-rules.js';
import { clearEgressRules, egressRuleset, refusedAddresses } from './egress-rules.js';
import { droppedAtPort, removeGuard } from './flush-guard.js';
import { GatewayProxy } from './gateway-proxy.js';
import { GatewayResolver } from './gateway-resolver.js';
import { type GatewaySettings, gatewayState } from './gateway-state.js';

type NicName = Pick<EgressNic, 'instanceKey' | 'device'>;

/** Its methods never reject. */
export interface GuestObserver {
  beforeFirstNic(instanceKey: string): Promise<void>;
  /** The refusals of the NIC can still be read. */
  beforeDetach(guest: EgressGuest): Promise<void>;
}

/**
 * The only way out for the NICs on this host that have an allow list. Its processes run while there is such a NIC. If they fail, the
 * firewall still closes the NICs, so instances start and stop as usual.
 */
export class EgressGateway {
  /** Why allowed names do not work now. */
  failure: unknown;
  /** The daemon replaces it. */
  settings: (guests: readonly EgressGuest[]) => GatewaySettings = () => ({
    nameservers: [],
    ownSubnets: [],
    internal: [],
    ceilings: new Map(),
    lans: [],
    closedProjects: new Map(),
    instances: new Map(),
  });
  /** The daemon replaces it. It calls {@link repair} after a pause, and reports a failure. */
  repairSoon = (): void => undefined;
  observer: GuestObserver | undefined;
  private readonly lock = new Locks<'gateway'>();
  private readonly proxy: GatewayProxy;
  private readonly resolver: GatewayResolver;
  private readonly file: string;
  private recorded: readonly EgressGuest[] | undefined;

  constructor(private readonly directory: string) {
    this.proxy = new GatewayProxy(join(directory, 'proxy'), () => this.repair());
    this.resolver = new GatewayResolver(join(directory, 'resolver'), this.proxy.socketDirectory, () => this.repair());
    this.file = join(directory, 'guests.json');
  }

  /** Also those of an earlier daemon. */
  async guests(): Promise<readonly EgressGuest[]> {
    const found = this.recorded ?? (await readRecord<EgressGuest[]>(this.file));
    return (this.recorded ??= found ?? []);
  }

  async guestsOf(instanceKey: string): Promise<EgressGuest[]> {
    return (await this.guests()).filter((one) => one.instanceKey === instanceKey);
  }

  /** Gives a NIC its list, or changes it. Its port need not exist, and gets `guardCommands` when it does. */
  async attach(nic: EgressNic): Promise<void> {
    if ((await this.guestsOf(nic.instanceKey)).length === 0) await this.observer?.beforeFirstNic(nic.instanceKey);
    await this.lock.run('gateway', async () => {
      const former = await this.find(nic);
      const others = (await this.guests()).filter((one) => one !== former);
      if (nic.address !== undefined && others.some(({ address }) => address === nic.address))
        throw invalid(`NIC ${quote(nic.device)} needs its own address for "egress.allow", but a different NIC has ${nic.address}`);
      const guest = { ...nic, id: former?.id ?? unusedId(others) };
      if (former !== undefined) await removeGuard(former, guest);
      await this.record([...others, guest]);
      await ownRules.write(egressRuleset(guest));
      await this.resolver.add(guest);
      await this.serve();
    });
  }

  /** Safe for a NIC without a list, which does not wait for the others. */
  async detach(nic: NicName): Promise<void> {
    const leaving = await this.find(nic);
    if (leaving === undefined) return;
    await this.observer?.beforeDetach(leaving);
    await this.lock.run('gateway', async () => {
      const guest = await this.find(nic);
      if (guest === undefined) return;
      const others = (await this.guests()).filter((one) => one !== guest);
      // Before the rules go, so that the guest sees its connections close.
      if (others.length > 0) await this.serve(others);
      else await Promise.all([this.proxy.stop(), this.resolver.stop()]);
      await removeGuard(guest);
      await clearEgressRules(guest);
      await this.resolver.remove(guest);
      await this.record(others);
    });
  }

  /** Starts a process that has died, and applies changed settings. */
  repair(): Promise<void> {
    return this.lock.run('gateway', async () => {
      if ((await this.guests()).length > 0) await this.serve();
    });
  }

  async refusals(guest: EgressGuest, nowMs: number): Promise<EgressEntry[]> {
    return [...this.resolver.refusals(guest), ...(await this.resolver.withNames(guest, await refusedAddresses(guest, nowMs)))];
  }

  async droppedPackets(instanceKey: string): Promise<number> {
    const guests = await this.guestsOf(instanceKey);
    return (await Promise.all(guests.map(droppedAtPort))).reduce((sum, count) => sum + count, 0);
  }

  private async find({ instanceKey, device }: NicName): Promise<EgressGuest | undefined> {
    return (await this.guests()).find((one) => one.instanceKey === instanceKey && one.device === device);
  }

  private async record(guests: readonly EgressGuest[]): Promise<void> {
    if (guests.length === 0) {
      await rm(this.directory, { recursive: true, force: true });
      this.failure = undefined;
    } else {
      await mkdir(this.directory, { recursive: true, mode: 0o700 });
      await writeRecord(this.file, guests);
    }
    this.recorded = guests;
  }

  private async serve(guests = this.recorded ?? []): Promise<void> {
    const state = gatewayState(guests, this.settings(guests));
    // The rules of an earlier release may not lead the addresses that this resolver gives to the gateway.
    const beforeReplacement = async (): Promise<void> => {
      for (const guest of guests) await ownRules.write(egressRuleset(guest));
    };
    const results = await Promise.allSettled([this.proxy.apply(state), this.resolver.apply(state, beforeReplacement)]);
    this.failure = results.find((result) => result.status === 'rejected')?.reason;
    if (this.failure !== undefined) this.repairSoon();
  }
}

function unusedId(guests: readonly EgressGuest[]): string {
  const id = randomBytes(4).toString('hex');
  return guests.some((guest) => guest.id === id) ? unusedId(guests) : id;
}

/** The drivers and the daemon share it. No instance can have the name of its directory. */
export const egressGatewayOf = memoized((runDir: string) => new EgressGateway(join(runDir, 'egress.member')));
