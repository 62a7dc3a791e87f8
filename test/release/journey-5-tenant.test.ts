/** A tenant deploys, breaks, rolls back, backs up and restores a stack, and runs into each quota of the project on the way. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { withBrowser } from '../fixtures/console/console-bed.js';
import * as clicks from '../fixtures/journeys/clicks.js';
import { BACKUP_PASSWORD, JourneyServer } from '../fixtures/journeys/journey-server.js';
import { remedyIn, shownIn } from '../fixtures/journeys/shell.js';
import { editGreeting, shopFile, shopImage, shopRegistry } from '../fixtures/journeys/shop.js';
import { stepsOfJourney } from '../fixtures/journeys/steps.js';
import type { OciRegistry } from '../fixtures/oci-registry.js';

jest.setTimeout(600_000);

const QUOTAS = { instances: 1, cpu: 2, memory: '512MiB', processes: 400, disk: '2GiB', ports: 1, snapshots: 1 };
const step = stepsOfJourney(5);
let registry: OciRegistry;
let server: JourneyServer;

/** By quota: the file with a change that exceeds it. */
const greedyFiles = (file: string): Readonly<Record<string, string>> => ({
  'limits.instances': `${file}  cache: { image: ${shopImage(registry)} }\n`,
  'limits.cpu': `${file}    x-incus: { config: { limits.cpu: "4" } }\n`,
  'limits.memory': `${file}    mem_limit: 1g\n`,
  'limits.processes': `${file}    pids_limit: 1000\n`,
  'limits.disk': `${file.replace('"./data:/data"', '$&, "big:/big"')}volumes:\n  big: { x-incus: { config: { size: 5GiB } } }\n`,
  'limits.ports': file.replace('ports: [', '$&"9000:80", '),
});

function createProject(name: string): void {
  const quotas = Object.entries(QUOTAS).map(([key, value]) => `-c limits.${key}=${value}`);
  server.admin.ok(`incus project create ${name} -c restricted=true -c restricted.images.servers=localhost:${registry.port} ${quotas.join(' ')}
    incus profile device add default root disk path=/ pool=default --project ${name}
    incus profile device add default eth0 nic network=incusbr0 --project ${name}`);
}

beforeAll(async () => {
  registry = await shopRegistry();
  server = await JourneyServer.start(5, registry.environment);
  server.admin.write('password', BACKUP_PASSWORD);
  server.admin.ok('incus admin init --minimal');
  server.admin.ok(`incus backup repository create offsite ${await server.backupDisk('offsite')} --password-file password`);
});

afterAll(async () => {
  await server.dispose();
  await registry.stop();
});

test('on the command line, each refusal names what the tenant or the administrator can do', async () => {
  const { admin, lan } = server;
  const [url, file] = [server.url(8081), shopFile(registry, 'kiosk', 8081)];
  createProject('ann');
  const tenant = server.laptop('ann --restricted --projects ann');
  tenant.write('compose.yaml', file);
  admin.ok(remedyIn(tenant.refused('mkdir data; echo tea >data/orders; incus stack up'), 'As an administrator'));
  for (const [quota, greedy] of Object.entries(greedyFiles(file))) {
    tenant.write('greedy.yaml', greedy);
    expect(remedyIn(tenant.refused('incus stack up -f greedy.yaml'), 'As an administrator')).toContain(`project set ann ${quota}=`);
  }
  tenant.ok('incus stack up');
  await lan.untilAnswers(url, 'hello tea');

  const second = server.laptop('ann-at-home --restricted --projects ann');
  const preview = (): string => second.refused(`${editGreeting('kiosk', 'forgetful')} --dry-run`);
  admin.ok(`incus project set ann ${shownIn(preview(), /An administrator can set (\S+)/)}`);
  admin.ok(`incus project set ann limits.snapshots=${shownIn(preview(), /limits.snapshots, and a rollback needs (\d+)/)}`);
  second.ok(editGreeting('kiosk', 'forgetful'));
  expect(lan.fetch(url)).toBe('forgetful nothing');
  second.ok('incus stack rollback kiosk --yes');
  await lan.untilAnswers(url, 'hello tea');

  const backUp = 'incus backup create offsite --stack kiosk';
  admin.ok(`incus project set ann ${shownIn(tenant.refused(backUp), /add it to ([\w.]+)/)}=offsite`);
  tenant.ok(backUp);
  expect(lan.fetch(`${url}/?forget`)).toBe('hello');
  expect(tenant.refused('incus backup restore offsite web old')).toContain('limits.instances');
  tenant.ok('incus backup file restore offsite web /data/orders');
  expect(lan.fetch(url)).toBe('hello tea');
  tenant.ok('incus stack down kiosk --volumes --yes; incus backup restore offsite --stack kiosk --start');
  await lan.untilAnswers(url, 'hello tea');
});

