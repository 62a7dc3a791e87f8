import { request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { join } from 'node:path';
import { X509Certificate } from 'node:crypto';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { DaemonSlice, freePort, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';

let slice: DaemonSlice;
let port: number;
let measurer: TlsClient;
let limited: TlsClient;
let stranger: TlsClient;

interface Text {
  readonly status: number;
  readonly body: string;
}

function read(send: typeof httpRequest, options: object, path: string): Promise<Text> {
  return new Promise((resolve, reject) => {
    const request = send({ ...options, path }, (response) => {
      let body = '';
      response.setEncoding('utf8').on('data', (chunk: string) => (body += chunk));
      response.on('end', () => resolve({ status: response.statusCode ?? 0, body }));
    });
    request.on('error', reject);
    request.end();
  });
}

const local = (path = '/1.0/metrics'): Promise<Text> =>
  read(httpRequest, { socketPath: join(slice.dir, 'unix.socket'), agent: false }, path);
const remote = (client: TlsClient, path = '/1.0/metrics', at = port): Promise<Text> =>
  read(httpsRequest, { host: '127.0.0.1', port: at, agent: client.agent }, path);
/** Values of a series by its labels as written. */
const valuesOf = (body: string, name: string): Record<string, string> =>
  Object.fromEntries(
    [...body.matchAll(new RegExp(`^${name}(?:\\{(.*)\\})? (\\S+)$`, 'gm'))].map(([, labels = '', value = '']) => [labels, value]),
  );

async function trust(name: string, more: object): Promise<TlsClient> {
  const client = await slice.client(name);
  const certificate = client.certificate.certificate.replace(/-----[A-Z ]+-----|\n/g, '');
  await slice.ok('POST', '/1.0/certificates', { name, certificate, type: 'metrics', ...more });
  return client;
}

async function launch(name: string, project: string, start: boolean): Promise<void> {
  const devices = { root: { type: 'disk', path: '/', pool: 'p' }, eth0: { type: 'nic', nictype: 'p2p', name: 'eth0' } };
  const answer = await slice.ask('POST', `/1.0/instances?project=${project}`, {
    name,
    source: { type: 'none' },
    devices,
    profiles: [],
    start,
  });
  expect(await slice.outcome(answer)).toBe('');
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  port = Number((await slice.listen()).split(':').at(-1));
  await slice.ok('POST', '/1.0/storage-pools', { name: 'p', driver: 'dir' });
  await slice.ok('POST', '/1.0/projects', { name: 'theirs', config: { 'features.profiles': 'false' } });
  await launch('c1', 'default', true);
  await launch('off', 'default', false);
  await launch('c2', 'theirs', true);
  measurer = await trust('all', {});
  limited = await trust('limited', { restricted: true, projects: ['theirs'] });
  stranger = await slice.client('stranger');
});
afterAll(() => slice.dispose());

describe('figures of instances', () => {
  test('are those of the running ones, with the contract’s labels', async () => {
    const { status, body } = await local();
    expect(status).toBe(200);
    expect(body.endsWith('# EOF\n')).toBe(true);
    expect(Object.keys(valuesOf(body, 'incus_procs_total')).sort()).toEqual([
      'name="c1",project="default",type="container"',
      'name="c2",project="theirs",type="container"',
    ]);
    const [started, now] = ['incus_boot_time_seconds', 'incus_time_seconds'].map((name) => Number(Object.values(valuesOf(body, name))[0]));
    expect(started).toBeGreaterThan(Date.now() / 1000 - 3600);
    expect(now).toBeGreaterThanOrEqual(started!);
    expect(Object.keys(valuesOf(body, 'incus_cpu_seconds_total'))).toContain(
      'cpu="0",mode="user",name="c1",project="default",type="container"',
    );
    expect(Object.keys(valuesOf(body, 'incus_network_receive_bytes_total'))).toContain(
      'device="eth0",name="c1",project="default",type="container"',
    );
    expect(Object.keys(valuesOf(body, 'incus_filesystem_size_bytes'))).toContain(
      'device="/dev/fake0",fstype="fake",mountpoint="/",name="c1",project="default",type="container"',
    );
    expect(body).not.toContain('name="off"');
  });

  test('are measured once for everybody who asks within a while', async () => {
    const bodies = await Promise.all([local(), local(), remote(measurer)]);
    expect(new Set(bodies.map(({ body }) => JSON.stringify(valuesOf(body, 'incus_disk_read_bytes_total')))).size).toBe(1);
  });

  test('can be asked for by project', async () => {
    const { body } = await local('/1.0/metrics?project=theirs');
    expect(Object.keys(valuesOf(body, 'incus_procs_total'))).toEqual(['name="c2",project="theirs",type="container"']);
  });
});

describe('who may see them', () => {
  test('a certificate for metrics opens nothing else', async () => {
    expect((await remote(measurer)).body).toContain('name="c1"');
    expect((await remote(measurer, '/1.0/instances')).status).toBe(403);
    expect((await remote(stranger)).status).toBe(403);
  });

  test('one that is limited to projects shows those, and nothing of the daemon', async () => {
    const { body } = await remote(limited);
    expect(body).toContain('name="c2"');
    expect(body).not.toContain('name="c1"');
    expect(body).not.toContain('incus_raft_term');
    expect(body).not.toMatch(/project="default"|incus_storage_pool|incus_cluster|incus_instances_down|incus_health_/);
    expect(valuesOf(body, 'incus_project_resources_total')).toMatchObject({ 'project="theirs",resource="containers"': '1' });
  });

  test('a certificate that is taken back shows nothing', async () => {
    const gone = await trust('gone', {});
    expect((await remote(gone)).status).toBe(200);
    const list = (await slice.ok('GET', '/1.0/certificates?recursion=1')) as { name: string; fingerprint: string }[];
    await slice.ok('DELETE', `/1.0/certificates/${list.find(({ name }) => name === 'gone')?.fingerprint ?? ''}`);
    expect((await remote(gone)).status).toBe(403);
  });

  test('at an address of their own there is nothing else, and without authentication they are everybody’s', async () => {
    const own = await freePort();
    await slice.ok('PATCH', '/1.0', { config: { 'core.metrics_address': `127.0.0.1:${own}` } });
    expect((await remote(measurer, '/1.0/metrics', own)).body).toContain('name="c1"');
    expect((await remote(measurer, '/1.0/metrics/targets', own)).body).toContain(`["127.0.0.1:${own}"]`);
    expect((await remote(measurer, '/1.0/instances', own)).status).toBe(404);
    expect((await remote(stranger, '/1.0/metrics', own)).status).toBe(403);
    await slice.ok('PATCH', '/1.0', { config: { 'core.metrics_authentication': 'false' } });
    expect((await remote(stranger, '/1.0/metrics', own)).body).toContain('name="c1"');
    await slice.ok('PATCH', '/1.0', { config: { 'core.metrics_authentication': '', 'core.metrics_address': '' } });
    await expect(remote(stranger, '/1.0/metrics', own)).rejects.toThrow(/ECONNREFUSED|hang up|ECONNRESET/);
  });
});

test('where figures are is told to whoever may see them, for Prometheus to find it', async () => {
  const { status, body } = await remote(measurer, '/1.0/metrics/targets');
  expect([status, JSON.parse(body)]).toEqual([200, [{ targets: [`127.0.0.1:${port}`], labels: { __meta_incus_member: 'none' } }]]);
  expect((await remote(stranger, '/1.0/metrics/targets')).status).toBe(403);
});

test('the daemon tells of its log, its database, its answers and its process', async () => {
  await slice.ask('GET', '/1.0/instances/missing');
  const { body } = await local();
  expect(valuesOf(body, 'incus_raft_role')).toMatchObject({ 'role="leader"': '1', 'role="follower"': '0' });
  for (const name of ['incus_database_revision', 'process_open_fds', 'process_resident_memory_bytes', 'incus_uptime_seconds'])
    expect(Number(valuesOf(body, name)[''])).toBeGreaterThan(0);
  expect(Number(valuesOf(body, 'incus_database_transactions_total')['outcome="committed"'])).toBeGreaterThan(3);
  expect(valuesOf(body, 'incus_api_requests_total')).toMatchObject({ 'method="GET",route="/1.0/instances/:name",code="404"': '1' });
  expect(Number(valuesOf(body, 'incus_api_request_duration_seconds_count')['method="GET",route="/1.0/instances/:name"'])).toBe(1);
});

test('projects have counts, and those with a limit have limits and usage, as in Incus 7.0', async () => {
  const { config } = await slice.ok<{ config: object }>('GET', '/1.0/projects/theirs');
  await slice.ok('PUT', '/1.0/projects/theirs', { config: { ...config, 'limits.instances': '3' } });
  const { body } = await local();
  const ofDefault = Object.entries(valuesOf(body, 'incus_project_resources_total')).filter(([labels]) => labels.includes('"default"'));
  expect(ofDefault.map(([labels, count]) => `${labels.split('"')[3]} ${count}`).join()).toBe(
    'containers 2,virtual-machines 0,images 0,profiles 1,networks 0,storage-volumes 0',
  );
  const limits = valuesOf(body, 'incus_project_limit');
  expect(Object.keys(limits)).toHaveLength(8);
  expect(limits).toMatchObject({ 'project="theirs",resource="instances"': '3', 'project="theirs",resource="cpu"': '-1' });
  expect(valuesOf(body, 'incus_project_usage')).toMatchObject({ 'project="theirs",resource="instances"': '1' });
});

test('a single server has the facts of the health check, and no series about members', async () => {
  const { body } = await local();
  expect(valuesOf(body, 'incus_storage_pool_up')).toEqual({ 'driver="dir",pool="p"': '1' });
  expect(Number(valuesOf(body, 'incus_storage_pool_size_bytes')['driver="dir",pool="p"'])).toBeGreaterThan(0);
  for (const name of ['incus_instances_down', 'incus_apply_failures', 'incus_snapshot_schedules_overdue'])
    expect(valuesOf(body, name)).toEqual({ '': '0' });
  expect(body).not.toContain('incus_cluster_');
});

describe('figures of the alerts follow the fault that they are for', () => {
  const figure = async (name: string, labels = ''): Promise<number> => Number(valuesOf((await local()).body, name)[labels]);

  test('IncusWarnings: one that was acknowledged is silent', async () => {
    const before = await figure('incus_warnings_new');
    const warning = { location: '', project: '', entity_type_code: -1, entity_id: -1, type_code: 13, message: 'for this test' };
    await slice.ok('POST', '/internal/debug/warnings', warning);
    expect(await figure('incus_warnings_new')).toBe(before + 1);
    const list = (await slice.ok('GET', '/1.0/warnings?recursion=1')) as { uuid: string; last_message: string }[];
    const uuid = list.find((one) => one.last_message === 'for this test')?.uuid ?? '';
    await slice.ok('PUT', `/1.0/warnings/${uuid}`, { status: 'acknowledged' });
    expect(await figure('incus_warnings_new')).toBe(before);
  });

  test('IncusClockSkew: the clock of the machine is told', async () => {
    const aheadMs = 3600_000;
    const now = Date.now;
    const clock = jest.spyOn(Date, 'now').mockImplementation(() => now() + aheadMs);
    try {
      expect((await figure('incus_clock_seconds')) - now() / 1000).toBeGreaterThan(aheadMs / 1000 - 60);
    } finally {
      clock.mockRestore();
    }
  });

  test('IncusCertificateExpiry: the end of the certificate is told', async () => {
    const { validTo } = new X509Certificate(readFileSync(join(slice.dir, 'server.crt')));
    expect(await figure('incus_certificate_expiry_seconds', 'file="server.crt"')).toBe(Date.parse(validTo) / 1000);
  });

  test('IncusEventLoopLate: a daemon that is busy for long says for how long', async () => {
    await local();
    const wasLate = async (): Promise<boolean> => {
      const endMs = performance.now() + 300;
      while (performance.now() < endMs);
      // The delay is measured by a timer. A look that comes before it begins the measurement again.
      await new Promise((resolve) => setTimeout(resolve, 50));
      return (await figure('incus_event_loop_delay_seconds')) > 0.2;
    };
    await until(wasLate, 5000, 'the delay to be told');
  });

  test('IncusDescriptorsScarce: open files are counted', async () => {
    const before = await figure('process_open_fds');
    const open = Array.from({ length: 100 }, () => openSync('/dev/null', 'r'));
    try {
      // Connections of other tests come and go.
      expect(await figure('process_open_fds')).toBeGreaterThan(before + 50);
    } finally {
      for (const one of open) closeSync(one);
    }
    expect(await figure('process_max_fds')).toBeGreaterThan(before);
  });

  test('IncusDatabaseDiskNearlyFull: size and free space are those of the disk', async () => {
    const [free, size] = [await figure('incus_database_disk_avail_bytes'), await figure('incus_database_disk_size_bytes')];
    expect(free).toBeGreaterThan(0);
    expect(size).toBeGreaterThanOrEqual(free);
  });
});
