/** Clients write to a service during its update, by a route, a port, a forward and its own address. No confirmed write may be rolled back. */
import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(300_000);

const ADDRESS = '127.0.74.1';
/** It is routed to the loopback interface, and the forward translates it. */
const FORWARD = '10.174.1.1';
const WAYS = {
  route: `https://${ADDRESS}`,
  port: `http://${ADDRESS}:18074`,
  forward: `http://${FORWARD}`,
  address: 'http://10.174.0.9',
};
type Way = keyof typeof WAYS;

let registry: OciRegistry;
let daemon: TestDaemon;
let orders = 0;

const incus = (line: string, ...more: string[]): string => daemon.ok([...line.split(' '), ...more], { client: 'ours' }).trim();
const file = (): string => join(daemon.dir, 'compose.yaml');
const apply = (): Promise<unknown> => daemon.incusInBackground(['apply', '-f', file(), '--stack', 'shop', '--yes']);
const stored = (): string[] => incus('exec shop-web -- cat /data/orders').split('\n');
const hasRules = (): boolean => execFileSync('nft', ['list', 'ruleset'], { encoding: 'utf8' }).includes('gated_');

const SERVER = String.raw`mkdir -p /www/cgi-bin; cd /www
cat >cgi-bin/order <<'END'
#!/bin/sh
echo $$QUERY_STRING >>/data/orders
printf 'Content-Length: 6\r\n\r\nstored'
END
chmod +x cgi-bin/order; exec httpd -f -h /www`;

/** The web service always works. @param job What a later service does, which first calls the port that the host publishes. */
function describeShop(version: number, job: string): void {
  const common = { image: `localhost:${registry.port}/app:1`, stop_signal: 'SIGKILL', environment: { VERSION: version } };
  const web = {
    ...common,
    command: ['sh', '-c', SERVER],
    volumes: ['data:/data'],
    ports: ['18074:80'],
    networks: { default: { ipv4_address: '10.174.0.9' } },
    'x-incus': { config: { 'ingress.routes': 'shop.lan:80' } },
  };
  const call = 'until wget -qO- http://10.174.0.1:18074/cgi-bin/order?own; do sleep 0.2; done';
  const services = {
    web,
    job: { ...common, command: ['sh', '-c', `${call}; ${job}`], depends_on: ['web'] },
    last: { ...common, command: ['sleep', '9999'], depends_on: { job: { condition: 'service_completed_successfully' } } },
  };
  const networks = { default: { ipam: { config: [{ subnet: '10.174.0.0/24' }] } } };
  writeFileSync(file(), JSON.stringify({ services, networks, volumes: { data: {} } }));
}

/** @returns The order, if the service has confirmed it. */
function order(way: Way): Promise<string | undefined> {
  const id = `${way}-${++orders}`;
  const options = { headers: { host: 'shop.lan' }, servername: 'shop.lan', rejectUnauthorized: false, agent: false };
  return new Promise((resolve) => {
    (way === 'route' ? https : http)
      .get(`${WAYS[way]}/cgi-bin/order?${id}`, { ...options, signal: AbortSignal.timeout(2_000) }, (response) => {
        response.toArray().then(
          (parts) => resolve(parts.join('').includes('stored') ? id : undefined),
          () => resolve(undefined),
        );
      })
      .on('error', () => resolve(undefined));
  });
}

/** Orders on all ways during `work`, and until each confirms again. All confirmed orders must be stored. */
async function expectNoLoss(work: () => Promise<unknown>): Promise<void> {
  const confirmed: string[] = [];
  let hasEnded = false;
  const clients = (Object.keys(WAYS) as Way[]).map((way) => {
    const isLast = async (): Promise<boolean> => {
      const [wasOver, id] = [hasEnded, await order(way)];
      if (id !== undefined) confirmed.push(id);
      return wasOver && id !== undefined;
    };
    return until(isLast, 25_000, `the ${way} to confirm orders`, 200);
  });
  await Promise.all([work().finally(() => (hasEnded = true)), ...clients]);
  const all = stored();
  expect(confirmed.filter((id) => !all.includes(id))).toEqual([]);
  await until(() => !hasRules(), 5_000, 'the rules to go');
}

