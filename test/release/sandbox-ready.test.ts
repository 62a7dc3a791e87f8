/** Random commands get the same answers with and without `run.ready`, in a cluster on fake drivers. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { messageOf } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { isKeptReady } from '@incus/api/instances/lifetime.js';
import { connect, type Incus } from '@incus/client/index.js';
import type { ProjectState, ProjectStateResource } from '@incus/api/projects/project.js';
import { runSeed } from '../../tools/test/seed.mjs';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';
import { Seeded } from '../simulation/seeded.js';

jest.setTimeout(900_000);

const STEPS = 60;
const MEMBERS = [1, 2, 3];
/** Each leaves a guest that was started before it different from a new one. */
const GUEST_CHANGES = [
  (value: number) => `profile set default limits.memory=${100 * (1 + (value % 3))}MiB environment.STEP=${value}`,
  (value: number) => `project set ci lifetime.max=${value + 1}h`,
  (value: number) => `storage set pool volume.size=${value + 1}GiB`,
  (value: number) => `config set images.remote_cache_expiry=${value + 1}`,
];

let cluster: FakeCluster;
let clients: Incus[];

const ok = (line: string, input = ''): string => cluster.member(1).ok(line.split(' '), { client: 'ours', input });
const masked = (text: string): string => text.replaceAll(/run-[0-9a-f]{12}|Expires: .*/g, '*');

function answerTo(line: string): string {
  const { status, stderr } = cluster.member(1).incus(line.split(' '), { client: 'ours', env: { INCUS_PROJECT: 'ci' } });
  return `${line}: ${status} ${masked(stderr)}`;
}

function guestOf({ location, expanded_config: config = {}, expanded_devices: devices, profiles }: Instance): unknown {
  const lasting = Object.entries(config).filter(([key]) => !key.startsWith('volatile.') || key === 'volatile.base_image');
  return { location, profiles, config: Object.fromEntries(lasting), devices };
}

/** One pass of the commands of a seed, in a new project. */
class Play {
  readonly answers: unknown[] = [];
  /** How many jobs got an instance that existed before them. */
  hits = 0;
  private readonly jobs: (() => Promise<unknown>)[] = [];
  private readonly random = new Seeded(runSeed());
  private changedAtMs = 0;
  private evacuated: number | undefined;

  async run(ready: string): Promise<void> {
    ok(`project create ci -c features.images=false -c restricted=true -c limits.instances=6 -c run.ready=${ready}`);
    ok('profile device add default root disk path=/ pool=pool --project ci');
    ok('profile set default limits.memory=100MiB --project ci');
    for (let step = 0; step < STEPS; step++) {
      this.answers.push(await this.random.pick(this.steps(step))(), await this.usage());
      // Half of the steps meet instances that boot, or have yet to give way.
      if (this.random.chance(0.5) && ready !== '') await this.untilReadyFit();
    }
    for (const end of this.jobs) await end();
    if (this.evacuated !== undefined) this.evacuateOrRestore();
    ok('project delete ci --force', 'yes\n');
  }

  private steps(step: number): (() => unknown)[] {
    const { random } = this;
    const begin = () => this.beginJob();
    const end = () => this.jobs.splice(random.below(this.jobs.length), 1)[0]?.();
    return [
      ...[begin, begin, begin, begin, end, end, end],
      () => answerTo(`create tiny real${random.below(2)}`),
      () => answerTo(`delete --force real${random.below(2)}`),
      () => answerTo(`project set ci limits.instances=${random.between(2, 8)}`),
      () => answerTo(`project set ci limits.memory=${100 * random.between(3, 12)}MiB`),
      () => this.changeGuests(random.pick(GUEST_CHANGES)(step)),
      () => this.evacuateOrRestore(),
    ];
  }

  private changeGuests(line: string): string {
    const beforeMs = Date.now();
    const answer = answerTo(line);
    if (answer.startsWith(`${line}: 0`)) this.changedAtMs = beforeMs;
    return answer;
  }

  private evacuateOrRestore(): string {
    const member = this.evacuated ?? this.random.pick(MEMBERS);
    this.evacuated = this.evacuated === undefined ? member : undefined;
    return answerTo(this.evacuated ? `cluster evacuate m${member} --force --action force-stop` : `cluster restore m${member} --force`);
  }

