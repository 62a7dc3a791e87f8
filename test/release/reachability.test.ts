/** The table of the security page after an upgrade, and in a cluster. Needs root. */
import { jest, test } from '@jest/globals';
import { MeshPair } from '../fixtures/mesh-pair.js';
import { LanSite } from '../fixtures/reachability/lan-site.js';
import { Matrix } from '../fixtures/reachability/matrix.js';
import { SingleServer } from '../fixtures/reachability/single-server.js';
import { until } from '../fixtures/until.js';
import { previousRelease } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(600_000);

test('the upgrade from the previous release closes the ways of running guests', async () => {
  const server = await SingleServer.start(previousRelease());
  try {
    await server.build();
    await server.daemon.stop();
    server.daemon.installation = ROOT;
    await server.daemon.launch();
    const isClosed = async (): Promise<boolean> =>
      (await server.matrix.admin('nft list table bridge incus || true')).match(/chain closed\./g)?.length === 4;
    await until(isClosed, 20_000, 'the rules of the four guests');
    await server.matrix.expectTable();
    await server.matrix.renameLockedService();
    await server.reboot();
    await server.matrix.expectTable();
  } finally {
    await server.dispose();
  }
});

test('in a cluster, and after a failover', async () => {
  const mesh = await MeshPair.start('ipv4.address=10.77.0.1/24', 'ipv4.nat=true');
  const { pair } = mesh;
  const site = new LanSite(pair.lan, { m1: pair.member('m1'), m2: pair.member('m2') }, 2);
  const matrix = new Matrix(site);
  try {
    await site.addRoutes();
    await matrix.build();
    await matrix.expectTable();

    await matrix.admin(`[ "$(incus list shop-app -f csv -c L)" = m1 ] || incus stack move shop --target m1`);
    const replicated = ['default_mine-web', 'team_ann-web', 'ci_ci-web'].map((key) => key.split('_') as [string, string]);
    await pair.enableHealing(10);
    for (const [project, name] of replicated) {
      await matrix.admin(`incus config set ${name} replication.members=${project === 'team' ? '@default' : 'm1'} --project ${project}`);
      const status = `incus query '/1.0/x-replication/${name}?project=${project}' | jq -r '.copies[].status'`;
      await until(async () => (await matrix.admin(status)) === 'current', 60_000, `a copy of ${name}`);
    }
    pair.lan.setPlugged(1, false);
    await pair.lose('m2', 'power loss');
    site.lost = 'm2';
    const places = 'incus list --all-projects -f csv -c nsL | grep -c -- -web,RUNNING,m1 || true';
    await until(async () => (await matrix.admin(places)) === String(replicated.length), 120_000, 'the failovers');
    await matrix.expectTable();
  } finally {
    await matrix.stopServices();
    site.dispose();
    await mesh.dispose();
  }
});
