/** Two stacks by name on one floating address, with certificates from pebble. The tests build on each other. Needs root. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { Route } from '@incus/api/ingress/route.js';
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import { PREFIX } from '../bench/availability/guests.js';
import type { Host } from '../bench/availability/host.js';
import { withBrowser } from '../fixtures/console/console-bed.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { CLIENT, FLOATING, RoutedSite, serviceOf, urlOf } from '../fixtures/routed-site.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(400_000);

const STACKS = ['shop', 'blog'];
const PAGES = STACKS.map((stack) => `${stack} ${CLIENT}`);
const FAILOVER_S = 30;
/** Longer than a lease of the address and its takeover. */
const ABSENCE_MS = 8_000;

let registry: OciRegistry;
let site: RoutedSite;
let orders: number;

/** Repeats expectations until they hold. @throws The last failure */
async function eventually(check: () => Promise<void>): Promise<void> {
  const holds = (): Promise<boolean> =>
    check().then(
      () => true,
      () => false,
    );
  await until(holds, 12_000, 'an expectation', 300).catch(check);
}

async function expectPages(seconds = 10): Promise<void> {
  expect(await Promise.all(STACKS.map((stack) => site.fetch(stack, seconds)))).toEqual(PAGES);
}

const untilPages = (): Promise<void> => eventually(() => expectPages(1));

async function expectPagesInChromium(): Promise<void> {
  const issuer = expect.stringContaining('Pebble');
  expect(await site.browse(STACKS)).toEqual(STACKS.map((stack, at) => ({ url: urlOf(stack), text: PAGES[at], issuer })));
}

async function expectRoutesOk(): Promise<void> {
  const routes = await site.hosts[0].api.get<Route[]>('/1.0/x-routes?recursion=1');
  expect(routes.map(({ checks }) => Object.values(checks).filter(({ status }) => status !== 'ok'))).toEqual([[], []]);
}

async function expectCurrentReplicas(): Promise<void> {
  for (const stack of STACKS) {
    const { copies } = await site.hosts[0].api.get<InstanceReplication>(`/1.0/x-replication/${serviceOf(stack)}`);
    expect(copies).toMatchObject([{ status: 'current' }]);
  }
}

async function holder(): Promise<Host> {
  const [first, second] = await site.holders();
  if (first === undefined || second !== undefined) throw new Error(`${FLOATING} has no holder, or two`);
  return first;
}

const report = (event: string, seconds: number): boolean =>
  process.stdout.write(`Both stacks answered ${seconds.toFixed(1)} s after ${event}\n`);

