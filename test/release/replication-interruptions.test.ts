import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { ClusterInterrupter, type Holder, otherThan } from '../fixtures/interruptions/cluster-interrupter.js';
import { until } from '../fixtures/until.js';
import { silenceHost } from '../fixtures/fence.js';

/** `interruptions.test.ts` has the changes within one member. */

// A case has a round for each step, and a round takes a minute on a busy host. The waits in a round have their own limits.
jest.setTimeout(1_800_000);

let bed: ClusterInterrupter;
beforeAll(async () => {
  bed = await ClusterInterrupter.start();
});
afterAll(() => bed.cluster.dispose());

const WAIT_MS = 20_000;
const ENDS = [
  ['kill', 'source'],
  ['kill', 'target'],
  ['failure', 'source'],
  ['failure', 'target'],
] as const;

let rounds = 0;
/** @returns The new marker. */
function mark(member: Holder, directories: readonly string[]): string {
  const marker = `round ${++rounds}`;
  for (const directory of directories) writeFileSync(bed.path(member, `${directory}/marker`), marker);
  return marker;
}
const markers = (member: Holder, directories: readonly string[]): string[] =>
  directories.map((one) => bed.path(member, `${one}/marker`)).map((path) => (existsSync(path) ? readFileSync(path, 'utf8') : 'lost'));
const holderOf = (table: string, name: string): Holder =>
  bed.value(`SELECT n.name FROM ${table} t JOIN nodes n ON n.id = t.node_id WHERE t.name = '${name}'`) === 'm1' ? 1 : 2;
const hasVolumes = (member: Holder): boolean => bed.entries(member).some((entry) => !entry.includes('/x-replica.'));
const untilRecovered = (): Promise<void> => until(() => !bed.hasRecords(1) && !bed.hasRecords(2), WAIT_MS, 'empty journals');

describe('a volume move between members', () => {
  const [VOLUME, SNAPSHOT] = ['custom/default_v', 'custom-snapshots/default_v/s'];
  const holder = (): Holder => holderOf('storage_volumes', 'v');
  const moveFrom = (from: Holder): string[] =>
    `storage volume move pool/v pool/v --target m${from} --destination-target m${otherThan(from)}`.split(' ');
  let first = '';

  async function expectWhole(marker: string): Promise<void> {
    await untilRecovered();
    expect([markers(holder(), [VOLUME, SNAPSHOT]), bed.entries(otherThan(holder()))]).toEqual([[marker, first], []]);
  }

  beforeAll(() => {
    bed.ok('storage', 'volume', 'create', 'pool', 'v', '--target', 'm1');
    first = mark(1, [VOLUME]);
    bed.ok('storage', 'volume', 'snapshot', 'create', 'pool', 'v', 's');
  });
  afterAll(() => void bed.ok('storage', 'volume', 'delete', 'pool', 'v'));

  test.each(ENDS)('leaves the volume on one member after a %s of its %s at any step', async (by, end) => {
    const steps = await bed.atEachStep(by, () => {
      const from = holder();
      const marker = mark(from, [VOLUME]);
      return {
        victim: end === 'source' ? from : otherThan(from),
        command: moveFrom(from),
        isOver: () => true,
        async check(hasSucceeded) {
          await expectWhole(marker);
          if (!hasSucceeded && holder() === from) await bed.eventually(...moveFrom(from));
          expect(holder()).toBe(otherThan(from));
        },
      };
    });
    expect(steps).toBeGreaterThan(1);
  });

  test('is not committed when its source has restarted and kept the volume', async () => {
    const from = holder();
    const [to, source] = [otherThan(from), bed.cluster.member(from)];
    mark(from, [VOLUME]);
    bed.arm(to, 'pause', 1);
    const ended = bed.cluster.member(3).incusInBackground(moveFrom(from));
    await until(() => bed.isReached(to), WAIT_MS, 'the target to have all data');
    await source.crash();
    await source.launch();
    await until(() => !bed.hasRecords(from), WAIT_MS, 'the source to keep the volume');
    const later = mark(from, [VOLUME]);
    bed.disarm(to);
    expect(await ended).toBe(1);
    await expectWhole(later);
  });
});

