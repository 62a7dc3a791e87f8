/** Refusals, quotas and users' texts in the console. Each test begins where the last one ended. */
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';

jest.setTimeout(180_000);

const NOTES = `# Shop
Ask **Ann**, or read the [runbook](https://example.com/run).

- [x] restart on \`Sundays\`
- [script](javascript:alert(1)) ![logo](https://example.com/logo.png)

| Port | Use |
|---|---|
| 80 | web |

<img src=x onerror=alert(1)>`;

withBrowser('remedies in the console', () => {
  let daemon: TestDaemon;
  let bed: ConsoleBed;
  let admin: Visitor;
  const ok = (line: string, ...more: string[]): string => daemon.ok([...line.split(' '), ...more], { client: 'ours' }).trim();
  const marks = ({ page }: Visitor, label: string): Promise<void> =>
    page.getByLabel(label, { exact: true }).and(page.locator('[aria-invalid]')).waitFor();

  beforeAll(async () => {
    daemon = await TestDaemon.start({ name: 'console-remedies' });
    ok(`config set core.https_address=127.0.0.1:${await freePort()}`);
    ok('storage create local dir');
    ok('profile device add default root disk path=/ pool=local');
    ok('image import --alias bb', (await busyboxImage(join(daemon.dir, 'fixture'))).metadataPath);
    ok('create bb web', '--description=Rack **4**\nNight shift', `--config=user.notes=${NOTES}`);
    bed = await ConsoleBed.start(daemon);
    admin = await bed.logIn(daemon);
  });

  afterEach(() => admin.check());

  afterAll(async () => {
    await bed.dispose();
    for (const name of ok('list -f csv -c n').split('\n')) ok('delete --force', name);
    await daemon.dispose();
  });

  test('notes show their Markdown, but no HTML, images or scripts', async () => {
    await admin.go('/instances/web');
    const notes = admin.page.getByRole('region', { name: 'Tags and notes' });
    await notes.getByRole('cell', { name: '80' }).waitFor();
    expect(await notes.locator('a, img').allInnerTexts()).toEqual(['runbook']);
    await admin.inspect('notes-markdown');
  });

  test('the editor marks a refused key, and keeps the lines of the description', async () => {
    await admin.go('/instances/web/configuration');
    await admin.fill('Description', 'Rack 5\nDay shift');
    await admin.fill('limits.cpu', 'many');
    await admin.click('Review changes');
    await admin.click('Save');
    await admin.seesError(/CPU|limits.cpu/);
    await admin.click('Cancel');
    await marks(admin, 'limits.cpu');
    await admin.inspect('remedy-editor');
    await admin.fill('limits.cpu', '1');
    await admin.click('Review changes');
    await admin.submit();
    expect(ok('config get web --property description')).toBe('Rack 5\nDay shift');
  });

  test('a button mends a refusal, and the form is submitted again as it is', async () => {
    await admin.go('/instances/web');
    await admin.choose('More actions', 'Rename');
    await admin.fill('New name', 'shop');
    ok('start web');
    await admin.click('Rename');
    await admin.seesError(/running/);
    await admin.inspect('remedy-button');
    expect(ok('list -f csv -c ns')).toBe('web,RUNNING');
    await admin.dialog.getByRole('button', { name: /^Stop/ }).click();
    await admin.sees('Done: Stop');
    await admin.submit();
    expect(ok('list -f csv -c ns')).toBe('shop,STOPPED');
  });

  test('an import asks for the name of a volume with a field, and for no flag', async () => {
    const file = join(daemon.dir, 'db.tar.gz');
    ok('create --empty db');
    ok('storage volume create local orders');
    ok('config device add db data disk pool=local source=orders path=/data dependent=true');
    ok('export db', file);
    await admin.go('/import-instance');
    await admin.page.getByLabel('File', { exact: true }).setInputFiles(file);
    await admin.fill('Name', 'db2');
    await admin.click('Import');
    await marks(admin, 'Volume for disk data');
    expect(await admin.page.locator('body').innerText()).not.toContain('--device');
    await admin.fill('Volume for disk data', 'orders2');
    await admin.click('Import');
    await admin.page.waitForURL('**/instances/db2**');
    expect(ok('config device get db2 data source')).toBe('orders2');
  });

  test('a tenant sees what the quotas leave, and which field exceeds one', async () => {
    ok('project create team -c features.images=false -c features.profiles=false');
    ok('project set team limits.cpu=2 limits.memory=1GiB limits.processes=500 limits.instances=3');
    const tenant = await bed.logIn(daemon, 'user/tom', '--role', 'operator', '--on', 'project/team', '--allow-root');
    await tenant.go('/create-instance?project=team');
    await tenant.sees('Project quota: 1 GiB of 1 GiB left');
    expect(await tenant.page.locator('input:invalid').count()).toBe(3);
    for (const [label, value] of Object.entries({ Name: 'cart', CPUs: '4', Memory: '0.5', Processes: '100' }))
      await tenant.fill(label, value);
    await tenant.page.getByLabel('Start it').uncheck();
    await tenant.click('Create');
    await marks(tenant, 'CPUs');
    await tenant.sees('An administrator can raise limits.cpu');
    await tenant.inspect('remedy-quota');
    await tenant.fill('CPUs', '2');
    await tenant.click('Create');
    await tenant.page.waitForURL('**/instances/cart**');
    await tenant.close();
  });

  test('the settings are found by "failover"', async () => {
    await admin.go('/settings');
    await admin.fill('Search keys', 'failover');
    await admin.sees(/^cluster.healing_threshold$/);
  });
});