withBrowser('routes on a floating address', () => {
  beforeAll(async () => {
    registry = await OciRegistry.start();
    site = new RoutedSite(registry);
    await site.setUp();
    await site.deploy('shop', site.hosts[0]);
    await site.deploy('blog', site.hosts[1]);
    await untilPages();
    orders = site.orders;
  });

  afterEach(() => site.saveLogs(join(ROOT, '.build/routes-failover', expect.getState().currentTestName ?? '')));

  afterAll(async () => {
    await site.dispose();
    await registry.stop();
  });

  test("both stacks answer in Chromium and curl, and see the client's address", async () => {
    expect(orders).toBeGreaterThan(0);
    await expectPages();
    await expectPagesInChromium();
    await eventually(expectRoutesOk);
  });

  test('members and services reach both names', async () => {
    for (const stack of STACKS) {
      for (const host of site.hosts) expect(await host.run(...site.curl, '--max-time', '10', urlOf(stack))).toMatch(`${stack} 10.0.0.`);
      // BusyBox has no modern TLS, so the host's curl runs in the network of each service.
      for (const service of STACKS.map(serviceOf)) {
        const host = site.hostOf(service);
        const inside = ['nsenter', '--net', `--target=${host.guest(service)?.pid}`];
        expect(await host.run(...inside, ...site.curl, '--max-time', '10', urlOf(stack))).toMatch(`${stack} 10.`);
      }
    }
  });

  test("a Compose file cannot publish the proxy's port", async () => {
    await expect(site.deploy('rival', site.hosts[0], 'ports: ["80:80"]')).rejects.toThrow(/Port 80\/tcp .* proxy for routes/);
  });

  test('the API can share the address', async () => {
    const [one, , witness] = site.hosts;
    const ask = (): Promise<string> => witness.run(...site.curl, '--insecure', '--max-time', '1', `https://${FLOATING}:8443/1.0`);
    await expect(ask()).rejects.toThrow('timed out');
    await one.incus(`config set core.https_floating_address=${FLOATING}`);
    await eventually(async () => expect(await ask()).toContain('Success'));
    await expectPages();
  });

  test.each(['TERM', 'KILL'] as const)(
    "no request fails while the holder's daemon is down after SIG%s, or while it starts",
    async (signal) => {
      const host = await holder();
      const keepsServing = async (): Promise<void> => {
        for (const endMs = performance.now() + ABSENCE_MS; performance.now() < endMs;) {
          await expectPages();
          expect((await holder()).name).toBe(host.name);
        }
      };
      await host.signalDaemon(signal);
      try {
        await keepsServing();
      } finally {
        await host.startDaemon();
      }
      await Promise.all([keepsServing(), host.untilReady()]);
      expect((await holder()).name).toBe(host.name);
    },
  );

  test('the address leaves a member whose proxy cannot run', async () => {
    const host = await holder();
    const program = await host.run('sh', '-c', 'command -v haproxy');
    // Each host has its own mounts and processes.
    await host.run('mount', '--bind', '/bin/false', program);
    try {
      await host.run('pkill', '-KILL', '--exact', 'haproxy');
      const elsewhere = host === site.hosts[0] ? 'blog' : 'shop';
      await eventually(async () => expect(await site.fetch(elsewhere, 1)).toBe(`${elsewhere} ${CLIENT}`));
      expect((await holder()).name).not.toBe(host.name);
    } finally {
      await host.run('umount', '--lazy', program);
    }
    await eventually(expectRoutesOk);
  });

  test(`after a power cut of either server both answer within ${FAILOVER_S} s, without a new order`, async () => {
    await site.hosts[0].incus('protection enable', ...STACKS.map(serviceOf));
    const first = await holder();
    const outages: number[] = [];
    for (const lost of [first, ...site.servers.filter((host) => host !== first)]) {
      await eventually(expectCurrentReplicas);
      const cutAtMs = performance.now();
      await lost.cutPower();
      await untilPages();
      const seconds = (performance.now() - cutAtMs) / 1000;
      outages.push(seconds);
      report(`the power cut of ${lost.name}`, seconds);
      await expectPagesInChromium();
      await lost.boot();
      await lost.untilReady();
      await eventually(expectRoutesOk);
    }
    expect(site.orders).toBe(orders);
    expect(Math.max(...outages)).toBeLessThan(FAILOVER_S);
  });

  test('both answer after a recovery of all servers, without a new order', async () => {
    const [one] = site.hosts;
    writeFileSync(join(site.dir, 'password'), 'secret');
    const open = `backup repository create offsite ${site.dir}/offsite --password-file ${site.dir}/password`;
    await one.incus(open);
    for (const stack of STACKS) await one.incus(`backup create offsite --stack ${PREFIX}${stack}`);
    await one.incus('backup create offsite --server');
    await Promise.all(site.hosts.map((host) => host.replace()));

    await site.bootAll();
    await one.incus(open);
    await one.incus('backup recover server offsite --as one');
    await one.signalDaemon('TERM');
    await one.startDaemon();
    await one.untilReady();
    await site.joinOthers();
    await one.incus('backup recover data');
    const recoveredAtMs = performance.now();
    await untilPages();
    report('the recovery', (performance.now() - recoveredAtMs) / 1000);
    await expectPagesInChromium();
    await eventually(expectRoutesOk);
    expect(site.orders).toBe(orders);
  });
});
