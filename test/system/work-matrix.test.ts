/** For each kind of slow work: while tenant A has all the slots that it can get, A's next request waits, and B's is served. */
import { rmSync } from 'node:fs';
import { request } from 'node:https';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { getBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { BootOrder } from '../../apps/incusd/src/instances/startup/boot-order.js';
import { OperationsService } from '../../apps/incusd/src/core/operations/operations.service.js';
import { runScheduled } from '../../apps/incusd/src/core/operations/scheduled-work.js';
import type { WorkKind } from '../../apps/incusd/src/core/operations/slow-work.js';
import { WorkScheduler } from '../../apps/incusd/src/core/operations/work-scheduler.js';
import { DaemonSlice } from '../fixtures/daemon-slice.js';
import { unified } from '../fixtures/images-slice.js';
import { RoleHolder } from '../fixtures/role-holder.js';
import { StreamTree } from '../fixtures/stream-server.js';
import { until } from '../fixtures/until.js';

const BACKUPS = '/1.0/x-backup-repositories/vault/backups';
const ROOT_DISK = { root: { type: 'disk', path: '/', pool: 'pool' } };

interface Tenant {
  readonly project: string;
  readonly client: RoleHolder;
}

interface Row {
  /** Resolves when the work is done. */
  readonly request: (tenant: Tenant) => Promise<unknown>;
  readonly isByClient?: true;
}

let slice: DaemonSlice;
let mirror: StreamTree;
let address: string;
let a: Tenant;
let b: Tenant;

async function must({ project, client }: Tenant, ...[method, path, body]: Parameters<RoleHolder['ask']>): Promise<void> {
  expect(await client.errorOf(method, `${path}?project=${project}`, body)).toBe('');
}

async function tenant(project: string): Promise<Tenant> {
  const allowed = { 'restricted.backups': 'allow', 'restricted.backups.repositories': 'vault' };
  const config = { restricted: 'true', ...allowed, 'restricted.images.servers': new URL(mirror.url).host };
  await slice.ok('POST', '/1.0/projects', { name: project, config });
  const made = { project, client: await RoleHolder.trusted(slice, project, { restricted: true, projects: [project] }) };
  await must(made, 'POST', '/1.0/instances', { name: 'web', source: { type: 'none' }, devices: ROOT_DISK });
  return made;
}

beforeAll(async () => {
  [slice, mirror] = await Promise.all([DaemonSlice.start(), StreamTree.start()]);
  address = await slice.listen();
  await slice.addPool();
  const repository = { name: 'vault', url: `${slice.dir}-vault`, secrets: { password: 'secret' } };
  await slice.ok('POST', '/1.0/x-backup-repositories', repository);
  [a, b] = [await tenant('a'), await tenant('b')];
}, 120_000);
afterAll(async () => {
  await Promise.all([slice.dispose(), mirror.stop()]);
  rmSync(`${slice.dir}-vault`, { recursive: true, force: true });
});

function pull(by: Tenant, alias: string): Promise<void> {
  mirror.offer({ '20240101': { metadata: unified(alias) } }, { aliases: alias });
  const source = { type: 'image', mode: 'pull', protocol: 'simplestreams', server: mirror.url, certificate: mirror.certificate, alias };
  return must(by, 'POST', '/1.0/images', { source });
}

function download({ project, client }: Tenant, path: string): Promise<void> {
  const options = { method: 'POST', agent: client.client.agent, headers: { accept: 'application/octet-stream' } };
  return new Promise((resolve, reject) => {
    const sent = request(`https://${address}${path}?project=${project}`, options, (answer) => {
      answer.resume().on('end', () => (answer.statusCode === 200 ? resolve() : reject(new Error(`${path}: ${answer.statusCode}`))));
    });
    sent.on('error', reject).end('{}');
  });
}

const never = new AbortController().signal;
const ROWS: Readonly<Record<WorkKind, Row | string>> = {
  operation: { request: (by) => must(by, 'POST', '/1.0/instances', { name: 'new', source: { type: 'none' }, devices: ROOT_DISK }) },
  imageLookup: { request: (by) => pull(by, 'first') },
  imageDownload: { request: (by) => pull(by, 'second') },
  archive: { request: (by) => must(by, 'POST', '/1.0/instances/web/backups', { name: 'kept' }) },
  exportStream: { request: (by) => download(by, '/1.0/instances/web/backups') },
  backupJob: 'B goes next, because `limits.jobs` allows no spare slot: the test below',
  repositoryQuery: { request: (by) => must(by, 'GET', BACKUPS), isByClient: true },
  repositoryTransfer: {
    isByClient: true,
    async request(by) {
      await must(by, 'POST', BACKUPS, { type: 'instance', name: 'web' });
      const [backup] = (await by.client.ask('GET', `${BACKUPS}?project=${by.project}`)).metadata as { id: string }[];
      await must(by, 'DELETE', `${BACKUPS}/${backup?.id}`);
    },
  },
  historySearch: { request: (by) => must(by, 'GET', '/1.0/x-operations'), isByClient: true },
  plan: { request: (by) => must(by, 'POST', '/1.0/x-plans/apply', { set: 'site', objects: [] }), isByClient: true },
  healthCheck: {
    async request(by) {
      await must(by, 'PATCH', '/1.0/instances/web', { config: { 'healthcheck.command': 'true', 'healthcheck.interval': '1s' } });
      await must(by, 'PUT', '/1.0/instances/web/state', { action: 'start' });
      const state = (): Promise<InstanceState> => slice.ok('GET', `/1.0/instances/web/state?project=${by.project}`);
      await until(async () => (await state()).x_health?.status === 'healthy', 10_000, 'a health check');
      await must(by, 'PUT', '/1.0/instances/web/state', { action: 'stop', force: true });
    },
  },
  scheduled: {
    request: ({ project }) =>
      runScheduled(slice.get(OperationsService), {
        ...{ description: 'Scheduled', items: [project], project: String, name: String, stopping: never },
        work: () => Promise.resolve(),
      }),
  },
  autostart: {
    request: ({ project }) =>
      slice.get(BootOrder).start([slice.store.readNow((view) => getInstance(view, project, 'web'))], never, () => Promise.resolve()),
  },
  replication: 'needs a cluster: apps/incusd/src/protection/replication/sending/timetable.test.ts',
};

const tried = Object.entries(ROWS).flatMap(([kind, row]) => (typeof row === 'string' ? [] : [[kind as WorkKind, row] as const]));

test.each(tried)(
  '%s: B is served while A waits',
  async (kind, { request: perform, isByClient }) => {
    const scheduler = slice.get(WorkScheduler);
    const order = { owner: isByClient ? `tls/${a.client.client.certificate.fingerprint}` : a.project };
    let release = (): void => undefined;
    const released = new Promise<void>((resolve) => (release = resolve));
    // Where a slot is held for a limited time, the next of these takes it.
    const backlog = kind === 'operation' ? 200 : 1;
    while (scheduler.waiting(kind, order) < backlog) void scheduler.run(kind, order, () => released);
    const run = jest.spyOn(scheduler, 'run');
    const ofA = { isDone: false };
    const waiting = perform(a).finally(() => (ofA.isDone = true));
    try {
      await until(() => run.mock.calls.some(([one, { owner }]) => one === kind && owner === order.owner), 10_000, "A's request to wait");
      await perform(b);
      expect(ofA.isDone).toBe(false);
    } finally {
      run.mockRestore();
      release();
    }
    await waiting;
  },
  120_000,
);

test("backupJob: B's job begins before the jobs of A that have waited longer", async () => {
  const scheduler = slice.get(WorkScheduler);
  await slice.ok('PATCH', '/1.0/x-backup-repositories/vault', { config: { 'limits.jobs': '1' } });
  const queue = { key: slice.store.readNow((view) => getBackupRepository(view, 'vault').id), slots: () => 1 };
  const ends: (() => void)[] = [];
  for (let count = 0; count < 2; count++)
    void scheduler.run('backupJob', { owner: 'a', queue }, () => new Promise<void>((end) => ends.push(end)));
  const backup = must(b, 'POST', BACKUPS, { type: 'instance', name: 'web' });
  await until(() => scheduler.waiting('backupJob', { owner: 'b', queue }) === 1, 10_000, "B's job to wait");
  ends.shift()?.();
  await backup;
  await until(() => ends.length === 1, 10_000, "A's second job");
  ends.shift()?.();
}, 120_000);
