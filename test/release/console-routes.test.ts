/** Routes and egress lists in the console, with real proxies. Each test begins where the last one ended. */
import { readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { showPlan, submitTask, writeNewStack } from '../fixtures/journeys/clicks.js';
import { shopImage, shopRegistry } from '../fixtures/journeys/shop.js';
import type { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(300_000);

withBrowser('routes in the console', () => {
  let registry: OciRegistry;
  let daemon: TestDaemon;
  let bed: ConsoleBed;
  let admin: Visitor;
  const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours', env: registry.environment }).trim();
  const routes = (): string => ok('config get shop-web ingress.routes');
  const option = (key: string): string => ok(`config get shop-web ingress.routes.${key}`);
  const offered = (label: string): Promise<number> => admin.dialog.getByLabel(label, { exact: true }).count();
  const unfold = (summary: string): Promise<void> => admin.dialog.getByText(summary, { exact: true }).click();
  /** Waits until the proxy answers a visitor with this status. */
  async function answers(status: number, servername: string, request: { path?: string; auth?: string } = {}): Promise<void> {
    const port = Number(ok('config get ingress.https_port'));
    const options = { host: '127.0.0.1', port, servername, headers: { host: servername }, rejectUnauthorized: false, agent: false };
    const visit = (): Promise<number | undefined> =>
      new Promise((resolve) => {
        get({ ...options, ...request }, (response) => resolve(response.resume().statusCode)).on('error', () => resolve(0));
      });
    await until(async () => (await visit()) === status, 10_000, `status ${status} of ${servername}`, 200);
  }
  const compose = (host: string): string => `name: shop
services:
  web:
    image: ${shopImage(registry)}
    labels:
      traefik.http.routers.shop.rule: Host("${host}")
      traefik.http.routers.admin.rule: Host("admin.localhost")
      traefik.http.routers.admin.middlewares: login
`;

  beforeAll(async () => {
    registry = await shopRegistry();
    daemon = await TestDaemon.start({ name: 'console-routes', environment: registry.environment });
    ok('admin init --auto');
    ok(`config set core.https_address=127.0.0.1:${await freePort()}`);
    bed = await ConsoleBed.start(daemon);
    admin = await bed.logIn(daemon);
  });
  afterEach(() => admin.check());
  afterAll(async () => {
    await bed.dispose();
    await daemon.dispose();
    await registry.stop();
  });

  test('the plan offers the routes of labels, and the client keeps the accepted ones', async () => {
    await admin.click('Routes');
    await admin.sees('No routes');
    await admin.inspect('routes-empty');
    await writeNewStack(admin, compose('old.localhost'));
    await showPlan(admin);
    await admin.sees('it has the middleware "login"');
    await admin.inspect('routes-offer');
    await admin.click('Accept routes');
    await admin.sees('https://old.localhost');
    await submitTask(admin);
    expect(ok('stack up shop --yes')).toContain('No changes');
    expect(routes()).toBe('old.localhost:80');
    const file = join(daemon.dir, 'compose.yaml');
    writeFileSync(file, compose('shop.localhost'));
    expect(ok(`apply -f ${file}`)).not.toContain('URL:');
    expect(ok(`apply -f ${file} --accept-routes`)).toContain('URL: https://shop.localhost');
  });

  test('an administrator turns on the proxy, and adds, checks and removes a route', async () => {
    await admin.go('/routes');
    await admin.click('Turn on the proxy');
    await admin.fill('Address for routes', '127.0.0.1');
    for (const scheme of ['HTTP', 'HTTPS']) await admin.fill(`${scheme} port for routes`, String(await freePort()));
    await admin.inspect('routes-proxy');
    await admin.submit();
    await admin.sees(/^OK$/);
    await admin.click('Add route');
    await admin.select('Instance', 'shop-web');
    await admin.fill('Route', 'shop..localhost');
    await expect(admin.submit()).rejects.toThrow('is not a host name');
    await admin.fill('Route', 'https://shop.localhost:81/api');
    await admin.submit();
    expect(routes()).toBe('shop.localhost:80,shop.localhost/api:81');
    await admin.sees(/^Failed$/);
    await admin.inspect('routes-list');
    await admin.click('Checks of shop.localhost/api');
    await admin.inspect('routes-checks');
    await admin.go('/instances/shop-web');
    await admin.sees(/^Failed$/);
    await admin.inspect('routes-instance');
    await admin.click('Remove shop.localhost/api');
    await admin.submit();
    expect(routes()).toBe('shop.localhost:80');
  });

  test('a route gets a password, which is sent as a hash and outlasts other changes', async () => {
    const sent: string[] = [];
    admin.page.on('request', (request) => void sent.push(request.postData() ?? ''));
    await admin.go('/routes');
    await admin.click('Edit shop.localhost');
    await admin.sees('Allowed visitors');
    await admin.click('Add user');
    await admin.fill('User', 'ann');
    await admin.fill('Password', 'open sesame now');
    await admin.fill('Allowed visitors', '127.0.0.0/8, nowhere');
    await expect(admin.submit()).rejects.toThrow('is not an address');
    await admin.fill('Allowed visitors', '127.0.0.0/8');
    await unfold('More options');
    await admin.fill('Response headers', 'X-Frame-Options: DENY');
    await admin.inspect('routes-options');
    await admin.submit();
    const hash = option('shop.localhost.password');
    expect(hash).toMatch(/^ann:\{SSHA256\}/);
    expect(sent.join()).not.toContain('sesame');
    await answers(401, 'shop.localhost');
    await answers(200, 'shop.localhost', { auth: 'ann:open sesame now' });
    await admin.sees(/^Password$/);

    await admin.click('Edit shop.localhost');
    await admin.sees('Allowed visitors');
    await admin.fill('Response headers', '');
    expect(await admin.dialog.innerHTML()).not.toContain('SSHA256');
    await admin.click('Pass TLS through');
    await admin.sees('This removes: Passwords');
    expect([await offered('Response headers'), await offered('Port for plain HTTP')]).toEqual([0, 1]);
    await admin.click('Serve');
    await admin.submit();
    await admin.click('Add route');
    await admin.select('Instance', 'shop-web');
    await admin.fill('Route', 'shop.localhost:80');
    await admin.sees('keeps its other options');
    await admin.submit();
    expect(['password', 'allow', 'headers'].map((name) => option(`shop.localhost.${name}`))).toEqual([hash, '127.0.0.0/8', '']);
  });

  test("the checks show a real request, and the log shows a visitor's path as text", async () => {
    await answers(401, 'shop.localhost', { path: '/<img/src=x>?token=hidden' });
    await admin.click('Checks of shop.localhost');
    await admin.sees(/^Request$/);
    await admin.click('Done');
    await admin.click('Log of shop.localhost');
    await admin.sees('/<img/src=x>');
    expect([await admin.dialog.locator('img').count(), await admin.dialog.getByText('token=').count()]).toEqual([0, 0]);
    await admin.inspect('routes-log');
    await admin.click('Done');
  });

  test('an administrator adds, renames and removes routes of the server, and names a proxy in front', async () => {
    const add = async (route: string, instance = 'None: an address or this console'): Promise<void> => {
      await admin.click('Add route');
      await admin.fill('Route', route);
      await admin.select('Instance', instance);
    };
    await add('console.localhost');
    await admin.fill('Target', 'console');
    await admin.inspect('routes-server');
    await admin.submit();
    await add('ww.localhost');
    await admin.click('Redirect');
    expect([await offered('Target'), await offered('Protocol of the backend')]).toEqual([0, 0]);
    await admin.fill('Redirect to', 'shop.localhost');
    await admin.submit();
    await admin.click('Edit ww.localhost');
    await admin.sees('Allowed visitors');
    await admin.fill('Route', 'www.localhost');
    await admin.submit();
    expect(ok('config get ingress.routes')).toBe('console.localhost,www.localhost');
    await add('*', 'shop-web');
    expect(await admin.dialog.getByRole('button', { name: 'Add user' }).count()).toBe(0);
    await admin.submit();
    for (const text of ['This console', 'Redirects to shop.localhost', 'All other names']) await admin.sees(text);
    await admin.inspect('routes-kinds');
    for (const name of ['*', 'console.localhost', 'www.localhost']) {
      await admin.click(`Remove ${name}`);
      await admin.submit();
    }
    expect(ok('config show')).not.toContain('ingress.routes');
    expect([routes(), option('shop.localhost.allow')]).toEqual(['shop.localhost:80', '127.0.0.0/8']);
    await admin.click('Proxy settings');
    await unfold('Behind a router, a tunnel or a CDN');
    await admin.fill('Trusted proxies in front', '192.0.2.0/24');
    await admin.fill('Public HTTPS port', '8443');
    await admin.inspect('routes-front');
    await admin.submit();
    await admin.sees('shop.localhost:8443');
    expect(ok('config get ingress.trusted_proxies')).toBe('192.0.2.0/24');
  });

  test('an edit removes a lock, and a name without a route keeps its lock until that is removed', async () => {
    ok('route add shop-web kept.localhost --allow 192.0.2.0/24 --password ann:correct-horse --no-wait');
    await admin.go('/routes');
    await admin.click('Edit kept.localhost');
    await admin.sees('Allowed visitors');
    await admin.fill('Allowed visitors', '');
    await admin.submit();
    expect(option('kept.localhost.allow')).toBe('');
    await admin.click('Remove kept.localhost');
    await admin.submit();
    await admin.sees('Users: ann');
    await admin.inspect('routes-kept-locks');
    await admin.click('Remove the lock of kept.localhost');
    await admin.submit();
    expect(ok('route lock list --format csv')).toBe('');
  });

  test('a certificate is uploaded and deleted, and the CA is downloaded', async () => {
    const { certificate, key } = selfSignedCertificate({ commonName: 'shop', usage: 'server', dnsNames: ['shop.localhost'] });
    await admin.go('/routes/certificates');
    await admin.click('Upload certificate');
    for (const [label, text] of Object.entries({ Certificate: certificate, 'Private key': key }))
      await admin.dialog
        .getByLabel(label, { exact: true })
        .setInputFiles({ name: 'shop.pem', mimeType: 'text/plain', buffer: Buffer.from(text) });
    await admin.submit();
    await admin.row('Upload').waitFor();
    await admin.inspect('routes-certificates');
    await admin.click('Delete the certificate of shop.localhost');
    await admin.submit();
    await admin.row('Upload').waitFor({ state: 'detached' });
    const [download] = await Promise.all([admin.page.waitForEvent('download'), admin.click('Download the CA')]);
    expect(readFileSync(await download.path(), 'utf8').trim()).toBe(ok('route ca'));
  });

  test('the page of a sandbox shows its deadline and refused names, and edits its lifetime and list', async () => {
    ok(`image import ${(await networkedBusyboxImage(join(daemon.dir, 'image'))).metadataPath} --alias busybox`);
    ok('launch busybox job --lifetime 1h -c egress.allow=registry.test,git.test:22');
    ok('wait job ready');
    for (const name of ['tracker.test', `${'long'.repeat(15)}.example.test`]) daemon.incus(['exec', 'job', '--', 'wget', `http://${name}`]);
    await admin.go('/instances/job');
    await admin.sees('This instance will be deleted with its data on');
    await admin.row('tracker.test').waitFor();
    await admin.inspect('sandbox-deadline');
    await admin.row('tracker.test').scrollIntoViewIfNeeded();
    await admin.inspect('sandbox-refusals');
    await admin.click('Extend');
    await admin.inspect('sandbox-extend');
    await admin.submit();
    expect(Date.parse(ok('config get job volatile.lifetime.deadline'))).toBeGreaterThan(Date.now() + 23 * 3_600_000);
    await admin.click('Edit allowed names');
    await admin.fill('Allowed names', 'tracker.test:443');
    await admin.inspect('sandbox-names');
    await admin.submit();
    await admin.sees('tracker.test:443');
    ok('delete --force job');
  });

  test('a tenant sees the granted domains, but neither the routes of others nor the settings', async () => {
    ok('project create club -c restricted=true');
    await admin.go('/projects/club');
    await admin.click('Grant domains');
    await admin.fill('Domains for routes', 'club.localhost');
    await admin.submit();
    const tenant = await bed.logIn(daemon, 'user/ann', '--role', 'operator', '--on', 'project/club');
    await tenant.click('Routes');
    await tenant.sees('No routes');
    await tenant.sees('Hosts must be in club.localhost');
    expect(await tenant.page.getByRole('button', { name: /proxy|Grant/i }).count()).toBe(0);
    await tenant.click('Add route');
    await tenant.sees('Allowed visitors');
    expect(await tenant.dialog.getByRole('option').allInnerTexts()).not.toContain('None: an address or this console');
    await tenant.go('/create-instance?project=club');
    await tenant.fill('Route', 'https://www.club.localhost:3000');
    await tenant.page.getByText('ingress.routes=www.club.localhost:3000').waitFor({ state: 'attached' });
    await tenant.inspect('routes-create');
    await tenant.close();
  });
});