beforeAll(async () => {
  registry = await OciRegistry.start();
  daemon = await TestDaemon.start({ name: 'stack-gates', environment: registry.environment });
  registry.publish('app', '1', { files: {}, config: { Cmd: ['sh'] } });
  incus('storage create pool dir');
  incus('profile device add default root disk path=/ pool=pool');
  incus(`config set ingress.address=${ADDRESS}`);
  describeShop(1, 'true');
  incus('apply --stack shop -f', file());
  const network = incus('config device get shop-web eth0 network');
  execFileSync('ip', ['route', 'replace', `${FORWARD}/32`, 'dev', 'lo']);
  incus(`network forward create ${network} ${FORWARD} target_address=10.174.0.9`);
});

afterAll(async () => {
  daemon.incus(['stack', 'down', 'shop', '--volumes', '--yes'], { client: 'ours' });
  await daemon.dispose();
  await registry.stop();
  spawnSync('ip', ['route', 'delete', `${FORWARD}/32`, 'dev', 'lo']);
});

const version = (): string => incus('config get shop-web environment.VERSION');

test('a failed update takes back no order, although the new version of the service has worked', async () => {
  describeShop(2, 'sleep 4; exit 1');
  await expectNoLoss(async () => expect(await apply()).toBe(1));
  expect(version()).toBe('1');
});

test('a guest on the network of the stack waits too, while the service still gets answers by UDP', async () => {
  const loop = 'while n=$((n + 1)); do timeout 2 wget -qO- 10.174.0.9/cgi-bin/order?guest-$n && echo " guest-$n"; sleep 0.2; done';
  const guest = { image: `localhost:${registry.port}/app:1`, stop_signal: 'SIGKILL', command: ['sh', '-c', loop.replaceAll('$', '$$$$')] };
  const networks = { default: { external: true, name: incus('config device get shop-web eth0 network') } };
  writeFileSync(file(), JSON.stringify({ services: { guest }, networks }));
  incus('apply --stack other -f', file());
  describeShop(2, 'nslookup -type=a shop-web 10.174.0.1 | grep -q Server && sleep 4 && exit 7');
  expect(daemon.incus(['apply', '-f', file(), '--stack', 'shop', '--yes'], { client: 'ours' }).stderr).toContain('has ended with status 7');
  const confirmed = [...incus('stack logs other').matchAll(/stored (guest-\d+)/g)].map(([, id = '']) => id);
  incus('stack down other --yes');
  expect(confirmed).not.toEqual([]);
  expect(stored()).toEqual(expect.arrayContaining(confirmed));
});

test('the recovery of an update takes back no order that came while the daemon was dead, and opens the stack', async () => {
  describeShop(2, 'touch /called; sleep 9999');
  await expectNoLoss(async () => {
    const applied = apply();
    const hasCalled = async (): Promise<boolean> =>
      (await daemon.incusInBackground(['exec', 'shop-job', '--', 'test', '-e', '/called'])) === 0;
    await until(hasCalled, 30_000, 'the job to reach the port', 500);
    await daemon.crash();
    await applied;
    expect(await Promise.all((Object.keys(WAYS) as Way[]).map(order))).toEqual(Object.keys(WAYS).map(() => undefined));
    await daemon.launch();
    await until(() => !/CHANGING|INTERRUPTED/.test(incus('stack list -f csv')), 30_000, 'the recovery', 1_000);
  });
  expect(version()).toBe('1');
});

test('an update that works opens the stack', async () => {
  describeShop(2, 'true');
  await expectNoLoss(async () => expect(await apply()).toBe(0));
  expect(version()).toBe('2');
});
