/** An administrator shares a project. The colleague puts a protected stack online, loses the login and regains it, and is removed. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { withBrowser } from '../fixtures/console/console-bed.js';
import * as clicks from '../fixtures/journeys/clicks.js';
import { BACKUP_PASSWORD, JourneyServer } from '../fixtures/journeys/journey-server.js';
import { remedyIn, shownIn } from '../fixtures/journeys/shell.js';
import { shopImage, shopRegistry } from '../fixtures/journeys/shop.js';
import { stepsOfJourney } from '../fixtures/journeys/steps.js';
import type { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(600_000);

const JOURNEY = 10;
const step = stepsOfJourney(JOURNEY);
let registry: OciRegistry;
let server: JourneyServer;

const fileOf = (host: string): string => `name: shop
services:
  web:
    image: ${shopImage(registry)}
    restart: unless-stopped
    volumes: ["data:/data"]
    environment: { GREETING: hello }
    x-incus: { routes: ${host} }
volumes:
  data:
`;

/** As the router of the LAN sees it. */
function pageAt(host: string, query = ''): string | undefined {
  const { lan, admin } = server;
  const curl = ['curl', '--silent', '--fail', '--noproxy', '*', '--max-time', '2', '--cacert', `${admin.directory}/ca.crt`];
  return lan.run(...curl, '--connect-to', `::${lan.serverAddress}:`, `https://${host}/?${query}`);
}

const answers = (host: string, text: string): Promise<void> => until(() => pageAt(host) === text, 20_000, `"${text}" at ${host}`, 200);

beforeAll(async () => {
  registry = await shopRegistry();
  server = await JourneyServer.start(JOURNEY, registry.environment);
  server.admin.write('password', BACKUP_PASSWORD);
  server.admin.ok('incus admin init --minimal; incus config set ingress.address=0.0.0.0');
  server.admin.ok(`incus backup repository create offsite ${await server.backupDisk('offsite')} --password-file password`);
});

afterAll(async () => {
  await server.dispose();
  await registry.stop();
});

test('on the command line, the colleague needs no administrator after the invitation', async () => {
  const { admin } = server;
  const host = 'shop.ann.internal';
  const share = `incus project share team ann --memory 2GiB --domain ann.internal --config restricted.networks.reach=127.0.0.1:${registry.port}`;
  expect(admin.ok(`${share} --dry-run`)).toContain('Create project "team"');
  admin.refused('incus project show team');
  const laptop = server.newShell();
  laptop.ok(shownIn(admin.ok(share), /(incus remote add .*)/));
  laptop.write('compose.yaml', fileOf(host));
  laptop.ok('incus stack up; incus protection enable shop');
  admin.ok('incus route ca >ca.crt');
  await answers(host, 'hello');
  expect(pageAt(host, 'tea')).toBe('hello tea');
  laptop.ok(remedyIn(laptop.refused('incus export shop'), 'shop is a stack').replace('REPOSITORY', 'offsite'));
  expect(pageAt(host, 'forget')).toBe('hello');
  laptop.ok('incus backup restore offsite --stack shop --in-place --restart');
  await answers(host, 'hello tea');

  const forStacks = { start: 'start shop', stop: 'stop shop', info: 'show shop', logs: 'logs shop', delete: 'down shop' };
  for (const [verb, words] of Object.entries(forStacks)) expect(laptop.refused(`incus ${verb} shop`)).toContain(`incus stack ${words}`);
  expect(laptop.refused('incus exec shop -- ls')).toMatch(/incus stack exec shop .*SERVICE -- COMMAND/);
  expect(laptop.refused('incus snapshot create shop')).toContain('incus backup create REPOSITORY --stack shop');
  expect(laptop.refused('incus move shop kiosk')).toContain('incus stack move shop');
  laptop.ok(remedyIn(laptop.refused('incus restart shop'), 'shop is a stack'));
  await answers(host, 'hello tea');

  const desktop = server.newShell();
  desktop.ok(`incus remote add team ${laptop.ok('incus auth client-token --quiet')}; incus remote switch team`);
  laptop.ok('rm -r .incus');
  laptop.ok(`incus remote add team ${desktop.ok('incus auth client-token --quiet')}; incus remote switch team`);
  expect(laptop.ok('incus stack list')).toContain(`https://${host}`);
  expect(laptop.ok('incus auth login-link')).toContain('/ui/login#');

  expect(admin.ok('incus project share team ann --memory 4GiB')).toContain('Set the quotas limits.memory=4GiB');
  admin.ok('incus project unshare team ann');
  for (const shell of [laptop, desktop]) shell.refused('incus stack list');
  expect(pageAt(host)).toBe('hello tea');
});

