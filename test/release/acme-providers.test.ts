/** DNS providers that Debian's lego lacks, and the two ways of the manual to get them: with pebble, mocks of their APIs and fake drivers. */
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Route, RouteCheck } from '@incus/api/ingress/route.js';
import type { Warning } from '@incus/api/server/warning.js';
import { AcmeCa } from '../fixtures/acme-ca.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { freePort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';
import { Api } from '../harness/daemons/api-call.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(180_000);

/** Unpacked by `newerLego` in `tools/debian.mjs`. Unlike 4.9, it has the provider `technitium`. */
const NEWER_LEGO = join(process.env['INCUS_TEST_CACHE'] ?? '/var/cache/incus-ts-tests', 'newer-lego/usr/bin/lego');
const TOKEN = 'the-token-of-the-tests';
const ca = new AcmeCa();
/** Of Cloudflare, by ID. */
const records = new Map([['other', { name: '_acme-challenge.hook.test', content: '"of a different client"' }]]);

function cloudflare(method: string, { pathname, searchParams }: URL, body: string): unknown {
  const name = searchParams.get('name');
  if (pathname === '/zones') return name === 'hook.test' ? [{ id: 'z1' }] : [];
  const [, id] = pathname.split('/zones/z1/dns_records/');
  if (method === 'DELETE') return records.delete(id ?? '');
  if (method === 'GET') return [...records].filter(([, one]) => one.name === name).map(([key, one]) => ({ ...one, id: key }));
  const record = JSON.parse(body) as { name: string; content: string };
  records.set('added', record);
  ca.publish(record.name, JSON.parse(record.content) as string);
  return record;
}

async function answer(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  const [url, body] = [new URL(request.url ?? '', 'http://localhost'), await text(request)];
  const form = new URLSearchParams(body);
  if (request.headers.authorization === `Bearer ${TOKEN}` && url.pathname.startsWith('/zones'))
    return response.end(JSON.stringify({ success: true, result: cloudflare(request.method ?? '', url, body) }));
  if (form.get('token') !== TOKEN) return response.writeHead(403).end();
  if (url.pathname === '/api/zones/records/add') ca.publish(form.get('domain')?.replace(/\.$/, '') ?? '', form.get('text') ?? '');
  return response.end(JSON.stringify({ status: 'ok', response: {} }));
}

const providers = createServer((request, response) => void answer(request, response));

/** @returns The warnings. */
function set(daemon: TestDaemon, config: Record<string, string>): string {
  const { status, stderr } = daemon.incus(['config', 'set', ...Object.entries(config).map((entry) => entry.join('='))], { client: 'ours' });
  expect({ status, stderr }).toMatchObject({ status: 0 });
  return stderr;
}

