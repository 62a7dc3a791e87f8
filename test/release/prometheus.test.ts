import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** Debian's Prometheus beside three members on fake drivers, with the configuration of `deploy/`. */
const DEPLOY = join(import.meta.dirname, '../../deploy');
const hasPrometheus = existsSync('/usr/bin/prometheus') && existsSync('/usr/bin/promtool');

let members: TestDaemon[] = [];
let work = '';
let prometheus: ChildProcess | undefined;
let port = 0;

const promtool = (...args: string[]): { readonly status: number | null; readonly output: string } => {
  const { status, stdout, stderr } = spawnSync('promtool', args, { cwd: join(DEPLOY, 'prometheus'), encoding: 'utf8' });
  return { status, output: `${stdout}${stderr}` };
};

interface Found {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [number, string];
}

function ask(path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const sent = request({ host: '127.0.0.1', port, path, agent: false }, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
      response.on('end', () => resolve(text));
    });
    sent.on('error', reject);
    sent.end();
  });
}

async function query(expression: string): Promise<readonly Found[]> {
  const answer = JSON.parse(await ask(`/api/v1/query?query=${encodeURIComponent(expression)}`)) as {
    readonly status: string;
    readonly error?: string;
    readonly data: { readonly result: readonly Found[] };
  };
  if (answer.status !== 'success') throw new Error(`${expression}: ${answer.error ?? answer.status}`);
  return answer.data.result;
}

/** The configuration that is shipped, with this test's addresses and a faster clock. @param asked Ports of the members that are asked for all. */
function configure(asked: readonly [number, number]): void {
  const certificate = readFileSync(join(members[0]!.dir, 'cluster.crt'), 'utf8');
  const [, name = ''] = /DNS:([^,]+)/.exec(new X509Certificate(certificate).subjectAltName ?? '') ?? [];
  mkdirSync(join(work, 'tls'));
  writeFileSync(join(work, 'tls/cluster.crt'), certificate);
  for (const file of ['metrics.crt', 'metrics.key']) cpSync(join(work, file), join(work, 'tls', file));
  cpSync(join(DEPLOY, 'prometheus/incus.rules.yml'), join(work, 'incus.rules.yml'));
  const text = readFileSync(join(DEPLOY, 'prometheus/prometheus.yml'), 'utf8')
    .replace('one.example.net:8443', `127.0.0.1:${asked[0]}`)
    .replace('two.example.net:8443', `127.0.0.1:${asked[1]}`)
    .replaceAll('server_name: incus.example.net', `server_name: ${name}`)
    .replaceAll(/(scrape_interval|evaluation_interval|refresh_interval): \w+/g, '$1: 1s');
  writeFileSync(join(work, 'prometheus.yml'), text);
}