describe('a replicated instance', () => {
  const VOLUMES = ['containers/c', 'custom/default_data'];
  const SNAPSHOT = 'containers-snapshots/c/s';
  const holder = (): Holder => holderOf('instances', 'c');
  const rowOf = (member: Holder): string => `FROM replicas r JOIN nodes n ON n.id = r.node_id WHERE n.name = 'm${member}'`;
  const hasRoles = (): boolean => bed.value("SELECT count(*) FROM replicas WHERE state <> 'copy'") === '0';
  let first = '';

  /** The markers of the trees that a failover would use. */
  function replicaOn(member: Holder): string[] {
    const label = bed.value(`SELECT mark ${rowOf(member)}`);
    return markers(
      member,
      bed.entries(member).filter((entry) => entry.endsWith(`.${label}`)),
    );
  }

  async function expectWhole(marker: string): Promise<void> {
    await untilRecovered();
    await until(hasRoles, WAIT_MS, 'the promotion and the demotion');
    expect([markers(holder(), [...VOLUMES, SNAPSHOT]), hasVolumes(otherThan(holder()))]).toEqual([[marker, marker, first], false]);
  }

  beforeAll(async () => {
    bed.ok('init', '--empty', 'c', '--storage', 'pool', '--target', 'm1');
    bed.ok('storage', 'volume', 'create', 'pool', 'data', '--target', 'm1');
    bed.ok('config', 'device', 'add', 'c', 'data', 'disk', 'pool=pool', 'source=data', 'path=/data');
    first = mark(1, VOLUMES);
    bed.ok('snapshot', 'create', 'c', 's');
    bed.ok('config', 'set', 'c', 'replication.members=m1,m2', 'replication.interval=24h');
    await bed.eventually('replication', 'sync', 'c');
  });

  test.each(['kill', 'failure'] as const)('has the old or the new replica after a %s at any step of an update', async (by) => {
    const steps = await bed.atEachStep(by, () => {
      const [before, marker] = [replicaOn(2), mark(1, VOLUMES)];
      return {
        victim: 2,
        command: ['replication', 'sync', 'c'],
        isOver: () => true,
        async check(hasSucceeded) {
          expect(hasSucceeded ? [[marker, marker]] : [before, [marker, marker]]).toContainEqual(replicaOn(2));
          await bed.eventually('replication', 'sync', 'c');
          expect(replicaOn(2)).toEqual([marker, marker]);
        },
      };
    });
    expect(steps).toBeGreaterThan(3);
  });

  test.each(ENDS)('loses nothing after a %s of the %s at any step of a failover between members that answer', async (by, end) => {
    const steps = await bed.atEachStep(by, () => {
      const from = holder();
      const [marker, command] = [mark(from, VOLUMES), ['replication', 'failover', 'c', '--target', `m${otherThan(from)}`]];
      return {
        victim: end === 'source' ? from : otherThan(from),
        command,
        isOver: () => !hasVolumes(from),
        async check(hasSucceeded) {
          await expectWhole(marker);
          if (!hasSucceeded && holder() === from) await bed.eventually(...command);
          await expectWhole(marker);
          expect(holder()).toBe(otherThan(from));
        },
      };
    });
    expect(steps).toBeGreaterThan(2);
  });

  test('keeps the data of a lost member although both members are killed again and again', async () => {
    const lost = holder();
    const heir = otherThan(lost);
    const replicated = mark(lost, VOLUMES);
    await bed.eventually('replication', 'sync', 'c');
    bed.ok('config', 'set', 'cluster.offline_threshold=11', 'cluster.healing_threshold=11', 'cluster.cold_start_wait=0');
    await until(() => bed.value('SELECT count(*) FROM nodes_leases WHERE lease_ms > 0') === '3', WAIT_MS, 'the leases');
    const newer = mark(lost, VOLUMES);
    await bed.cluster.member(lost).crash();
    silenceHost(bed.cluster.member(lost).dir);
    expect(await bed.killUntil(heir, () => !markers(heir, [...VOLUMES, SNAPSHOT]).includes('lost'))).toBeGreaterThan(1);
    await bed.eventually('config', 'set', 'cluster.healing_threshold=0');
    expect(await bed.killUntil(lost, () => !hasVolumes(lost))).toBeGreaterThan(1);
    await expectWhole(replicated);
    const saved = bed.value("SELECT name FROM instances_snapshots WHERE name LIKE 'failover-%'");
    expect(markers(heir, [`containers-snapshots/c/${saved}`, `custom-snapshots/default_data/${saved}`])).toEqual([newer, newer]);
  });

  test('leaves nothing when it is deleted', async () => {
    await bed.eventually('delete', 'c');
    bed.ok('storage', 'volume', 'delete', 'pool', 'data');
    await until(() => bed.value('SELECT count(*) FROM replicas') === '0', WAIT_MS, 'the replicas to go');
    expect([bed.entries(1), bed.entries(2)]).toEqual([[], []]);
  });
});