withBrowser('in the browser', () => {
  test('the colleague logs in again with a recovery code, and with a new link', async () => {
    const host = 'shop.bob.internal';
    const admin = await server.browser();
    await step(admin, 'the plan', async () => {
      for (const name of ['Projects', 'Share a project']) await admin.click(name);
      const fields = { Project: 'web', Colleague: 'bob', Memory: '2GiB', 'Domains for routes': 'bob.internal' };
      for (const [label, value] of Object.entries(fields)) await admin.fill(label, value);
      await admin.sees('Allow routes in bob.internal');
    });
    await admin.inspect(`journey-${JOURNEY}-dialog`);
    const shownLink = async (): Promise<string> => shownIn(await admin.dialog.innerText(), /(https:\S+)/);
    await step(admin, 'the invitation', async () => {
      await admin.submit();
      await admin.sees('Send these to bob');
    });

    server.admin.ok(`incus project set web restricted.images.servers=localhost:${registry.port}`);
    const bob = await server.stranger(await shownLink());
    await admin.click('Done');
    await step(bob, 'the first login', () => bob.sees('You have no recovery codes'));
    await step(bob, 'the recovery codes', async () => {
      await bob.click('Create recovery codes');
      await bob.sees('Your recovery codes');
    });
    const code = shownIn(await bob.dialog.innerText(), /((?:\w{4}-){5}\w{4})/);
    await bob.click('Done');
    await step(bob, 'the plan of the stack', async () => {
      await clicks.writeNewStack(bob, fileOf(host));
      await clicks.showPlan(bob);
    });
    await clicks.submitTask(bob);
    server.admin.ok('incus route ca >ca.crt');
    await answers(host, 'hello');
    expect(pageAt(host, 'tea')).toBe('hello tea');
    await step(bob, 'the stack has backups', async () => {
      await clicks.openStack(bob, 'shop');
      await clicks.follow(bob, 'Backups');
      await clicks.scheduleAndBackUp(bob);
    });
    await bob.close();

    const again = await server.stranger();
    await step(again, 'the login is lost', () => again.fill('Recovery code of a shared project', code));
    await step(again, 'the login is back', async () => {
      await again.click('Use the code');
      await clicks.openStack(again, 'shop');
    });
    await step(again, 'the ways back in', async () => {
      await again.go('/account');
      await again.sees('7 unused recovery codes');
    });
    await step(again, 'add a computer', async () => {
      await again.click('Add a computer');
      await again.sees('incus remote add');
    });
    const laptop = server.newShell();
    laptop.ok(shownIn(await again.dialog.innerText(), /(incus remote add .*)/));
    const byClient = await server.stranger(laptop.ok('incus auth login-link --quiet'));
    await clicks.openStack(byClient, 'shop');
    await byClient.close();

    await step(admin, 'the colleagues of the project', async () => {
      await admin.go('/projects/web');
      await admin.row('bob').waitFor();
    });
    await admin.click('New link');
    const byAdmin = await server.stranger(await shownLink());
    await clicks.openStack(byAdmin, 'shop');
    await admin.click('Done');
    await step(admin, 'remove the colleague', () => admin.click('Remove'));
    await admin.submit();
    await step(byAdmin, 'the login has ended', () => byAdmin.sees('Your login has ended'));
    laptop.refused('incus stack list');
    expect(pageAt(host)).toBe('hello tea');
  });
});
