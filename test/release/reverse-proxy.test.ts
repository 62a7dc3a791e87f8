/** The manual's nginx configuration, with the nginx of Debian 12 in front of the web console. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { browserPath, Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed } from '../fixtures/console/console-bed.js';
import { loginLink } from '../fixtures/console/login-link.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';
import { commandOf, hasStackServers } from '../fixtures/stack-servers.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(180_000);

const PAGE = readFileSync(join(import.meta.dirname, '../../docs/access/reverse-proxy.md'), 'utf8');
const EXAMPLE = /```nginx\n([^]*?)```/.exec(PAGE)![1]!;

describeIf(hasStackServers() && browserPath() !== undefined, "needs Debian's nginx and Chromium")('the console behind nginx', () => {
  let daemon: TestDaemon;
  let bed: ConsoleBed;
  let port: number;
  let nginx: ChildProcess;

  /** @param without A directive to leave out. @returns Its origin. */
  async function startNginx(without?: string): Promise<string> {
    const [own, { dir }] = [await freePort(), daemon];
    const site = EXAMPLE.replace('listen 443', `listen 127.0.0.1:${own}`)
      .replace(':8443', `:${port}`)
      .replaceAll('/etc/ssl/incus.example.com', join(dir, 'server'))
      .replace(without ?? '', '');
    const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${dir}/nginx-${name};`);
    const main = `daemon off; master_process off; pid ${dir}/nginx.pid; error_log stderr notice; events {}`;
    writeFileSync(join(dir, 'nginx.conf'), `${main} http { access_log off; ${temporary.join(' ')} ${site} }`);
    const [program, ...args] = commandOf('usr/sbin/nginx');
    nginx = spawn(program, [...args, '-e', 'stderr', '-c', join(dir, 'nginx.conf')], { stdio: ['ignore', 'ignore', 'pipe'] });
    let log = '';
    nginx.stderr?.on('data', (chunk: Buffer) => (log += chunk.toString()));
    await until(() => log.includes('event method') || nginx.exitCode !== null, 20_000, 'nginx');
    if (nginx.exitCode !== null) throw new Error(log);
    return `https://localhost:${own}`;
  }

  async function logIn(origin: string): Promise<Visitor> {
    const visitor = await Visitor.open(bed.browser, `${origin}/ui/`);
    await visitor.page.getByLabel(/paste it here/).fill(loginLink(daemon));
    await visitor.click('Log in');
    await visitor.page.getByRole('navigation', { name: 'Main' }).waitFor();
    return visitor;
  }

  beforeAll(async () => {
    daemon = await TestDaemon.start({ name: 'reverse-proxy' });
    port = await freePort();
    daemon.ok(['config', 'set', `core.https_address=127.0.0.1:${port}`]);
    daemon.ok(['storage', 'create', 'default', 'dir']);
    daemon.ok(['image', 'import', (await networkedBusyboxImage(daemon.dir)).metadataPath, '--alias', 'tiny']);
    daemon.ok(['launch', 'tiny', 'web', '--storage', 'default']);
    bed = await ConsoleBed.start(daemon);
  });

  afterEach(async () => {
    if (nginx.kill()) await once(nginx, 'exit');
  });

  afterAll(async () => {
    await bed.dispose();
    await daemon.dispose();
  });

  test('the example passes on a login, events, a terminal and a large upload', async () => {
    const admin = await logIn(await startNginx());
    await admin.go('/instances/web/terminal');
    await admin.sees(/^Connected$/);
    await admin.page.keyboard.type('echo answer-$((6*7))\n');
    await admin.sees('answer-42');
    daemon.ok(['profile', 'create', 'announced']);
    await admin.click('Overview');
    await admin.page.getByRole('region', { name: 'Recent events' }).getByText('announced').waitFor();

    const content = randomBytes(128 * 2 ** 20);
    writeFileSync(join(daemon.dir, 'large'), content);
    await admin.go('/instances/web/files?path=/root');
    await admin.click('Upload');
    await admin.dialog.getByLabel('File', { exact: true }).setInputFiles(join(daemon.dir, 'large'));
    await admin.submit();
    await admin.sees(/^Finished$/);
    expect(daemon.ok(['exec', 'web', '--', 'busybox', 'md5sum', '/root/large'])).toContain(createHash('md5').update(content).digest('hex'));
    await admin.close();
  });

  test('without TLS 1.3 to the server, nginx answers 502', async () => {
    const visitor = await Visitor.open(bed.browser, `${await startNginx('proxy_ssl_protocols TLSv1.3;')}/ui/`);
    await visitor.sees('502 Bad Gateway');
    await visitor.close();
  });

  test('without websockets, the console says that live updates are off, and polls', async () => {
    const admin = await logIn(await startNginx('proxy_set_header Upgrade $http_upgrade;'));
    await admin.click('Profiles');
    await admin.sees('Live updates are off');
    daemon.ok(['profile', 'create', 'polled']);
    await admin.row('polled').waitFor();
    await admin.inspect('live-updates-off');
    await admin.close();
  });
});
