/** The console's stacks in a browser, with real containers from a local registry. Each test begins where the last one ended. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { Stack } from '@incus/api/server/stack.js';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(300_000);

withBrowser('stacks in the console', () => {
  let registry: OciRegistry;
  let daemon: TestDaemon;
  let bed: ConsoleBed;
  let admin: Visitor;
  let [host, port] = ['', 0];
  const ok = (...args: string[]): string => daemon.ok(args, { client: 'ours', env: registry.environment }).trim();
  const stacks = (): Stack[] => JSON.parse(ok('query', '/1.0/x-stacks?recursion=1')) as Stack[];
  const becomes = (name: string, status: Stack['status'] | undefined): Promise<void> =>
    until(() => stacks().find((stack) => stack.name === name)?.status === status, 120_000, `${name} to be ${status}`, 1000);
  const page = (at: number): Promise<string> =>
    fetch(`http://127.0.0.1:${at}/cgi-bin/ask`).then(
      async (reply) => (await reply.text()).trim(),
      () => '',
    );
  const answers = (at: number, text: string): Promise<void> => until(async () => (await page(at)) === text, 120_000, `"${text}"`, 500);
  const publish = (version: string): unknown =>
    registry.publish('web', 'latest', {
      files: { 'www/cgi-bin/ask': `#!/bin/sh\nprintf '\\r\\n'\necho "${version} $GREETING"\n` },
      config: { Env: ['PATH=/bin'], Cmd: ['sh', '-c', 'echo "<b>listening</b>"; exec httpd -f -vv -h /www'] },
    });
  const showPlan = async (): Promise<void> => {
    await admin.click('Show the plan');
    await admin.dialog.waitFor();
  };
  const compose = (more = ''): string => `name: shop
services:
  web:
    image: ${host}/web
    ports: ["${port}:80"]
    environment: { GREETING: "\${GREETING:?}" }
    depends_on: { db: { condition: service_healthy } }
  db:
    image: ${host}/db
    env_file: db.env
    volumes: ["data:/var/my-data"]
    healthcheck: { test: [CMD, "true"], interval: 1s }
${more}volumes:
  data:
`;

  beforeAll(async () => {
    registry = await OciRegistry.start();
    [host, port] = [new URL(registry.url).host, await freePort()];
    publish('one');
    registry.publish('db', 'latest', {});
    daemon = await TestDaemon.start({ name: 'console-stacks', environment: registry.environment });
    ok('config', 'set', `core.https_address=127.0.0.1:${await freePort()}`);
    ok('storage', 'create', 'default', 'dir');
    ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
    bed = await ConsoleBed.start(daemon);
    admin = await bed.logIn(daemon);
  });

  afterEach(() => admin.check());

  afterAll(async () => {
    await bed.dispose();
    for (const { name } of stacks()) ok('stack', 'down', name, '--volumes', '--yes');
    await daemon.dispose();
    await registry.stop();
  });

  test('task 21: Run a Docker image', async () => {
    const published = await freePort();
    await admin.click('Stacks');
    await admin.sees('No stacks');
    await admin.inspect('stacks-empty');
    await admin.click('New stack');
    await admin.fill('Name', 'blog');
    await admin.fill('Image', `${host}/web:typo`);
    for (const list of ['port', 'variable', 'volume']) await admin.click(`Add ${list}`);
    const fields = { 'Port on the server': String(published), 'Port in the container': '80', Variable: 'GREETING', Value: 'pa$word: #1' };
    for (const [label, value] of Object.entries({ ...fields, Volume: 'data', 'Path in the container': '/data' }))
      await admin.fill(label, value);
    await admin.click('Show the plan');
    await admin.sees(/Nothing was changed[^]*blog-app/);
    await admin.inspect('stacks-image-refused');
    await admin.fill('Image', `${host}/web`);
    await showPlan();
    await admin.sees('volume default/blog_data');
    await admin.inspect('stacks-plan');
    expect(stacks()).toEqual([]);
    await admin.submit();
    await answers(published, 'one pa$word: #1');
    expect(await admin.row('blog').getByRole('link', { name: '→ 80' }).getAttribute('href')).toBe(`http://127.0.0.1:${published}/`);
    expect(ok('storage', 'volume', 'show', 'default', 'blog_data')).toContain('/1.0/instances/blog-app');
  });

  test('task 22: Compose stack', async () => {
    await admin.go('/create-stack');
    await admin.click('Compose file');
    await admin.page
      .getByLabel('Load a Compose file')
      .setInputFiles({ name: 'compose.yaml', mimeType: 'text/yaml', buffer: Buffer.from(compose()) });
    await admin.page.getByPlaceholder('shop', { exact: true }).waitFor();
    await admin.click('Show the plan');
    await admin.sees(/compose.yaml:6.*GREETING/);
    await admin.fill('.env', 'GREETING=hello');
    await admin.click('Show the plan');
    await admin.sees('./db.env does not exist');
    await admin.inspect('stacks-compose-missing');
    await admin.page
      .getByLabel('File ./db.env')
      .setInputFiles({ name: 'db.env', mimeType: 'text/plain', buffer: Buffer.from('PASSWORD=secret') });
    await admin.sees('Loaded, 15 B');
    await showPlan();
    await admin.submit();
    await answers(port, 'one hello');
    await becomes('shop', 'Running');
    expect(ok('config', 'get', 'shop-db', 'environment.PASSWORD')).toBe('secret');
    await admin.row('shop').getByText('Running').waitFor();
    await admin.inspect('stacks');
  });

  test('the client finds nothing to change in what the console has deployed', () => {
    const directory = join(daemon.dir, 'shop');
    mkdirSync(directory);
    for (const [name, text] of Object.entries({ 'compose.yaml': compose(), '.env': 'GREETING=hello', 'db.env': 'PASSWORD=secret' }))
      writeFileSync(join(directory, name), text);
    expect(ok('apply', '-f', directory, '--dry-run')).toMatch(/^No changes/);
  });

  test('the page of a service leads to its stack', async () => {
    const before = admin.page.url();
    await admin.go('/stacks/shop');
    await admin.click('db');
    await admin.sees('Service db of the stack shop');
    await admin.inspect('stacks-service');
    await admin.page.getByRole('link', { name: 'shop', exact: true }).click();
    await admin.page.getByRole('heading', { level: 1, name: 'shop', exact: true }).waitFor();
    await admin.page.goto(before);
  });

  test('the page of a stack shows its health, and follows its output', async () => {
    await admin.click('shop');
    await admin.row('db').getByText('Healthy').waitFor();
    await admin.inspect('stacks-services');
    await admin.click('Logs');
    await admin.sees('<b>listening</b>');
    await fetch(`http://127.0.0.1:${port}/asked-later`);
    await admin.sees('url:/asked-later');
    await admin.inspect('stacks-logs');
  });

  test('an edit shows the differences without their secrets, and a missing file is refused with the way out', async () => {
    await admin.click('Edit');
    await admin.fill('compose.yaml', compose(`  files: { image: ${host}/db, volumes: ["./db.conf:/db.conf"] }\n`));
    await admin.click('Show the plan');
    await admin.sees('Add the file, or write ./db.conf/ for an empty directory');
    await admin.fill('compose.yaml', compose());
    await admin.fill('.env', 'GREETING=again');
    await showPlan();
    await admin.sees('~ config.environment.GREETING: (hidden) -> (hidden)');
    await admin.inspect('stacks-plan-edit');
    await admin.submit();
    await answers(port, 'one again');
    await becomes('shop', 'Running');
  });

  test('a stack is updated, rolled back, stopped and started', async () => {
    publish('two');
    await admin.click('Update');
    await admin.submit();
    await answers(port, 'two again');
    await becomes('shop', 'Running');
    await admin.choose('More actions', 'Roll back');
    await admin.inspect('stacks-rollback');
    await admin.submit();
    await answers(port, 'one again');
    await becomes('shop', 'Running');
    await admin.go('/stacks/shop');
    await admin.click('Stop');
    await admin.submit();
    await becomes('shop', 'Stopped');
    await admin.click('Start');
    await becomes('shop', 'Running');
  });

  test('after a reload, the editor has the files of each stack', async () => {
    await admin.go('/stacks/shop/edit');
    expect(await admin.page.getByLabel('compose.yaml').inputValue()).toBe(compose());
    await admin.go('/stacks/blog/edit');
    expect(await admin.page.getByLabel('compose.yaml').inputValue()).toContain(`image: ${host}/`);
    await admin.go('/stacks/shop');
  });

  test('a viewer sees the stacks, and is offered no change', async () => {
    const viewer = await bed.logIn(daemon, 'user/vera', '--role', 'viewer');
    await viewer.go('/stacks/shop');
    await viewer.row('db').waitFor();
    expect(await viewer.page.locator('main').getByRole('button').count()).toBe(0);
    await viewer.close();
  });

  test('taking a stack down keeps its volumes unless that is ticked', async () => {
    await admin.choose('More actions', 'Take down');
    await admin.sees('instance shop-db');
    expect(await admin.dialog.getByRole('list', { name: 'Plan' }).innerText()).not.toContain('shop_data');
    await admin.submit();
    await becomes('shop', 'Down');
    await admin.row('shop').getByText('Down').waitFor();
    await admin.choose('Actions for shop', 'Take down');
    await admin.dialog.getByLabel('Delete the volumes too').check();
    await admin.sees('volume default/shop_data');
    await admin.fill('Type shop to confirm', 'shop');
    await admin.inspect('stacks-down');
    await admin.submit();
    await becomes('shop', undefined);
    await admin.go('/stacks/shop');
    await admin.sees('Stack "shop" not found');
    await admin.inspect('stacks-missing');
  });
});
