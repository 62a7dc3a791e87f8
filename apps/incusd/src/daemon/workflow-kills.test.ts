/** Ends the daemon after each step of each kind of workflow, and checks what the next daemon makes of it. */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Stack } from '@incus/api/server/stack.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { LOCKS_TO_WORKFLOWS } from '@incus/db/migrations/0027-release-0.6.js';
import { listWorkflows } from '@incus/db/repositories/workflows/workflows.repository.js';
import { Fault } from '@incus/base/fault.js';
import { type Answer, DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { markedVma } from '../../../../test/fixtures/images/foreign-guests.js';
import { quickRepository } from '../../../../test/fixtures/restic-repository.js';
import { testIf } from '../../../../test/fixtures/skip.js';
import { until } from '../../../../test/fixtures/until.js';
import { type KindName, workflowKinds } from './workflow-kinds.js';
import { storedNameOf } from '../core/workflows/running-workflow.js';
import type { WorkflowKind } from '../core/workflows/workflow-kind.js';

jest.setTimeout(400_000);

const asRoot = testIf(process.geteuid?.() === 0, 'needs root to make a backup');

const STACK = '/1.0/x-stacks/shop';
const VAULT = '/1.0/x-backup-repositories/vault';
const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';

interface Scenario {
  readonly prepare?: () => Promise<unknown>;
  readonly begin: () => Promise<Answer>;
  /** How the result differs from the stack as it was created, by the last step that was done. */
  readonly expected: (step: string) => object;
}

let slice: DaemonSlice;

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const table = (): string => join(slice.dir, 'storage-pools/pool/custom/default_data/table');
/** The slice may be in `/dev/shm`, where a restore does not write. */
const hostDirectory = (): string => join('/tmp', `${basename(slice.dir)}-host`);
type Step = WorkflowKind['steps'][number];
const stepsOf = (name: KindName): WorkflowKind['steps'] => workflowKinds(slice)[name].steps;

const stepNamed = (kind: KindName, name: string): Step => stepsOf(kind).find((step) => step.name === name)!;

function apply(release: string, ...others: object[]): Promise<Answer> {
  const devices = { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } };
  const db = { kind: 'instance', name: 'db', state: 'running', restart: true, config: { 'limits.kernel.nofile': release }, devices };
  return slice.ask('POST', '/1.0/x-apply', {
    set: 'compose.shop',
    merge: true,
    objects: [{ kind: 'volume', name: 'data', pool: 'pool' }, db, ...others],
  });
}

async function backUp(): Promise<void> {
  const url = `${slice.dir}-vault`;
  await quickRepository(url, 'secret');
  await slice.ok('POST', '/1.0/x-backup-repositories', { name: 'vault', url, secrets: { password: 'secret' } });
  await slice.ask('PATCH', '/1.0/instances/db', { config: { 'backups.volumes': 'stack' } });
  await done(slice.ask('POST', `${VAULT}/backups`, { name: 'db' }));
}

async function outcome(): Promise<object> {
  const instances = await slice.ok<Instance[]>('GET', '/1.0/instances?recursion=1');
  const volumes = await slice.ok<string[]>('GET', VOLUMES);
  return {
    status: (await slice.ok<Stack>('GET', STACK)).status,
    instances: instances.map(({ name, config }) => `${name} ${config['limits.kernel.nofile']}`),
    volumes: volumes.filter((url) => !url.startsWith(`${VOLUMES}/data/`)),
    hasCheckpoint: (await slice.ok<string[]>('GET', `${VOLUMES}/data/snapshots`)).some((url) => url.includes('before-update')),
    data: readFileSync(table(), 'utf8'),
  };
}

const ADDED = { kind: 'instance', name: 'added', state: 'running', depends_on: ['db'], config: { 'limits.kernel.nofile': '1' } };

const AS_CREATED = { status: 'Running', instances: ['db 100'], volumes: [`${VOLUMES}/data`], hasCheckpoint: false, data: 'orders' };

/**
 * For a move see `test/release/stack-workflows.test.ts`, for protection `setup.test.ts`, for sharing `shares.test.ts`, and for the others
 * the tests below.
 */
