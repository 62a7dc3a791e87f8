import { rmSync } from 'node:fs';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { pino } from 'pino';
import { Fault } from '@incus/base/fault.js';
import { listHolders, UNLIMITED } from '@incus/db/repositories/networks/floating-holders.repository.js';
import { writeServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { parseSubnet } from '@incus/drivers/network/addresses/ip-address.js';
import { type Lan, monotonicMs } from '@incus/drivers/network/floating/lan.js';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import { clock } from '../../core/clock.js';
import type { Peers } from '../../core/member/peers.js';
import type { ThisMember } from '../../core/member/this-member.js';
import type { Report, WarningsService } from '../../core/warnings/warnings.service.js';
import { ABSENCE_MS } from '../healing/terms.js';
import { AddressTasks } from './address-tasks.js';
import { FloatingClaims } from './floating-claims.js';
import { FloatingLeases } from './floating-leases.js';
import { FloatingProxy } from './floating-proxy.js';
import type { FloatingWishes } from './floating-wishes.js';
import { FloatingReconciler } from './floating.reconciler.js';
import { LEASE_MS } from './lease-times.js';
import { FloatingHolders } from './floating-holders.js';

/** Two members on one database and one LAN, in virtual time. Every step checks that at most one has the address. */

const ADDRESS = '192.0.2.100';
const STEP_MS = 50;
const log = pino({ level: 'silent' });
let dir: string;
let store: Store;
let hosts: readonly [Host, Host];
let isLanSplit: boolean;
let hasStranger: boolean;
/** Empty for BGP. */
let link: string;

class Host {
  untilMs = 0;
  hasQuorum = true;
  isHeard = true;
  isEligible = true;
  isUnrivalled = false;
  isWatching = false;
  isHung = false;
  hasCarrier = true;
  hasPower = true;
  private afterCrashMs = 0;
  private hasCrashed = false;
  probes = 0;
  /** For how long it has not heard a silent host. */
  silentMs = 2_000;
  readonly proxy = new FloatingProxy();
  warning: string | undefined;
  private daemon: FloatingReconciler | undefined;

  constructor(readonly id: number) {}

  get holds(): boolean {
    return this.untilMs > monotonicMs();
  }

  crash(): void {
    this.hasCrashed = true;
    this.hasQuorum = this.isHeard = false;
    if (this.afterCrashMs > 0) this.take(monotonicMs() + this.afterCrashMs, true);
  }

  start(): void {
    const asked = <T>(work: () => Promise<T>): Promise<T> =>
      this.hasQuorum ? work() : Promise.reject(new Fault('unavailable', 'No quorum'));
    const own = {
      log: {
        status: () => ({ role: 'follower', members: [], leader: this.hasQuorum ? 'witness' : undefined }),
        onStatus: () => () => undefined,
      },
      ...{ readNow: store.readNow.bind(store), watch: store.watch.bind(store), read: store.read.bind(store) },
      caughtUp: () => asked(async () => undefined),
      transaction: (work: Parameters<Store['transaction']>[0]) => asked(() => store.transaction(work)),
    } as unknown as Store;
    const member = { id: this.id } as ThisMember;
    const peers = {
      others: () => hosts.filter((host) => host !== this),
      call: (host: Host) => (host.isHung ? Promise.reject(new Error('No answer')) : Promise.resolve()),
      find: (id: number) => hosts[id - 1],
      isStalled: () => false,
      silentMs: () => this.silentMs,
      hostAnswers: async (host: Host) => host.hasPower,
      isHeard: (host: Host) => host.isHeard,
    } as unknown as Peers;
    const wishes = {
      ...{ self: this.id, hasCandidates: true, forget: () => undefined, concernsTarget: () => false },
      services: { wanted: [], guarded: [], proxy: this.proxy, write: async () => undefined },
      now: () => new Map(this.isEligible && this.hasCarrier ? [[ADDRESS, { link, isReady: true, isPreferred: this.id === 1 }]] : []),
    } as unknown as FloatingWishes;
    Object.defineProperty(wishes, 'rivals', { get: () => (this.isUnrivalled ? 'absent' : 'present') });
    Object.defineProperty(wishes, 'lostLinks', { get: () => new Map(this.hasCarrier ? [] : [[ADDRESS, 'eth0']]) });
    const warnings = { report: ({ message }: Report) => void (this.warning = message), resolve: () => void (this.warning = undefined) };
    const leases = new FloatingLeases(own, member, this.lan, log);
    const holders = new FloatingHolders(own, peers, log, this.proxy);
    const [claims, tasks] = [
      new FloatingClaims(own, member, this.lan, holders, leases),
      new AddressTasks(member, warnings as unknown as WarningsService, log),
    ];
    this.daemon = new FloatingReconciler(own, holders, wishes, leases, claims, tasks);
    setTimeout(() => this.daemon?.start(), 0);
  }

  async stop(): Promise<void> {
    let isStopped = false;
    void Promise.allSettled([this.daemon?.stop()]).then(() => (isStopped = true));
    this.daemon = undefined;
    await passUntil(() => isStopped);
  }

  private take(untilMs: number, isWatching: boolean): boolean {
    for (const host of hosts) if (host.isWatching && !isLanSplit) host.untilMs = 0;
    this.untilMs = untilMs;
    this.isWatching = isWatching;
    return true;
  }

  private readonly lan: Lan = {
    addresses: () => (this.holds ? [{ link: 'eth0', cidr: parseSubnet(ADDRESS) as never, isEthernet: true }] : []),
    hold: async (_link, _address, untilMs, afterCrashMs = 0) => {
      this.afterCrashMs = afterCrashMs;
      return this.take(untilMs, false);
    },
    watch: async (_link, _address, untilMs) => this.take(untilMs, true),
    drop: async () => void (this.hasCrashed || (this.untilMs = 0)),
    close: async () => undefined,
    probe: async (_link, _address, ms) => {
      this.probes++;
      const isAnswered = hasStranger || (!isLanSplit && hosts.some((other) => other !== this && other.holds));
      await clock.sleep(isAnswered ? 1 : ms);
      return isAnswered ? '02:00:00:00:00:09' : undefined;
    },
  };
}

/** @returns The virtual time that has passed. */
async function passUntil(condition: () => boolean): Promise<number> {
  for (let ms = 0; ms < 60_000; ms += STEP_MS) {
    if (condition()) return ms;
    await jest.advanceTimersByTimeAsync(STEP_MS);
    await new Promise(setImmediate);
    if (hosts.every((host) => host.holds)) throw new Error('Two holders');
  }
  throw new Error('The condition was never met');
}

async function expectThroughout(ms: number, condition: () => boolean): Promise<void> {
  const endMs = monotonicMs() + ms;
  await passUntil(() => !condition() || monotonicMs() >= endMs);
  expect(condition()).toBe(true);
}

const promisedMs = (): number | undefined => store.readNow(listHolders)[0]?.promisedMs;

const changeRules = (): Promise<void> =>
  store.transaction(async (tx) => {
    tx.run("INSERT INTO networks (id, project_id, name, description) VALUES (1, 1, 'net0', '')");
    tx.run("INSERT INTO networks_forwards (id, network_id, listen_address, description, ports) VALUES (1, 1, ?, '', '[]')", ADDRESS);
  });

beforeEach(async () => {
  dir = makeMemoryFolder('incus-ts-floating-');
  store = await openStore(`${dir}/db.bin`);
  const second = `INSERT INTO nodes (id, name, description, address, schema, api_extensions, arch) VALUES (2, 'two', '', '192.0.2.2:8443', 1, 1, 2)`;
  await store.transaction(async (tx) => void tx.run(second));
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask'] });
  jest.spyOn(clock, 'sleep').mockImplementation((ms) => new Promise((resolve) => void setTimeout(resolve, ms)));
  [isLanSplit, hasStranger, hosts] = [false, false, [new Host(1), new Host(2)]];
  link = 'eth0';
  for (const host of hosts) host.start();
  await passUntil(() => hosts[0].holds);
});

afterEach(async () => {
  for (const host of hosts) await host.stop();
  jest.useRealTimers();
  jest.restoreAllMocks();
  await store.close();
  rmSync(dir, { recursive: true, force: true });
});

test('at rest nothing is written and nothing is probed', async () => {
  await expectThroughout(1_000, () => hosts[0].holds);
  const counts = (): number[] => [store.revision, ...hosts.map(({ probes }) => probes)];
  const before = counts();
  await expectThroughout(5_000, () => hosts[0].holds);
  expect(counts()).toEqual(before);
});

test('on a split LAN the successor waits out the lease, and the former holder does not take the address back', async () => {
  const [one, two] = hosts;
  [isLanSplit, one.isHeard] = [true, false];
  await passUntil(() => store.readNow(listHolders)[0]?.nodeId === 2);
  // It may have renewed just before the claim, and hears nothing after it.
  one.untilMs = monotonicMs() + LEASE_MS - STEP_MS;
  const kept = one.untilMs;
  const waitedMs = await passUntil(() => {
    one.untilMs = kept;
    return two.holds;
  });
  expect(Math.abs(waitedMs - LEASE_MS)).toBeLessThanOrEqual(2 * STEP_MS);
  [isLanSplit, one.isHeard] = [false, true];
  await expectThroughout(3_000, () => two.holds);
});

test('a silent holder keeps the address while it answers on the LAN, and loses it with its quorum', async () => {
  const [one, two] = hosts;
  one.isHeard = two.isHeard = false;
  await expectThroughout(4_000, () => one.holds);
  one.hasQuorum = false;
  expect(await passUntil(() => !one.holds)).toBeLessThanOrEqual(LEASE_MS);
  await passUntil(() => two.holds);
});

test('a holder without a rival needs no quorum, and takes that promise back only with one', async () => {
  const [one] = hosts;
  one.isUnrivalled = true;
  await passUntil(() => one.untilMs === Infinity);
  [one.hasQuorum, one.isUnrivalled, one.isHeard] = [false, false, false];
  await expectThroughout(2 * LEASE_MS, () => one.holds && promisedMs() === UNLIMITED);
  one.hasQuorum = one.isHeard = true;
  await passUntil(() => promisedMs() === 0);
  expect(one.untilMs - monotonicMs()).toBeLessThanOrEqual(LEASE_MS);
});

test('an address that is given up moves without a lease, but not while a different host has it', async () => {
  const [one, two] = hosts;
  one.isEligible = false;
  expect(await passUntil(() => two.holds)).toBeLessThan(1_000);
  [hasStranger, two.isEligible, one.isEligible] = [true, false, true];
  await passUntil(() => one.warning !== undefined);
  expect([one.warning, one.holds]).toEqual([`The host with MAC address 02:00:00:00:00:09 uses ${ADDRESS} on the LAN`, false]);
  hasStranger = false;
  await passUntil(() => one.holds && one.warning === undefined);
});

test('an absent daemon keeps the address until its host dies', async () => {
  const [one, two] = hosts;
  await one.stop();
  one.isHeard = false;
  await expectThroughout(35_000, () => one.holds && promisedMs() === ABSENCE_MS);
  one.untilMs = 0;
  expect(await passUntil(() => two.holds)).toBeLessThan(5_000);
});

test('an unlimited promise ends with its host', async () => {
  const [one, two] = hosts;
  one.isUnrivalled = true;
  await passUntil(() => one.untilMs === Infinity);
  [one.hasQuorum, one.isHeard, one.untilMs] = [false, false, 0];
  expect(await passUntil(() => two.holds)).toBeLessThan(5_000);
});

test.each(['stop', 'crash'] as const)('after a %s of its daemon, a host keeps the address until its rules are outdated', async (end) => {
  const [one, two] = hosts;
  await one[end]();
  one.isHeard = false;
  await expectThroughout(3 * LEASE_MS, () => one.holds);
  await changeRules();
  expect(await passUntil(() => two.holds)).toBeLessThan(5_000);
});

test.each(['stop', 'crash'] as const)("after a %s, the proxy's address moves only for changed routes and a long absence", async (end) => {
  const [one, two] = hosts;
  await store.transaction((tx) => writeServerConfig(tx, { 'ingress.floating_address': ADDRESS, 'core.https_floating_address': ADDRESS }));
  await expectThroughout(LEASE_MS, () => one.holds);
  await one[end]();
  one.isHeard = false;
  two.silentMs = 60_000;
  await expectThroughout(2 * LEASE_MS, () => one.holds);
  two.silentMs = 2_000;
  two.proxy.routing = () => 'changed';
  await expectThroughout(2 * LEASE_MS, () => one.holds);
  two.silentMs = 60_000;
  expect(await passUntil(() => two.holds)).toBeLessThan(5_000);
});

test('a holder whose main thread hangs loses the address, although its log is heard', async () => {
  const [one, two] = hosts;
  [one.isHung, one.hasQuorum] = [true, false];
  expect(await passUntil(() => two.holds)).toBeLessThan(10_000);
});

test('after a reboot of the switch the same member holds the address at once', async () => {
  const [one, two] = hosts;
  const rows = store.readNow(listHolders);
  for (const host of hosts) host.hasCarrier = host.hasQuorum = host.isHeard = false;
  await expectThroughout(20_000, () => !two.holds);
  two.hasCarrier = two.hasQuorum = two.isHeard = true;
  await expectThroughout(1_500, () => !two.holds);
  one.hasCarrier = one.hasQuorum = one.isHeard = true;
  expect(await passUntil(() => one.holds)).toBeLessThan(500);
  expect(store.readNow(listHolders)).toEqual(rows);
});

test.each(['stop', 'crash'] as const)('after a %s of the daemon, an address of BGP stays until the host dies', async (end) => {
  const [one, two] = hosts;
  const isRoutedTo = ({ id }: Host): boolean => store.readNow(listHolders).some((row) => row.nodeId === id && row.link === '');
  link = '';
  two.isEligible = false;
  await passUntil(() => isRoutedTo(one));
  two.isEligible = true;
  await one[end]();
  one.isHeard = false;
  await expectThroughout(10_000, () => isRoutedTo(one));
  one.hasPower = false;
  expect(await passUntil(() => isRoutedTo(two))).toBeLessThan(5_000);
});

test.each([0, 10_000])('after a crash and a lost probe, the address moves when its rules change %d ms later', async (ms) => {
  const [one, two] = hosts;
  one.crash();
  isLanSplit = true;
  await passUntil(() => store.readNow(listHolders)[0]?.nodeId === 2);
  isLanSplit = false;
  await expectThroughout(ms, () => one.holds && two.warning === undefined);
  await changeRules();
  expect(await passUntil(() => two.holds)).toBeLessThan(6_000);
});