  /** @returns Its guest, or the refusal. */
  private async beginJob(): Promise<unknown> {
    const { instances } = this.random.pick(clients);
    const known = (await instances.list()).map(({ name }) => name);
    let outcome: Promise<string> = Promise.resolve('');
    const begun = await new Promise<Instance | string>((resolve) => {
      const before = async (name: string): Promise<void> => {
        const instance = await instances.get(name);
        await new Promise<void>((end) => {
          this.jobs.push(() => (end(), outcome));
          resolve(instance);
        });
      };
      outcome = instances.runOnce('tiny', ['echo', 'done'], { before }).then(
        ({ stdout }) => stdout,
        (error: unknown) => masked(messageOf(error)),
      );
      void outcome.then(resolve);
    });
    if (typeof begun === 'string') return begun;
    if (known.includes(begun.name)) this.hits++;
    expect(Date.parse(begun.created_at)).toBeGreaterThanOrEqual(this.changedAtMs);
    return guestOf(begun);
  }

  private async usage(): Promise<Record<'instances' | 'memory', ProjectStateResource>> {
    const { resources } = (await clients[0]!.client.get<ProjectState>('/1.0/projects/ci/state')).value;
    return { instances: resources['instances']!, memory: resources['memory']! };
  }

  /** They take all room that real instances leave, and no more. */
  private untilReadyFit(): Promise<void> {
    const each = 2 ** 20 * Number.parseInt(ok('profile get default limits.memory --project ci'), 10);
    const fits = async (): Promise<boolean> => {
      const { instances, memory } = await this.usage();
      const ready = (await clients[0]!.instances.list()).filter(({ config }) => isKeptReady(config));
      const byMemory = memory.Limit < 0 ? Infinity : Math.floor((memory.Limit - memory.Usage) / each);
      const wanted = Math.min(MEMBERS.length - (this.evacuated ? 1 : 0), instances.Limit - instances.Usage, byMemory);
      return ready.length === Math.max(0, wanted) && ready.every(({ status }) => status === 'Running');
    };
    return until(fits, 10_000, 'the ready instances to fit', 300);
  }
}

beforeAll(async () => {
  cluster = await FakeCluster.start('ready', MEMBERS.length);
  for (const member of MEMBERS) ok(`storage create pool dir --target m${member}`);
  ok('storage create pool dir');
  ok('profile device add default root disk path=/ pool=pool');
  cluster.importImage('tiny');
  clients = await Promise.all(MEMBERS.map((member) => connect({ socket: `${cluster.member(member).dir}/unix.socket`, project: 'ci' })));
});

afterAll(async () => {
  for (const client of clients ?? []) client.close();
  await cluster.dispose();
});

test('a job gets the same answer, member and guest, and the project has the same room', async () => {
  const [without, withReady] = [new Play(), new Play()];
  await without.run('');
  ok('storage unset pool volume.size');
  ok('config unset images.remote_cache_expiry');
  await withReady.run('tiny=1');
  expect(withReady.answers).toEqual(without.answers);
  expect([without.hits, withReady.hits > 0]).toEqual([0, true]);
});

test('an evacuation lets a job end, and its plan has no ready instance', async () => {
  ok('project set default run.ready=tiny=1');
  await until(() => ok('list -c s -f csv') === 'RUNNING\n'.repeat(3), 10_000, 'three ready instances', 300);
  expect(ok('query /1.0/x-plans/evacuation/m1')).not.toContain('run-');
  const incus = await connect({ socket: `${cluster.member(2).dir}/unix.socket` });
  let evacuation: Promise<unknown> = Promise.resolve();
  const before = async (name: string): Promise<void> => {
    const { location } = await incus.instances.get(name);
    evacuation = (await incus.client.operation('POST', `/1.0/cluster/members/${location}/state`, { action: 'evacuate' })).wait();
    await until(() => ok('query /1.0/operations?recursion=1&all-projects=true').includes('Waiting for runs'), 10_000, 'the wait', 300);
  };
  expect(await incus.instances.runOnce('tiny', ['echo', 'done'], { before })).toMatchObject({ exitCode: 0, stdout: 'done\n' });
  await evacuation.finally(() => incus.close());
  expect(ok('list -c L -f csv').split('\n').sort().join('')).toBe('m2m3');
  ok('cluster restore m1 --force');
});

test('a member that only keeps instances ready can be removed', async () => {
  await until(() => ok('list -c s -f csv') === 'RUNNING\n'.repeat(3), 10_000, 'three ready instances', 300);
  ok('cluster remove m3');
  expect(ok('list -c L -f csv').split('\n').sort().join('')).toBe('m1m2');
});

test('no instance is kept ready that would take the port of a real one', async () => {
  ok('project unset default run.ready');
  await until(() => ok('list -f csv') === '', 10_000, 'no instances', 300);
  ok('profile device add default web proxy listen=tcp:127.0.0.1:38471 connect=tcp:127.0.0.1:80');
  ok('project set default run.ready=tiny=1');
  await until(() => ok('warning list -f json').includes('would be in the way'), 20_000, 'the warning', 1_000);
  expect(ok('list -f csv')).toBe('');
});