describe('a single server', () => {
  /** At the front of the daemon's PATH, as /usr/local/bin is. */
  const programs = mkdtempSync(join(tmpdir(), 'acme-providers-'));
  let daemon: TestDaemon;
  let api: Api;
  let caUrl: string;
  let providerUrl: string;

  const using = (provider: string, ...variables: string[]): Record<string, string> => ({
    'acme.provider': provider,
    'acme.provider.environment': [ca.environment, ...variables].join('\n'),
  });
  async function checked(host: string, message: string): Promise<RouteCheck | undefined> {
    let check: RouteCheck | undefined;
    const holds = async (): Promise<boolean> => {
      check = (await api.get<Route[]>('/1.0/x-routes')).find((one) => one.host === host)?.checks.certificate;
      return check?.message.includes(message) === true;
    };
    await until(holds, 15_000, message, 300).catch(() => expect(check?.message).toContain(message));
    return check;
  }

  beforeAll(async () => {
    await ca.start();
    const [httpPort, port] = [await freePort(), await freePort()];
    await once(providers.listen(port, '127.0.0.1'), 'listening');
    [caUrl, providerUrl] = [await ca.add(httpPort), `http://127.0.0.1:${port}`];
    const environment = { PATH: `${programs}:${process.env['PATH']}` };
    daemon = await TestDaemon.start({ flags: ['--fake'], name: 'acme-providers', within: ca.within, environment });
    api = new Api(join(daemon.dir, 'unix.socket'));
    daemon.ok(['storage', 'create', 'local', 'dir']);
    daemon.ok(['init', '--empty', 'web', '--storage', 'local']);
    const ports = { 'ingress.http_port': String(httpPort), 'ingress.https_port': String(await freePort()) };
    set(daemon, { ...ca.settings(caUrl), 'acme.provider.resolvers': '127.0.0.1:53', 'ingress.address': '127.0.0.1', ...ports });
  });
  afterAll(async () => {
    await daemon.crash();
    providers.close();
    ca.stop();
    for (const path of [daemon.dir, programs]) rmSync(path, { recursive: true });
  });

  test('a provider that lego lacks is set with a warning, and the route and the order name the cause', async () => {
    const cause = 'lego does not have the DNS provider "cloudflare"';
    expect(set(daemon, using('digitalocean'))).toBe('');
    expect(set(daemon, using('cloudflare'))).toContain(`${cause}, so orders will fail`);
    expect(readdirSync(join(daemon.dir, 'acme'))).toEqual([]);
    expect(ca.count(caUrl, 'accounts')).toBe(0);
    daemon.ok(['config', 'set', 'web', 'ingress.routes=*.hook.test']);
    expect((await checked('*.hook.test', cause))?.x_actions?.[0]?.label).toContain('/usr/local/bin');
    set(daemon, { 'acme.challenge': 'DNS-01', 'acme.domain': 'server.test' });
    const isWarned = async (): Promise<boolean> =>
      (await api.get<Warning[]>('/1.0/warnings?recursion=1')).some(({ last_message }) => last_message.startsWith(`${cause}. Check`));
    await until(isWarned, 8_000, 'the warning', 200);
    set(daemon, { 'acme.domain': '' });
  });

  test("the manual's hook gets a certificate by Cloudflare's API, and removes only its own record", async () => {
    const hook = join(programs, 'cloudflare-hook');
    const [script = ''] = /^#!\/bin\/sh\n[^`]+/m.exec(readFileSync(join(ROOT, 'docs/access/acme.md'), 'utf8')) ?? [];
    writeFileSync(hook, script, { mode: 0o755 });
    const variables = [`EXEC_PATH=${hook}`, `CLOUDFLARE_BASE_URL=${providerUrl}`];
    expect(set(daemon, using('exec', ...variables, 'CLOUDFLARE_DNS_API_TOKEN=a-wrong-token'))).toBe('');
    await checked('*.hook.test', 'The last order failed: lego failed');
    set(daemon, using('exec', ...variables, `CLOUDFLARE_DNS_API_TOKEN=${TOKEN}`));
    await checked('*.hook.test', 'Issued by Pebble');
    expect([...records.keys()]).toEqual(['other']);
  });

  (existsSync(NEWER_LEGO) ? test : test.skip)('a lego earlier in PATH is used at once, also for the order that has failed', async () => {
    const variables = [`TECHNITIUM_SERVER_BASE_URL=${providerUrl}`, `TECHNITIUM_API_TOKEN=${TOKEN}`];
    expect(set(daemon, using('technitium', ...variables))).toContain('does not have');
    daemon.ok(['config', 'set', 'web', 'ingress.routes=*.newer.test']);
    await checked('*.newer.test', 'does not have the DNS provider "technitium"');
    symlinkSync(NEWER_LEGO, join(programs, 'lego'));
    await checked('*.newer.test', 'Issued by Pebble');
    expect(set(daemon, { 'acme.provider': 'misspelled' })).toContain('does not have');
    expect(set(daemon, { 'acme.provider': 'technitium' })).toBe('');
  });
});

test('a cluster asks the lego of each member', async () => {
  const cluster = await FakeCluster.start('acme-providers', 2);
  try {
    expect(set(cluster.member(2), { 'acme.provider': 'cloudflare' })).toContain('"cloudflare" on "m1", "m2", so orders will fail');
  } finally {
    await cluster.dispose();
  }
});