const SCENARIOS: Record<Exclude<KindName, 'move' | 'stackRestore' | 'protection' | 'share' | 'task' | 'poolMove'>, Scenario> = {
  apply: {
    begin: () => apply('200'),
    expected: (step) => (['commit', 'prune', 'conclude'].includes(step) ? { instances: ['db 200'], hasCheckpoint: true } : {}),
  },
  setTask: {
    begin: () => slice.ask('POST', STACK, { action: 'stop' }),
    expected: () => ({ status: 'Stopped' }),
  },
  rollback: {
    async begin() {
      if ((await slice.ok<Stack>('GET', STACK)).checkpoint === null) await done(apply('200', ADDED));
      writeFileSync(table(), 'damaged');
      return slice.ask('POST', STACK, { action: 'rollback' });
    },
    expected: (step) => (step === 'plan' ? { instances: ['added 1', 'db 200'], hasCheckpoint: true, data: 'damaged' } : {}),
  },
  drill: {
    prepare: backUp,
    begin: () => slice.ask('POST', `${VAULT}/drills`, { name: 'db' }),
    expected: () => ({}),
  },
  restore: {
    prepare: backUp,
    async begin() {
      writeFileSync(table(), 'damaged');
      const [backup] = await slice.ok<RepositoryBackup[]>('GET', `${VAULT}/backups?recursion=1&name=db`);
      return slice.ask('POST', `${VAULT}/backups/${backup?.id}/restore`, { in_place: true, restart: true });
    },
    expected: (step) => (step === 'stop' ? { data: 'damaged' } : {}),
  },
  fork: {
    begin: () => slice.ask('POST', '/1.0/instances/db/x-forks', { count: 3, start: true }),
    expected: () => ({}),
  },
  import: {
    begin: () => slice.ask('POST', '/1.0/instances', markedVma(), { 'content-type': 'application/octet-stream', 'x-incus-name': 'vm' }),
    expected: () => ({}),
  },
};

/** @param begin Its workflow never gets past the step. */
async function crashAfter(step: Step, begin: () => Promise<Answer>, action: 'do' | 'undo' = 'do'): Promise<void> {
  const work: NonNullable<Step['do']> | NonNullable<Step['undo']> = step[action]!.bind(step);
  const reached = new Promise((resolve, reject) => {
    step[action] = (workflow, request?: unknown) => new Promise<never>(() => void work(workflow, request).then(resolve, reject));
  });
  expect((await begin()).error).toBe('');
  await reached;
  await slice.crash();
  slice = await DaemonSlice.start(slice.dir);
  await until(() => slice.store.readNow(listWorkflows).length === 0, 60_000, `the recovery after ${step.name}`);
}

beforeEach(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await done(apply('100'));
  writeFileSync(table(), 'orders');
});

afterEach(async () => {
  await slice.dispose();
  for (const path of [`${slice.dir}-vault`, hostDirectory()]) rmSync(path, { recursive: true, force: true });
});

for (const [name, { prepare, begin, expected }] of Object.entries(SCENARIOS)) {
  const declare = prepare === backUp ? asRoot : test;
  declare(`${name} ends whole after a crash at each step`, async () => {
    await prepare?.();
    for (const index of stepsOf(name as KindName).keys()) {
      const step = stepsOf(name as KindName)[index]!;
      if (step.do === undefined) continue;
      await crashAfter(step, begin);
      expect([step.name, await outcome()]).toEqual([step.name, { ...AS_CREATED, ...expected(step.name) }]);
    }
  });
}

/** The update adds a service, damages the data, and fails. */
function failUpdate(): Promise<Answer> {
  stepNamed('apply', 'trial').do = async () => {
    writeFileSync(table(), 'damaged');
    throw new Error('broken');
  };
  return apply('200', ADDED);
}

test('a failed update ends whole after a crash at each step of its rollback', async () => {
  for (const { name } of stepsOf('apply').filter((step) => step.undo !== undefined)) {
    await crashAfter(stepNamed('apply', name), failUpdate, 'undo');
    expect([name, await outcome()]).toEqual([name, AS_CREATED]);
  }
});

