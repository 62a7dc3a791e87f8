/** The loss of a host, a daemon or links with healing on. No instance may run twice, and no marker may be lost. */
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Protection } from '@incus/api/cluster/protection.js';
import type { Instance as Listed } from '@incus/api/instances/instance.js';
import { messageOf } from '@incus/base/fault.js';
import { until } from '../fixtures/until.js';
import type { Seeded } from '../simulation/seeded.js';
import { guestProcess, type GuestProcess, powerOff } from '../fixtures/fence.js';
import type { OperatedCluster } from './cluster.js';
import { untilIdle } from './disturb.js';
import type { Finding, Outage } from './script.js';
import { type Instance, instanceKey, MEMBERS, SHARED_POOL, type Volume, type World } from './world.js';
import { chooseLinks, isCut } from './cuts.js';
import { runKeyOf, watchForDoubleRuns } from './double-runs.js';

const THRESHOLD_S = 15;
/** Healing would have acted by then. */
const ABSENCE_MS = (THRESHOLD_S + 10) * 1000;
const WAIT_MS = 20_000;
const LOOK_MS = 250;

/** `failover`: what `incus protection list` has promised. `either`: it depends on which member leads. */
const EXPECTED: Record<Outage['kind'], 'failover' | 'no change' | 'either'> = {
  reboot: 'failover',
  'power cut': 'failover',
  'whole cut': 'failover',
  'dead daemon': 'no change',
  'stopped daemon': 'no change',
  'hung daemon': 'no change',
  'cut of all links': 'no change',
  'partial cut': 'either',
  'one-way cut': 'either',
};

/** @returns Undefined if the cluster could not survive one. */
export function chooseOutage(random: Seeded, world: World, kinds: readonly Outage['kind'][]): Outage | undefined {
  if (!MEMBERS.every((member) => member in world.members)) return undefined;
  const instances = Object.values(world.instances);
  const replicated = instances.filter(({ hints }) => hints.replicas !== undefined);
  const kind = random.pick(kinds);
  const member = random.pick([...MEMBERS, ...[...instances, ...replicated, ...replicated].map((one) => one.member)]);
  return {
    kind,
    member,
    links: isCut(kind) ? chooseLinks(random, kind, member) : [],
    synced: replicated.filter(() => random.chance(0.5)).map(instanceKey),
  };
}

export class OutageRun {
  /** What the status said before the outage. */
  promised: readonly Protection[] = [];
  private readonly via: string;

  constructor(
    private readonly cluster: OperatedCluster,
    private readonly before: World,
    private readonly outage: Outage,
  ) {
    this.via = MEMBERS.find((member) => member !== outage.member) ?? MEMBERS[0];
  }

  /** The instances and volumes that must fail over. */
  get due(): Protection[] {
    if (EXPECTED[this.outage.kind] !== 'failover') return [];
    return this.promised.filter(({ location, failover }) => location === this.outage.member && failover.status === 'automatic');
  }

  async run(): Promise<Finding | undefined> {
    const began = new Date().toISOString();
    const endWatch = watchForDoubleRuns(this.cluster, Object.values(this.before.instances));
    const details = await this.perform().catch((error: unknown) => [messageOf(error)]);
    details.push(...endWatch());
    if (details.length === 0) return undefined;
    return { title: `${this.outage.kind}: a promise was broken`, details: [...details, ...this.cluster.errorsSince(began)] };
  }

  private async perform(): Promise<string[]> {
    await this.setHealing(THRESHOLD_S, MEMBERS.length);
    const exact = await this.sync();
    this.promised = await this.cluster.api(this.via).get<Protection[]>('/1.0/x-protection?all-projects=true');
    const expected = EXPECTED[this.outage.kind];
    const processes = Object.values(this.before.instances).map((instance) => this.processOf(instance));
    await this.lose();
    const broken = expected === 'failover' ? await this.awaitFailovers() : await pause<string[]>(ABSENCE_MS, []);
    await this.bringBack();
    if (expected === 'no change') broken.push(...(await this.awaitUnchanged(processes)));
    await this.setHealing(0, 0);
    await this.untilCount("replicas WHERE state <> 'copy'", 0);
    await untilIdle(this.cluster, MEMBERS);
    return [...broken, ...this.losses(await this.cluster.observe(this.via, true), exact)];
  }

  private async setHealing(seconds: number, leases: number): Promise<void> {
    const command = `config set cluster.offline_threshold=${seconds || ''} cluster.healing_threshold=${seconds || ''}`;
    await until(async () => (await this.cluster.run(this.via, command)).status === 0, WAIT_MS, command, LOOK_MS);
    await this.untilCount('nodes_leases', leases);
  }

  private untilCount(rows: string, count: number): Promise<void> {
    const matches = async (): Promise<boolean> => (await this.cluster.count(this.via, rows).catch(() => undefined)) === count;
    return until(matches, WAIT_MS, `${count} rows in ${rows}`, LOOK_MS);
  }

  private get losesNothing(): boolean {
    return this.outage.kind === 'reboot' || EXPECTED[this.outage.kind] === 'no change';
  }

  /** @returns The keys of the instances that may lose nothing. */
  private async sync(): Promise<ReadonlySet<string>> {
    const exact = new Set(this.losesNothing ? Object.keys(this.before.instances) : []);
    for (const key of this.outage.synced) {
      const [project, name] = key.split('/');
      if ((await this.cluster.run(this.via, `replication sync ${name} --project ${project}`)).status === 0) exact.add(key);
    }
    return exact;
  }