async function startPrometheus(): Promise<void> {
  port = await freeClusterPort();
  const flags = [`--config.file=${join(work, 'prometheus.yml')}`, `--storage.tsdb.path=${mkdtempSync(join(work, 'data-'))}`];
  prometheus = spawn('prometheus', [...flags, `--web.listen-address=127.0.0.1:${port}`, '--log.level=warn'], {
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  const answers = (): Promise<boolean> =>
    ask('/-/ready').then(
      (text) => text.includes('Ready'),
      () => false,
    );
  await until(answers, 30_000, 'Prometheus');
}

describeIf(hasPrometheus, 'needs Prometheus')('Prometheus', () => {
  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-prometheus-'));
    const options = { flags: ['--fake'], environment: { INCUS_REBOOT_COMMAND: `exec ${join(DEPLOY, '../bin/incus')} admin shutdown` } };
    members = await Promise.all(['one', 'two', 'three'].map((name) => TestDaemon.start({ ...options, name: `prometheus-${name}` })));
    const [one, two, three] = members as [TestDaemon, TestDaemon, TestDaemon];
    const ports = [await freeClusterPort(), await freeClusterPort(), await freeClusterPort()] as const;
    one.ok(['config', 'set', 'core.https_address', `127.0.0.1:${ports[0]}`]);
    one.ok(['cluster', 'enable', 'm1']);
    for (const [daemon, name, apiPort] of [
      [two, 'm2', ports[1]],
      [three, 'm3', ports[2]],
    ] as const) {
      const token = one.ok(['cluster', 'add', name, '--quiet']).trim().split('\n').at(-1);
      const input = `cluster:\n  enabled: true\n  server_address: 127.0.0.1:${apiPort}\n  cluster_token: ${token}\n`;
      daemon.ok(['admin', 'init', '--preseed'], { input });
    }
    const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-384', '-nodes', '-days', '2', '-subj', '/CN=prometheus'];
    execFileSync('openssl', ['req', '-x509', ...key, '-keyout', join(work, 'metrics.key'), '-out', join(work, 'metrics.crt')], {
      stdio: 'ignore',
    });
    one.ok(['config', 'trust', 'add-certificate', join(work, 'metrics.crt'), '--type=metrics']);
    one.ok(['storage', 'create', 'p', 'dir']);
    for (const name of ['m1', 'm2', 'm3']) {
      one.ok(['init', '--empty', `c-${name}`, '--target', name, '--storage', 'p']);
      one.ok(['config', 'device', 'add', `c-${name}`, 'eth0', 'nic', 'nictype=p2p', 'name=eth0']);
      one.ok(['start', `c-${name}`]);
    }
    configure([ports[2], ports[0]]);
    await startPrometheus();
  }, 120_000);

  afterAll(async () => {
    prometheus?.kill();
    for (const daemon of members) {
      await daemon.crash();
      rmSync(daemon.dir, { recursive: true, force: true });
    }
    rmSync(work, { recursive: true, force: true });
  }, 60_000);

  test('finds every member, and scrapes all over mutual TLS', async () => {
    await until(async () => (await query('up{job="incus"} == 1')).length === 3, 30_000, 'three members');
    expect(new Set((await query('up{job="incus"}')).map(({ metric }) => metric['member']))).toEqual(new Set(['m1', 'm2', 'm3']));
    expect(await query('count(incus_raft_role{role="leader"} == 1)')).toMatchObject([{ value: [expect.any(Number), '1'] }]);
    expect(await query('count by (name) (incus_procs_total)')).toHaveLength(3);
    // Each member tells of its own instances only.
    expect(await query('count(incus_procs_total{name="c-m2"})')).toMatchObject([{ value: [expect.any(Number), '1'] }]);
  }, 60_000);

  test('gets the series of a project from one member', async () => {
    const counts = (): Promise<readonly Found[]> => query('incus_project_resources_total{resource="containers"}');
    await until(async () => (await counts()).length === 1, 30_000, 'one series');
    expect(await counts()).toMatchObject([{ metric: { member: 'm1' }, value: [expect.any(Number), '3'] }]);
  }, 60_000);

  // What Grafana's public dashboard 19727 asks for, by series.
  const SELECT = 'job="incus",project="default"';
  const COUNTERS = ['disk_read_bytes', 'disk_written_bytes', 'disk_reads_completed', 'disk_writes_completed'];
  const TRAFFIC = ['bytes', 'packets', 'errs', 'drop'].flatMap((what) => ['receive', 'transmit'].map((way) => `network_${way}_${what}`));
  const MEMORY = ['MemTotal', 'MemFree', 'Cached', 'Swap'];
  test.each([
    `sum by (name) (increase(incus_cpu_seconds_total{mode!="idle",${SELECT}}[1m]))`,
    `sum(rate(incus_cpu_seconds_total{mode!="idle",${SELECT},name="c-m1"}[1m])) by (mode)`,
    `incus_memory_MemTotal_bytes{${SELECT}} - incus_memory_MemFree_bytes - incus_memory_Cached_bytes`,
    `incus_filesystem_size_bytes{${SELECT},mountpoint="/"} - incus_filesystem_avail_bytes`,
    `100 - ((incus_filesystem_avail_bytes{${SELECT},name="c-m3"} * 100) / incus_filesystem_size_bytes)`,
    `incus_procs_total{${SELECT}}`,
    ...MEMORY.map((name) => `incus_memory_${name}_bytes{${SELECT}}`),
    ...COUNTERS.map((name) => `rate(incus_${name}_total{${SELECT}}[1m])`),
    ...TRAFFIC.map((name) => `rate(incus_${name}_total{device!="lo",${SELECT}}[1m])`),
    ...TRAFFIC.map((name) => `rate(incus_${name}_total{device="lo",${SELECT},name="c-m1"}[1m])`),
  ])(
    'has data for %s',
    async (expression) => {
      await until(async () => (await query(expression)).length > 0, 20_000, expression);
    },
    30_000,
  );

  test('has data for every panel of our dashboard', async () => {
    const dashboard = JSON.parse(readFileSync(join(DEPLOY, 'grafana/incus-daemons.json'), 'utf8')) as {
      readonly panels: readonly { readonly title: string; readonly targets: readonly { readonly expr: string }[] }[];
    };
    // There are none of these on a good day.
    const rare = new Set(['Failures']);
    for (const { title, targets } of dashboard.panels.filter((panel) => !rare.has(panel.title))) {
      for (const { expr } of targets) {
        const expression = expr
          .replaceAll('$job', 'incus')
          .replaceAll('$instance', '.*')
          .replaceAll(/\$__(rate_interval|range)/g, '1m');
        await until(async () => (await query(expression)).length > 0, 20_000, `${title}: ${expression}`);
      }
    }
  }, 60_000);

  test('has loaded the rules, and gives no alert about a healthy cluster', async () => {
    const { data } = JSON.parse(await ask('/api/v1/rules')) as { data: { groups: { rules: { health: string }[] }[] } };
    const rules = data.groups.flatMap((group) => group.rules);
    expect(rules.length).toBeGreaterThan(10);
    await until(async () => !(await ask('/api/v1/rules')).includes('"health":"unknown"'), 20_000, 'the first evaluation');
    expect((await ask('/api/v1/rules')).includes('"health":"err"')).toBe(false);
    expect(await query('ALERTS{alertstate="firing"}')).toEqual([]);
  }, 30_000);

  test('prepares no alert while a rolling reboot has a member down', async () => {
    const [one, two] = members as [TestDaemon, TestDaemon];
    const isFound = async (expression: string): Promise<boolean> => (await query(expression)).length > 0;
    one.ok(['query', '-X', 'POST', '/1.0/x-reboot', '-d', JSON.stringify({ members: ['m2'] })]);
    await until(() => isFound('up{member="m2"} == 0 and on () incus_cluster_fault_tolerance == 0'), 60_000, 'the member to be missed');
    const pending = 'ALERTS{alertname=~"IncusMemberDown|IncusMembersUnreachable|IncusNoFaultTolerance"}';
    const isEvaluated = 'min_over_time(job:incus_maintenance:max[5s]) and on () max_over_time(up{member="m2"}[5s]) == 0';
    await until(() => isFound(isEvaluated), 30_000, 'some evaluations without the member');
    expect(await query(pending)).toEqual([]);
    await two.crash();
    await two.launch();
    await until(() => one.ok(['query', '/1.0/x-reboot']).includes('"done"'), 60_000, 'the end of the reboot');
    await until(async () => !(await isFound('job_member:incus_maintenance:max')), 30_000, 'the end of the maintenance');
    expect(await query('count_over_time(ALERTS{alertstate="firing"}[10m])')).toEqual([]);
  }, 180_000);

  test('gives alarm when a member is gone', async () => {
    await members[2]!.crash();
    await until(async () => (await query('ALERTS{alertname="IncusMemberDown",alertstate="pending"}')).length === 1, 20_000, 'the alert');
    await until(async () => (await query('ALERTS{alertname="IncusMembersUnreachable"}')).length === 1, 20_000, 'the leader to notice');
  }, 60_000);

  test('finds the members when it is started while one of those that it asks is away', async () => {
    prometheus?.kill();
    await startPrometheus();
    await until(async () => (await query('up{job="incus"}')).length === 3, 30_000, 'three members');
    expect(await query('up{job="incus"} == 0')).toMatchObject([{ metric: { member: 'm3' } }]);
  }, 60_000);

  test('gives alarm when there is no majority', async () => {
    await members[1]!.crash();
    const firing = 'ALERTS{alertname="IncusNoLeader"}';
    await until(async () => (await query(firing)).some(({ metric }) => metric['member'] === 'm1'), 30_000, 'the alert');
  }, 60_000);
});

