/** In a cluster, the colleague of a shared project makes a stack survive the loss of its server. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { JourneyCluster } from '../fixtures/journeys/journey-cluster.js';
import { shownIn } from '../fixtures/journeys/shell.js';
import { shopImage, shopRegistry } from '../fixtures/journeys/shop.js';
import type { OciRegistry } from '../fixtures/oci-registry.js';

jest.setTimeout(400_000);

let registry: OciRegistry;
let cluster: JourneyCluster;

beforeAll(async () => {
  registry = await shopRegistry();
  cluster = await JourneyCluster.start(11, registry);
});

afterAll(async () => {
  await cluster.dispose();
  await registry.stop();
});

test("the colleague's client protects a stack, and ends when a different member takes the project back", () => {
  const [admin, laptop] = [cluster.shellOn('m1'), cluster.shellOn('m1')];
  const asAnn = (script: string): string => `${cluster.onLan} sh -ec '${script}'`;
  const invitation = admin.ok(`incus project share team ann --disk none --config restricted.images.servers=localhost:${registry.port}`);
  laptop.ok(asAnn(shownIn(invitation, /(incus remote add .*)/)));
  laptop.write('compose.yaml', `name: shop\nservices:\n  web: { image: ${shopImage(registry)}, restart: always }\n`);
  admin.ok(shownIn(laptop.refused(asAnn('incus stack up; incus protection enable shop')), /administrator to run "(.*?)"/));
  expect(laptop.ok(asAnn('incus protection enable shop'))).toContain('fails over to');

  const other = cluster.shellOn('m2');
  // The client talks to m1, which then forwards its requests.
  if (laptop.ok(asAnn('incus list -f csv -c L')) === 'm1') other.ok('incus stack move shop --project team --target m2');
  expect(laptop.ok(asAnn('incus exec shop-web -- echo served'))).toBe('served');
  other.ok('incus project unshare team ann');
  laptop.refused(asAnn('incus stack list'));
});
