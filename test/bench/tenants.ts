/**
 * The launch of tenant B while tenant A keeps the server busy. Needs root.
 * `npm run bench:tenants -- [ROUNDS]`; with a number of rounds it writes nothing.
 */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { TestDaemon } from '../fixtures/daemon.js';
import { ROOT } from '../harness/root.js';
import { type Call, TenantClient } from '../operator/tenants/tenant-client.js';
import { conditions, writeResult } from './results.js';

const ROUNDS = Number(process.argv[2] ?? 15);
const CLIENTS = 24;
const ADDRESS = '127.0.0.1:8443';
const DATA_MIB = 16;

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;

class Tenant {
  private readonly client: TenantClient;

  constructor(
    daemon: TestDaemon,
    private readonly project: string,
    mirror: string,
  ) {
    const rules = ['restricted=true', 'restricted.backups=allow', `restricted.images.servers=${mirror}`];
    daemon.ok(['project', 'create', project, ...rules.flatMap((rule) => ['-c', rule])]);
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default', '--project', project]);
    daemon.ok(['image', 'import', join(daemon.dir, 'image.tar.xz'), '--alias', 'busybox', '--project', project]);
    const auth = (...args: string[]): string => daemon.ok(['auth', ...args], { client: 'ours' });
    auth('group', 'create', project);
    auth('role', 'add', project, 'operator', `project/${project}`);
    this.client = new TenantClient(/incus_[\w-]+/.exec(auth('token', 'create', project, '--groups', project))?.[0] ?? '');
  }

  async attempt(method: Call['method'], path: string, body?: object): Promise<string> {
    return (await this.client.call(ADDRESS, { method, path: `${path}?project=${this.project}`, ...(body && { body }) })).error;
  }

  async must(...call: Parameters<Tenant['attempt']>): Promise<void> {
    const error = await this.attempt(...call);
    if (error !== '') throw new Error(`${call[0]} ${call[1]}: ${error}`);
  }

  /** @returns The milliseconds until it ran. */
  async launchAndDelete(name: string): Promise<number> {
    const beganMs = performance.now();
    await this.must('POST', 'instances', { name, source: { type: 'image', alias: 'busybox' }, start: true });
    const ms = performance.now() - beganMs;
    await this.must('PUT', `instances/${name}/state`, { action: 'stop', force: true });
    await this.must('DELETE', `instances/${name}`);
    return ms;
  }

  close(): void {
    this.client.close();
  }
}

/** An image server that answers after five seconds, with an error. */
const mirror = createServer((_request, response) => void setTimeout(() => response.writeHead(503).end(), 5000));
await new Promise<void>((listening) => mirror.listen(0, '127.0.0.1', listening));
const host = `127.0.0.1:${(mirror.address() as AddressInfo).port}`;
const daemon = await TestDaemon.start({ name: 'bench-tenants' });
try {
  execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), daemon.dir]);
  daemon.ok(['storage', 'create', 'default', 'dir']);
  daemon.ok(['config', 'set', `core.https_address=${ADDRESS}`]);
  const [a, b] = [new Tenant(daemon, 'a', host), new Tenant(daemon, 'b', host)];
  for (let client = 0; client < CLIENTS; client++) {
    await a.must('POST', 'instances', { name: `data${client}`, source: { type: 'image', alias: 'busybox' } });
    writeFileSync(join(daemon.dir, `containers/a_data${client}/rootfs/data`), randomBytes(DATA_MIB << 20));
  }

  const loads: Readonly<Record<string, (client: number) => Promise<unknown>>> = {
    'launches and deletes containers': (client) => a.launchAndDelete(`c${client}`),
    [`copies containers of ${DATA_MIB} MiB`]: async (client) => {
      await a.must('POST', 'instances', { name: `c${client}`, source: { type: 'copy', source: `data${client}` } });
      await a.must('DELETE', `instances/c${client}`);
    },
    'exports them with gzip': async (client) => {
      await a.must('POST', `instances/data${client}/backups`, { name: 'e' });
      await a.must('DELETE', `instances/data${client}/backups/e`);
    },
    'pulls images from a slow server': (client) =>
      a.attempt('POST', 'images', {
        source: { type: 'image', mode: 'pull', protocol: 'simplestreams', server: `http://${host}/${client}`, alias: 'a' },
      }),
  };

  const measure = async (): Promise<number> => {
    const times: number[] = [];
    for (let round = 0; round < ROUNDS; round++) times.push(await b.launchAndDelete('web'));
    return median(times);
  };
  await measure();
  const rows: string[] = [];
  for (const [title, load] of Object.entries(loads)) {
    const idle = await measure();
    const state = { isOver: false };
    const clients = Array.from({ length: CLIENTS }, async (_, client) => {
      while (!state.isOver) await load(client);
    });
    await pause(1000);
    const busy = await measure().finally(() => (state.isOver = true));
    await Promise.all(clients);
    rows.push(`| ${title} | ${idle.toFixed(0)} ms | ${busy.toFixed(0)} ms | ${(busy / idle).toFixed(2)} |`);
  }
  for (const tenant of [a, b]) tenant.close();

  const text = `## Tenants

\`npm run bench:tenants\`, ${ROUNDS} rounds. ${conditions()} Tenant B launches a BusyBox container on a \`dir\` pool through the API,
first alone and then beside ${CLIENTS} clients of tenant A. The target is a ratio of at most 2.

| Each client of A | B alone | B beside A | Ratio |
|---|---|---|---|
${rows.join('\n')}`;
  console.log(text);
  if (process.argv[2] === undefined) writeResult('tenants', text);
} finally {
  await daemon.dispose();
  mirror.close();
}
