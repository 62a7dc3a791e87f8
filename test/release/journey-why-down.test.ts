/** The kernel kills a service of a protected stack for its memory limit. The user finds the reason, and follows the remedy. */
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { withBrowser } from '../fixtures/console/console-bed.js';
import { follow, openStack } from '../fixtures/journeys/clicks.js';
import { JourneyCluster } from '../fixtures/journeys/journey-cluster.js';
import { remedyIn, type Shell, shownIn } from '../fixtures/journeys/shell.js';
import { shopImage, shopRegistry } from '../fixtures/journeys/shop.js';
import { stepsOfJourney } from '../fixtures/journeys/steps.js';
import type { OciRegistry } from '../fixtures/oci-registry.js';
import { otherThan, type Server } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(400_000);

const JOURNEY = 9;
const ADDRESS = '10.0.0.100';
const step = stepsOfJourney(JOURNEY);
let registry: OciRegistry;
let cluster: JourneyCluster;
let host: Server;
let admin: Shell;

/** Once `/data/catalog` exists, the shop needs 40 MiB to load it. */
const COMMAND = `httpd -h /www; until [ -e /data/catalog ]; do sleep 1; done; echo loading the catalog;
      dd if=/dev/zero of=/dev/zero bs=40M count=1 || exit; touch /data/loaded; exec sleep 3600`;

const shopFile = (): string => `name: shop
services:
  web:
    image: ${shopImage(registry)}
    command: ["sh", "-c", "${COMMAND}"]
    restart: on-failure:2
    mem_limit: 32m
    memswap_limit: 32m
    ports: ["8080:80"]
    volumes: ["./data:/data"]
    environment: { GREETING: hello }
`;

const untilPageIs = (text: string): Promise<void> => until(() => cluster.fetch(`http://${ADDRESS}`) === text, 20_000, `"${text}"`, 500);

async function untilShopIsBack(): Promise<void> {
  await until(() => admin.ok('incus exec shop-web -- ls /data || true').includes('loaded'), 20_000, 'the catalog', 500);
  await untilPageIs('hello tea');
}

beforeEach(async () => {
  registry = await shopRegistry();
  cluster = await JourneyCluster.start(JOURNEY, registry);
  admin = cluster.shellOn('m1');
  admin.write('compose.yaml', shopFile());
  admin.ok('mkdir data; echo tea >data/orders; incus stack up');
  admin.ok(`incus protection enable shop-web --address ${ADDRESS} --port 80`);
  host = cluster.serverOf('shop-web');
  await untilPageIs('hello tea');
  admin.ok('incus exec shop-web -- touch /data/catalog');
  await until(() => admin.ok('incus stack show shop').includes('status: Failed'), 30_000, 'the last restart', 500);
  await untilPageIs('');
});

afterEach(async () => {
  await cluster.dispose();
  await registry.stop();
});

test('on the command line, every status names the memory limit, and its remedy brings the page back', async () => {
  const other = cluster.shellOn(otherThan(host));
  expect(other.ok('incus list -c nsw')).toContain('Out of memory (after 2 automatic restarts)');
  expect(other.ok('incus stack show shop')).toContain('reason: out-of-memory');
  expect(other.refused('incus cluster health').replaceAll(/[\s|]+/g, ' ')).toContain('reached its memory limit of 32MiB');
  expect(cluster.shellOn(host).ok('incus query /1.0/metrics | grep ^incus_instance_')).toMatch(/_failure_seconds.*reason="out-of-memory"/);
  await until(() => /AUTO-RESTART.*shop-web/.test(other.ok('incus audit list')), 10_000, 'the audit record', 500);
  const info = other.ok('incus info shop-web');
  expect(info).toContain('| loading the catalog');
  other.ok(`${remedyIn(info, 'Remedy')}; incus start shop-web`);
  await untilShopIsBack();
  expect(other.ok('incus cluster health || true')).not.toContain('memory');

  await cluster.cutPower(host);
  admin = other;
  await untilPageIs('hello tea');
  expect(other.ok('incus info shop-web --show-stops')).toContain(`Member "${host}" was lost`);

  other.ok(`incus init --empty note --target ${otherThan(host)}; incus delete note`);
  expect(other.ok(shownIn(other.refused('incus info note'), /(incus info note --show-stops)/))).toContain('Deleted by unix/root');
});

withBrowser('in the browser', () => {
  test("the list, the stack's page and the instance's page name the memory limit, and a button raises it", async () => {
    const visitor = await cluster.browserAt(otherThan(host));
    await step(visitor, 'the overview', () => visitor.sees('reached its memory limit of 32MiB'));
    await step(visitor, 'the list', async () => {
      await visitor.click('Instances');
      await visitor.row('shop-web').getByText('Out of memory').waitFor();
    });
    await step(visitor, 'the stack', async () => {
      await openStack(visitor, 'shop');
      await visitor.sees('mem_limit in the Compose file');
    });
    await step(visitor, 'the instance', async () => {
      await follow(visitor, 'web');
      await visitor.sees('loading the catalog');
    });
    await step(visitor, 'the limit is raised', async () => {
      await visitor.click('Raise the memory limit to 64 MiB');
      await visitor.sees('The limit has been changed since');
    });
    await step(visitor, 'it runs again', async () => {
      await visitor.page.getByRole('button', { name: 'Start', exact: true }).click();
      await untilShopIsBack();
      await visitor.sees(/^Running$/);
    });
    await step(visitor, 'the audit log', async () => {
      await visitor.click('Audit log');
      await visitor.sees('AUTO-RESTART /1.0/instances/shop-web');
    });
  });
});
