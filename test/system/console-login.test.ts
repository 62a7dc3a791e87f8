/** Every way into the console, and out of it, in a browser. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AuthLogin } from '@incus/api/access/auth-login.js';
import { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { loginLink } from '../fixtures/console/login-link.js';
import { programOf, TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { type OidcServer, startOidcProvider } from '../fixtures/oidc-provider.js';
import { until } from '../fixtures/until.js';

const LOGIN_PAGE = 'Log in to Incus';

withBrowser('logins to the console', () => {
  let daemon: TestDaemon;
  let bed: ConsoleBed;
  let provider: OidcServer;
  let port: number;
  const ok = (...args: readonly string[]): string => daemon.ok(args, { client: 'ours' }).trim();
  const logins = (): AuthLogin[] => JSON.parse(ok('query', '/1.0/x-auth/logins')) as AuthLogin[];
  const heading = (visitor: Visitor, name: string): Promise<void> => visitor.page.getByRole('heading', { level: 1, name }).waitFor();

  beforeAll(async () => {
    port = await freePort();
    provider = await startOidcProvider({ redirectUris: [`https://127.0.0.1:${port}/oidc/callback`], groups: { alice: ['engineering'] } });
    daemon = await TestDaemon.start({ name: 'console-login', flags: ['--fake'] });
    ok('config', 'set', `core.https_address=127.0.0.1:${port}`);
    bed = await ConsoleBed.start(daemon);
  });

  afterAll(async () => {
    await bed.dispose();
    await daemon.discard();
    await provider.stop();
  });

  test('a link logs one browser in at a bare IP address, is refused afterwards, and logging out ends the login', async () => {
    const link = loginLink(daemon);
    const first = await Visitor.open(bed.browser, link);
    await heading(first, 'Overview');
    expect(first.page.url()).toBe(`https://127.0.0.1:${port}/ui/`);
    await first.choose('Account', 'Your account');
    await first.sees('Passkeys do not work here');
    await first.row('This browser').waitFor();
    await first.inspect('account');

    const second = await Visitor.open(bed.browser, link);
    await second.seesError('already used');
    await second.inspect('login-used-link');
    await second.close();

    await first.choose('Account', 'Log out');
    await heading(first, LOGIN_PAGE);
    expect(logins()).toEqual([]);
    await first.close();
  });

  test('revoking a login ends its open page', async () => {
    const bob = await bed.logIn(daemon, 'user/bob', '--role', 'user');
    await bob.sees('Recent events');
    ok('auth', 'login', 'revoke', logins()[0]!.id);
    await heading(bob, LOGIN_PAGE);
    await bob.close();
  });

  test('a passkey is registered at a host name and logs in, until it is deleted', async () => {
    const bob = await Visitor.open(bed.browser, loginLink(daemon, 'user/bob').replace('127.0.0.1', 'localhost'));
    const devTools = await bob.page.context().newCDPSession(bob.page);
    await devTools.send('WebAuthn.enable');
    await devTools.send('WebAuthn.addVirtualAuthenticator', {
      options: { protocol: 'ctap2', transport: 'internal', hasResidentKey: true, hasUserVerification: true, isUserVerified: true },
    });
    await bob.go('/account');
    await bob.click('Add passkey');
    await bob.fill('Name', 'Laptop');
    await bob.submit();
    expect(ok('auth', 'passkey', 'list', '--format=csv', '--columns=pnh')).toBe('Laptop,user/bob,localhost');

    await bob.choose('Account', 'Log out');
    await bob.sees('Log in with a passkey');
    await bob.inspect('login-passkey');
    await bob.click('Log in with a passkey');
    await heading(bob, 'Overview');
    expect(logins()).toMatchObject([{ identity: 'user/bob', method: 'passkey' }]);

    await bob.choose('Account', 'Your account');
    await bob.row('Laptop').waitFor();
    await bob.inspect('account-passkey');
    await bob.click('Delete Laptop');
    await bob.click('Delete');
    await heading(bob, LOGIN_PAGE);
    await bob.click('Log in with a passkey');
    await bob.sees('this passkey is not registered here');
    await bob.close();
  });

  test('an OIDC user logs in at the issuer, is told to ask for a role, gets one by a group there, and logs out', async () => {
    // The provider is in this process, so the client must not block it.
    const keys = [`oidc.issuer=${provider.issuer}`, 'oidc.client.id=incus', 'oidc.scopes=openid,offline_access,email'];
    expect(await daemon.incusInBackground(['config', 'set', ...keys])).toBe(0);
    const alice = await Visitor.open(bed.browser, `https://127.0.0.1:${port}/ui/`);
    await alice.click('Log in with SSO');
    await alice.page.locator('[name=login]').fill('alice');
    await alice.page.locator('[name=password]').fill('any');
    await alice.click('Sign-in');
    await alice.click('Continue');
    await alice.sees('You have no role here yet');
    await alice.inspect('overview-no-role');

    ok('auth', 'identity', 'add', 'bob', 'claim/engineering');
    await alice.choose('Account', 'Your account');
    await alice.row('the whole server').waitFor();
    await alice.sees('oidc/alice@example.org');
    await alice.choose('Account', 'Log out');
    await alice.click('Yes, sign me out');
    await heading(alice, LOGIN_PAGE);
    await alice.close();
  });

  test('"incus webui" opens the console with the rights of the client, and with live events', async () => {
    const client = spawn(programOf('ours'), ['webui'], {
      env: { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, 'client-ours'), BROWSER: 'true' },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const ended = once(client, 'exit');
    try {
      let printed = '';
      client.stdout.on('data', (chunk: Buffer) => (printed += chunk.toString()));
      await until(() => printed.endsWith('\n'), 30_000, 'the address');
      const root = await Visitor.open(bed.browser, /http:\S+/.exec(printed)![0]);
      await root.click('Access');
      await root.click('Create group');
      await root.fill('Name', 'by-webui');
      await root.submit();
      ok('auth', 'identity', 'add', 'by-webui', 'user/dave');
      await root.row('user/dave').waitFor();
      await root.close();
    } finally {
      client.kill();
      await ended;
    }
  });
});
