import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type CommandResult, type Flavour, stockClient, stockDaemon, TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { type OidcServer, startOidcProvider } from '../fixtures/oidc-provider.js';
import { RobotBrowser } from '../fixtures/robot-browser.js';
import { describeIf } from '../fixtures/skip.js';

/** People log in through a real provider: the same steps with our daemon and client and with the stock ones. */
const possible = process.geteuid?.() === 0;
const DAEMONS: readonly Flavour[] = stockDaemon() === undefined ? ['ours'] : ['ours', 'stock'];
const CLIENTS: readonly Flavour[] = stockClient() === undefined ? ['ours'] : ['ours', 'stock'];
const PAIRS = DAEMONS.flatMap((daemon) => CLIENTS.map((client): [Flavour, Flavour] => [daemon, client]));
const programOf = (client: Flavour): string => (client === 'ours' ? join(import.meta.dirname, '../../bin/incus') : (stockClient() ?? ''));

jest.setTimeout(90_000);

describeIf(possible, 'needs root').each(PAIRS)('single sign-on with the daemon: %s, and the client: %s', (flavour, program) => {
  let daemon: TestDaemon;
  let provider: OidcServer;
  let conf: string;
  let address: string;
  beforeAll(async () => {
    conf = mkdtempSync(join(tmpdir(), 'incus-ts-oidc-'));
    provider = await startOidcProvider();
    daemon = await TestDaemon.start({ flavour, name: 'oidc' });
    address = `127.0.0.1:${await freePort()}`;
    await run(['config', 'set', `core.https_address=${address}`]);
    await run(['config', 'set', `oidc.issuer=${provider.issuer}`, 'oidc.client.id=incus']);
    // That is the default of the stock daemon.
    if (flavour === 'ours') await run(['config', 'set', 'authorization.client.oidc=allow']);
  });
  afterAll(async () => {
    await daemon.dispose();
    await provider.stop();
    rmSync(conf, { recursive: true, force: true });
  });

  /** Spoils tokens that the client keeps. */
  function forget(...names: readonly string[]): void {
    const file = join(conf, 'oidctokens', 'sso.json');
    const tokens = JSON.parse(readFileSync(file, 'utf8')) as Record<string, string>;
    writeFileSync(file, JSON.stringify({ ...tokens, ...Object.fromEntries(names.map((name) => [name, 'spoilt'])) }));
  }

  /** The provider is in this process, so the client must not block it. @param user Who sits at the browser; nobody: it never opens. */
  function run(args: readonly string[], user?: string): Promise<CommandResult> {
    const client = spawn(programOf(program), args, {
      env: { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: conf, BROWSER: 'true' },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let stdout = '';
    let stderr = '';
    let isOpen = false;
    client.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
    client.stdout.on('data', (chunk: Buffer) => {
      stdout += chunk.toString();
      const url = /^URL: (\S+)\n/m.exec(stdout)?.[1];
      if (url === undefined || isOpen) return;
      isOpen = true;
      if (user === undefined) client.kill();
      else void new RobotBrowser(user).visit(url);
    });
    return new Promise((resolve) => client.once('close', (status) => resolve({ status: status ?? 128, stdout, stderr })));
  }

  test('a person logs in with a browser, and is known by name', async () => {
    const added = await run(['remote', 'add', 'sso', `https://${address}`, '--accept-certificate', '--auth-type=oidc'], 'alice');
    expect(added).toMatchObject({ status: 0, stderr: '' });
    const info = await run(['info', 'sso:']);
    expect(info.stdout).toContain('auth: trusted\n');
    expect(info.stdout).toContain('auth_user_name: alice@example.org\nauth_user_method: oidc\n');
    expect(await run(['project', 'create', 'sso:blah'])).toMatchObject({ status: 0, stderr: '' });
  });

  test('a token that our client signs with the key of its certificate is as good as the certificate', async () => {
    const env = { INCUS_CONF: join(conf, 'ours') };
    daemon.ok(['remote', 'generate-certificate'], { client: 'ours', env });
    daemon.ok(['config', 'trust', 'add-certificate', join(conf, 'ours/client.crt')], { client: 'ours', env });
    const token = daemon.ok(['remote', 'get-client-token', '1h'], { client: 'ours', env }).trim();
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      const headers = { authorization: `Bearer ${token}` };
      get(`https://${address}/1.0`, { headers, rejectUnauthorized: false, agent: false }, resolve).on('error', reject);
    });
    expect(await json(answer)).toMatchObject({ metadata: { auth: 'trusted', auth_user_method: 'tls' } });
  });

  test('an access token that is no longer good is replaced without asking anybody; without a refresh token the person is asked', async () => {
    forget('access_token');
    expect((await run(['project', 'list', 'sso:', '--format=csv'])).stdout).toContain('blah,');
    forget('access_token', 'refresh_token');
    const again = await run(['project', 'list', 'sso:']);
    expect(again.stdout).toMatch(/^URL: http/);
    expect(again.status).not.toBe(0);
  });
});