describeIf(hasPrometheus, 'needs Prometheus')('promtool', () => {
  test('has nothing to say about the rules, their tests and the configuration', () => {
    expect(promtool('check', 'rules', 'incus.rules.yml')).toMatchObject({ status: 0 });
    expect(promtool('test', 'rules', 'incus.rules.test.yml')).toMatchObject({ status: 0 });
    expect(promtool('check', 'config', '--syntax-only', 'prometheus.yml')).toMatchObject({ status: 0 });
    expect(readdirSync(join(DEPLOY, 'prometheus'))).toHaveLength(3);
  });

  test('understands the figures, and finds fault only with names that are the contract’s', async () => {
    const daemon = await TestDaemon.start({ flags: ['--fake'], name: 'promtool' });
    try {
      daemon.ok(['storage', 'create', 'p', 'dir']);
      daemon.ok(['init', '--empty', 'c1', '--storage', 'p']);
      daemon.ok(['start', 'c1']);
      const text = daemon.ok(['query', '/1.0/metrics'], { client: 'ours' });
      const { stderr, stdout } = spawnSync('promtool', ['check', 'metrics'], { input: text, encoding: 'utf8' });
      const complaints = `${stdout}${stderr}`.split('\n').filter((line) => line !== '');
      const ofContract =
        /^incus_(memory_\w+_bytes|memory_OOM_kills_total|cpu_effective_total|project_resources_total|procs_total|uptime_seconds) /;
      expect(complaints.filter((line) => !ofContract.test(line))).toEqual([]);
      expect(text).toContain('incus_procs_total{name="c1"');
    } finally {
      await daemon.crash();
      rmSync(daemon.dir, { recursive: true, force: true });
    }
  }, 60_000);
});