  private async lose(): Promise<void> {
    const { kind, member, links } = this.outage;
    const daemon = this.cluster.daemon(member);
    if (isCut(kind)) for (const link of links) this.cluster.cut(link);
    else if (kind === 'hung daemon') process.kill(daemon.pid, 'SIGSTOP');
    else if (kind === 'dead daemon') await daemon.crash();
    else if (kind === 'stopped daemon') await daemon.stop();
    else if (kind === 'power cut') await powerOff(daemon);
    else {
      await this.cluster.run(member, 'admin shutdown');
      await until(() => !daemon.isRunning, WAIT_MS, `${member} to shut down`);
      await powerOff(daemon);
    }
  }

  private async bringBack(): Promise<void> {
    const daemon = this.cluster.daemon(this.outage.member);
    this.cluster.restoreLinks();
    if (daemon.isRunning) process.kill(daemon.pid, 'SIGCONT');
    else await daemon.launch();
    await untilIdle(this.cluster, MEMBERS);
  }

  /** Undefined if the instance has no process, or if this outage may kill it: the fence does not freeze users of a shared pool. */
  private processOf(instance: Instance): GuestProcess | undefined {
    const pools = [instance.pool, ...Object.values(instance.disks).map((key) => this.before.volumes[key]?.pool)];
    if (isCut(this.outage.kind) && pools.includes(SHARED_POOL)) return undefined;
    return guestProcess(this.cluster.daemon(instance.member).dir, runKeyOf(instance));
  }

  /** @param processes Of the instances before the outage. */
  private awaitUnchanged(processes: readonly (GuestProcess | undefined)[]): Promise<string[]> {
    return this.awaitNoProblems('the guests to be as before', (listed) =>
      Object.entries(this.before.instances).flatMap(([key, instance], at) => {
        const now = listed.find((one) => instanceKey(one) === key);
        const guest = this.processOf(instance);
        if (now?.location !== instance.member) return `${key} has moved from ${instance.member} to ${now?.location}`;
        if (guest?.pid !== processes[at]?.pid) return `${key} was stopped or started`;
        if (instance.status !== 'Running') return [];
        if (guest?.isFrozen === true) return `${key} is still frozen`;
        return now.status === 'Running' ? [] : `${key} is ${now.status}`;
      }),
    );
  }

  private awaitFailovers(): Promise<string[]> {
    const { member: lost } = this.outage;
    const due = this.due.filter(({ type }) => type === 'instance');
    return this.awaitNoProblems('the failovers', (listed) =>
      due.flatMap((one) => {
        const [key, now] = [instanceKey(one), listed.find(({ project, name }) => project === one.project && name === one.name)];
        // Several instances of a shared pool are spread with regard to those that have failed over before them, and the last
        // updates of a reboot change which copy is the newest.
        const isThere =
          one.failover.loses_seconds === 0 || this.outage.kind === 'reboot'
            ? now?.location !== lost
            : now?.location === one.failover.member;
        const runs = this.before.instances[key]?.status !== 'Running' || one.failover.reason !== '' || now?.status === 'Running';
        return isThere && runs ? [] : `${key} was to fail over to ${one.failover.member}, and is ${now?.status} on ${now?.location}`;
      }),
    );
  }

  /** @returns The problems that have stayed. */
  private awaitNoProblems(what: string, problemsOf: (listed: readonly Listed[]) => string[]): Promise<string[]> {
    let open: string[] = [];
    const areDone = async (): Promise<boolean> => {
      open = problemsOf(await this.cluster.api(this.via).get<Listed[]>('/1.0/instances?recursion=1&all-projects=true'));
      return open.length === 0;
    };
    return until(() => areDone().catch(() => false), WAIT_MS, what, LOOK_MS).then(
      () => [],
      (error: unknown) => [messageOf(error), ...open],
    );
  }

  /** Newer data than a copy had must be in a snapshot by now. */
  private losses(after: World, exact: ReadonlySet<string>): string[] {
    const ofInstances = Object.entries(this.before.instances).flatMap(([key, { marker, snapshots }]) => {
      const now: Instance | undefined = after.instances[key];
      const saved = Object.values(now?.snapshots ?? {}).map((one) => one.marker);
      const lost = Object.entries(snapshots).filter(([name, one]) => now?.snapshots[name]?.marker !== one.marker);
      return [
        ...(now?.marker === marker || (!exact.has(key) && saved.includes(marker))
          ? []
          : [`${key} has ${now?.marker} instead of ${marker}`]),
        ...lost.map(([name]) => `${key} has lost its snapshot ${name}`),
      ];
    });
    const keeps = (now: Volume, { project, pool, name, marker, snapshots }: Volume): boolean =>
      isDeepStrictEqual([now.project, now.pool, now.name], [project, pool, name]) &&
      (now.marker === marker || (!this.losesNothing && Object.values(now.snapshots).includes(marker))) &&
      Object.entries(snapshots).every(([snapshot, content]) => now.snapshots[snapshot] === content);
    const ofVolumes = Object.entries(this.before.volumes).flatMap(([key, volume]) =>
      Object.values(after.volumes).some((now) => keeps(now, volume)) ? [] : `${key} has lost its marker or a snapshot`,
    );
    return [...ofInstances, ...ofVolumes];
  }
}
