import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { CompanyCertificate, PROXIED_HOST } from '../fixtures/company-certificate.js';
import { type CommandResult, programOf, TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { MockIssuer } from '../fixtures/mock-issuer.js';
import { oidcConfig, type Provider, PROVIDERS } from '../fixtures/provider-shapes.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** The real daemon and client with a company's services: an issuer whose CA is in NODE_EXTRA_CA_CERTS, and receivers behind a proxy. */

jest.setTimeout(90_000);

describeIf(process.geteuid?.() === 0, 'needs root')('outside services', () => {
  let company: CompanyCertificate;
  let issuer: MockIssuer;
  let daemon: TestDaemon;
  let address: string;
  beforeAll(async () => {
    company = new CompanyCertificate();
    process.env['NODE_EXTRA_CA_CERTS'] = company.file;
    issuer = new MockIssuer(company.tls);
    await issuer.start();
    daemon = await TestDaemon.start({ name: 'outside' });
    address = `127.0.0.1:${await freePort()}`;
    await set({ 'core.https_address': address });
    const group = { name: 'developers', members: ['claim/engineering'], roles: [{ role: 'viewer', type: 'project', name: 'default' }] };
    await ok('query', '-X', 'POST', '/1.0/x-auth/groups', '-d', JSON.stringify(group));
  });
  afterAll(async () => {
    await daemon.dispose();
    issuer.stop();
    company.remove();
  });

  /** The services are in this process, so the client must not block it. */
  const run = (...args: string[]): Promise<CommandResult> =>
    new Promise((resolve) => {
      const env = { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, 'client'), BROWSER: 'none' };
      execFile(programOf('ours'), args, { env }, (error, stdout, stderr) =>
        resolve({ status: error ? 1 : 0, stdout, stderr }),
      ).stdin?.end();
    });

  async function ok(...args: string[]): Promise<string> {
    const { status, stdout, stderr } = await run(...args);
    expect({ status, stderr }).toMatchObject({ status: 0 });
    return stdout;
  }

  const set = (config: Record<string, string>): Promise<string> =>
    ok('config', 'set', ...Object.entries(config).map((pair) => pair.join('=')));

  async function logIn(remote: string, { shape, config }: Provider): Promise<CommandResult> {
    issuer.shape = shape;
    await set(oidcConfig(issuer.url, config));
    return run('remote', 'add', remote, `https://${address}`, '--accept-certificate', '--auth-type=oidc');
  }

  const onlyForGraph: Provider = {
    shape: { access: 'graph', id: { email: 'alice@example.org', groups: ['engineering'] }, userinfo: {} },
    config: {},
  };

  test.each(Object.entries<Provider>({ ...PROVIDERS, 'Entra ID without an API': onlyForGraph }))(
    'a device login with %s has the name and the groups',
    async (name, provider) => {
      const remote = name.replaceAll(' ', '-');
      expect(await logIn(remote, provider)).toMatchObject({ status: 0, stderr: '' });
      expect(await ok('auth', 'whoami', `${remote}:`)).toMatch(
        /^oidc\/alice@example.org\nGroups: developers\n- viewer of project\/default\n/,
      );
    },
  );

  test('whoami shows the claims, why the name is the subject, and why a right is missing', async () => {
    await logIn('unverified', { shape: PROVIDERS.Authentik.shape, config: {} });
    const { status, stdout, stderr } = await run('auth', 'whoami', 'unverified:', '--can', 'exec', '--on', 'instance/db');
    expect(stdout).toContain('\n  email_verified: false\n');
    expect(stdout).toMatch(/Note: The name is the subject, .* oidc\.claim/);
    expect([status, stderr]).toEqual([1, expect.stringContaining('can_exec on instance/db: This needs the role "user"')]);
    expect(daemon.log).toContain('as not verified');
  });

  test("a refused device login shows the issuer's reason", async () => {
    const { stderr } = await logIn('refused', { shape: { access: {}, id: {}, deviceRefusal: 'The flow is disabled' }, config: {} });
    expect(stderr).toContain('The flow is disabled (invalid_request)');
  });

  test('logging targets and the audit webhook use core.proxy_http, and no failure is sent as an event', async () => {
    const received: string[] = [];
    const proxy = createServer((request, response) => {
      void text(request).then((body) => {
        received.push(`${request.url} ${body}`);
        response.writeHead(request.url?.endsWith('/audit') === true ? 204 : 404).end();
      });
    });
    await once(proxy.listen(0, '127.0.0.1').unref(), 'listening');
    const url = `http://${PROXIED_HOST}`;
    await set({
      'core.proxy_http': `127.0.0.1:${(proxy.address() as AddressInfo).port}`,
      ...{ 'audit.webhook.url': `${url}/audit`, 'audit.webhook.secret': `whsec_${'a'.repeat(32)}` },
      ...{ 'logging.a.target.type': 'webhook', 'logging.a.target.address': `${url}/hook` },
      ...{ 'logging.b.target.type': 'loki', 'logging.b.target.address': url },
    });
    await ok('profile', 'create', 'first');
    await until(() => ['a', 'b'].every((name) => daemon.log.includes(`"logging_target":"${name}"`)), 5000, 'both refusals');
    // Events keep their order, so a message about the refusals would arrive before this one.
    await ok('profile', 'create', 'last');
    const hasGot = (path: string, what: string): boolean => received.some((line) => line.startsWith(url + path) && line.includes(what));
    await until(
      () => hasGot('/hook', 'profiles/last') && hasGot('/loki', 'profiles/last') && hasGot('/audit', 'profiles'),
      5000,
      'the events',
    );
    proxy.close();
    expect(received.filter((line) => line.includes('logging_target'))).toEqual([]);
  });
});
