/** A protected stack gets a new disk, and then its server retires. A visitor on the LAN reads its page. */
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { withBrowser } from '../fixtures/console/console-bed.js';
import { follow, openStack } from '../fixtures/journeys/clicks.js';
import { JourneyCluster } from '../fixtures/journeys/journey-cluster.js';
import { remedyIn, type Shell } from '../fixtures/journeys/shell.js';
import { editGreeting, shopFile, shopRegistry } from '../fixtures/journeys/shop.js';
import { stepsOfJourney } from '../fixtures/journeys/steps.js';
import type { OciRegistry } from '../fixtures/oci-registry.js';
import { otherThan, type Server } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(900_000);

const JOURNEY = 8;
const ADDRESS = '10.0.0.100';
const TASK_MS = 180_000;
const step = stepsOfJourney(JOURNEY);
let registry: OciRegistry;
let cluster: JourneyCluster;
let first: Server;
let heir: Server;
let shell: Shell;

const untilShopSays = (text: string): Promise<void> => until(() => cluster.fetch(`http://${ADDRESS}`) === text, 30_000, text, 500);

beforeEach(async () => {
  registry = await shopRegistry();
  cluster = await JourneyCluster.start(JOURNEY, registry);
  shell = cluster.shellOn('m1');
  shell.write('compose.yaml', shopFile(registry, 'shop', 8080));
  shell.ok(`mkdir data; echo tea >data/orders; incus stack up; incus protection enable shop --no-backups --address ${ADDRESS} --port 80`);
  shell.ok('incus storage create fast dir');
  first = cluster.serverOf('shop-web');
  heir = otherThan(first);
  await untilShopSays('hello tea');
  expect(cluster.fetch(`http://${ADDRESS}/?milk`)).toBe('hello tea milk');
});

afterEach(async () => {
  await cluster.dispose();
  await registry.stop();
});

test('on the command line, each refusal names the task', async () => {
  shell.ok(`${remedyIn(shell.refused('incus storage delete default'), 'Move everything').replace('POOL', 'fast')} --yes`);
  await untilShopSays('hello tea milk');
  shell.ok('incus storage delete default');
  expect(shell.ok('incus protection list')).toContain('AUTOMATIC');
  shell.ok(editGreeting('shop', 'welcome'));
  await untilShopSays('welcome tea milk');

  const onFirst = cluster.shellOn(first);
  const retire = remedyIn(onFirst.refused(`incus cluster remove ${first}`), 'Move everything');
  expect(onFirst.ok(`${retire} --yes`)).toContain('No server is left for a replica of "shop-web"');
  await untilShopSays('welcome tea milk');
  const onHeir = cluster.shellOn(heir);
  expect(onHeir.ok('incus cluster list -f csv -c n')).not.toContain(first);
  onHeir.ok(editGreeting('shop', 'again'));
  await untilShopSays('again tea milk');
});

withBrowser('in the browser', () => {
  test('the pages of the pool and of the member offer the tasks', async () => {
    const admin = await cluster.browserAt(heir);
    await step(admin, 'the plan for the pool', async () => {
      await admin.click('Storage');
      await follow(admin, 'default');
      await admin.click('Empty');
      await admin.sees('This restarts "shop-web"');
    });
    await step(admin, 'the pool is empty', async () => {
      await admin.click('Move everything');
      await admin.page.getByText('Pool default is empty').waitFor({ timeout: TASK_MS });
    });
    await untilShopSays('hello tea milk');
    await step(admin, 'the stack is still protected', async () => {
      await openStack(admin, 'shop');
      await admin.sees(`If ${first} is lost, ${heir} starts the stack`);
    });
    await step(admin, 'the plan for the member', async () => {
      await admin.click('Cluster');
      await follow(admin, first);
      await admin.choose('More actions', 'Retire');
      await admin.sees(`Move instance "shop-web" to member "${heir}"`);
      await admin.fill(`Type ${first} to confirm`, first);
    });
    await step(admin, 'the member has retired', async () => {
      await admin.dialog.getByRole('button', { name: 'Retire' }).click();
      await admin.page.getByText(`${first} has retired`).waitFor({ timeout: TASK_MS });
    });
    await untilShopSays('hello tea milk');
  });
});