withBrowser('in the browser', () => {
  const allow = (setting: string): string => server.admin.ok(`incus project set bob ${setting}`);
  const logIn = () => server.browser('user/bob', '--role', 'operator', '--on', 'project/bob');
  const answers = (text: string): Promise<void> => server.lan.untilAnswers(server.url(8080), text);
  const visit = (query: string): string | undefined => server.lan.fetch(`${server.url(8080)}/?${query}`);

  test('the editor names each quota that a file exceeds', async () => {
    const file = shopFile(registry, 'shop', 8080);
    createProject('bob');
    const tenant = await logIn();
    await step(tenant, 'ports are not allowed', async () => {
      await clicks.writeNewStack(tenant, file);
      await tenant.click('Show the plan');
      await tenant.seesError('restricted.devices.proxy');
    });
    allow('restricted.devices.proxy=ports');
    for (const [quota, greedy] of Object.entries(greedyFiles(file)))
      await step(tenant, quota, async () => {
        await tenant.fill('compose.yaml', greedy);
        await tenant.click('Show the plan');
        await tenant.seesError(`some of ${quota}`);
      });
    await step(tenant, 'a file that fits', async () => {
      await tenant.fill('compose.yaml', file);
      await clicks.showPlan(tenant);
    });
    await clicks.submitTask(tenant);
    await answers('hello');
    expect(visit('tea')).toBe('hello tea');
    await tenant.close();
  });

  test('the plan says what a rollback needs, and with that the data comes back', async () => {
    const tenant = await logIn();
    await clicks.openStack(tenant, 'shop');
    await step(tenant, 'snapshots are not allowed', () => clicks.planGreeting(tenant, 'forgetful'));
    allow(shownIn(await tenant.dialog.innerText(), /An administrator can set (\S+)/));
    await tenant.click('Cancel');
    await step(tenant, 'limits.snapshots', () => clicks.showPlan(tenant));
    allow(`limits.snapshots=${shownIn(await tenant.dialog.innerText(), /a rollback needs (\d+)/)}`);
    await tenant.click('Cancel');
    await clicks.showPlan(tenant);
    await clicks.submitTask(tenant);
    await answers('forgetful nothing');
    await step(tenant, 'rolled back', async () => {
      await tenant.choose('More actions', 'Roll back');
      await clicks.submitTask(tenant);
      await answers('hello tea');
    });
    await tenant.close();
  });

  test('a full project gets a file, the stack and the deleted stack back from a backup', async () => {
    const tenant = await logIn();
    await step(tenant, 'no repository', async () => {
      await clicks.openStack(tenant, 'shop');
      await clicks.follow(tenant, 'Backups');
      await tenant.sees('restricted.backups.repositories');
    });
    allow('restricted.backups.repositories=offsite');
    await step(tenant, 'a backup of the stack', () => clicks.scheduleAndBackUp(tenant));
    expect(visit('forget')).toBe('hello');
    await step(tenant, 'the file is back', async () => {
      await clicks.chooseOfNewestBackup(tenant, 'Browse files of web');
      for (const name of ['data', 'Restore orders']) await tenant.click(name);
      await tenant.submit();
    });
    expect(visit('spam')).toBe('hello tea spam');
    await step(tenant, 'restore the stack in place', async () => {
      await clicks.chooseOfNewestBackup(tenant, 'Restore the stack shop');
      await tenant.fill('Type shop to confirm', 'shop');
    });
    await tenant.submit();
    await answers('hello tea');
    await step(tenant, 'restore the deleted stack', async () => {
      await tenant.choose('More actions', 'Take down');
      await tenant.dialog.getByLabel('Delete the volumes too').check();
      await tenant.fill('Type shop to confirm', 'shop');
      await clicks.submitTask(tenant);
      await tenant.click('Restore from a backup');
      await clicks.chooseOfNewestBackup(tenant, 'Restore the stack shop', 'Service of the stack shop');
    });
    expect(visit('')).toBeUndefined();
    await step(tenant, 'the stack runs again', () => tenant.submit());
    await answers('hello tea');
  });
});