test('the stack runs again after a crash at each step of a move to a different pool, and the task then completes', async () => {
  await slice.ok('POST', '/1.0/storage-pools', { name: 'fast', driver: 'dir' });
  const empty = (): Promise<Answer> => slice.ask('POST', '/1.0/x-tasks/empty-pool', { pool: 'pool', target_pool: 'fast' });
  for (const { name } of stepsOf('poolMove')) {
    await crashAfter(stepNamed('poolMove', name), empty);
    expect([name, (await slice.ok<Stack>('GET', STACK)).status]).toEqual([name, 'Running']);
  }
  await done(empty());
  await slice.ok('DELETE', '/1.0/storage-pools/pool');
  expect(Object.keys((await slice.ok<Instance>('GET', '/1.0/instances/db')).devices ?? {})).toEqual(['data']);
  expect(readFileSync(table().replace('/pool/', '/fast/'), 'utf8')).toBe('orders');
});

test('the rows of updates and rollbacks name only the steps of release 0.4.0', () => {
  const storedOf = (kind: KindName): string[] => [...new Set(stepsOf(kind).map(storedNameOf))];
  expect(storedOf('apply')).toEqual(['plan', 'snapshot', 'change', 'commit']);
  expect(storedOf('rollback')).toEqual(['plan', 'restore']);
});

test('a service that release 0.4.0 has frozen for a checkpoint runs again', async () => {
  const step = stepNamed('apply', 'stop');
  step.do = () => done(slice.ask('PUT', '/1.0/instances/db/state', { action: 'freeze' }));
  await crashAfter(step, () => apply('200'));
  expect(await outcome()).toEqual(AS_CREATED);
});

asRoot('the restore of a stack is removed after a crash, except for a path that the user has replaced', async () => {
  const host = hostDirectory();
  const fill = (name: string): void => void mkdirSync(join(host, name, 'content'), { recursive: true });
  for (const name of ['restored', 'replaced']) {
    fill(name);
    const disk = { type: 'disk', source: join(host, name), path: `/${name}`, 'source.backup': 'true' };
    await slice.ok('PATCH', '/1.0/instances/db', { devices: { [name]: disk } });
  }
  await backUp();
  const [backup] = await slice.ok<RepositoryBackup[]>('GET', `${VAULT}/backups?recursion=1&name=db`);
  await done(slice.ask('DELETE', `${STACK}?volumes=true`));
  rmSync(host, { recursive: true });

  const step = stepsOf('stackRestore')[0]!;
  const create = step.do!.bind(step);
  step.do = async (...args) => {
    await create(...args);
    await done(slice.ask('PUT', '/1.0/instances/db/state', { action: 'start' }));
    renameSync(join(host, 'replaced'), join(host, 'aside'));
    fill('replaced');
  };
  await crashAfter(step, () => slice.ask('POST', '/1.0/x-stacks', { repository: 'vault', backup: backup?.id }));
  expect([await slice.ok('GET', '/1.0/instances'), await slice.ok('GET', VOLUMES)]).toEqual([[], []]);
  const left = readdirSync(host, { recursive: true, encoding: 'utf8' });
  expect(left.sort()).toEqual(['aside', 'aside/content', 'replaced', 'replaced/content', 'restored']);
});

test('a rollback that has stopped the services is finished', async () => {
  await done(apply('200'));
  slice.pools.failNext('createSnapshot', new Fault('internal', 'interrupted'));
  const step = stepNamed('rollback', 'rescue');
  const restore = step.do!.bind(step);
  step.do = (...args) => expect(restore(...args)).rejects.toThrow('interrupted');
  await crashAfter(step, SCENARIOS.rollback.begin);
  expect(await outcome()).toEqual(AS_CREATED);
});

test('an update that release 0.3.0 has left is rolled back', async () => {
  const step = stepNamed('apply', 'change');
  const change = step.do!.bind(step);
  step.do = async (...args) => {
    await change(...args);
    writeFileSync(table(), 'damaged');
    await slice.store.transaction(async (tx) => {
      tx.run('UPDATE applied_sets SET (node_id, operation) = (SELECT node_id, operation FROM workflows)');
      tx.run('DELETE FROM workflows');
      for (const sql of LOCKS_TO_WORKFLOWS.trim().split(/;\s*/).filter(Boolean)) tx.run(sql);
    });
  };
  await crashAfter(step, () => apply('200'));
  expect(await outcome()).toEqual(AS_CREATED);
});
