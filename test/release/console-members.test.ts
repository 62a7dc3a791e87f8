/** Mesh networks, rolling reboots and the disks of members in the console. Each test begins where the last one ended. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { MeshEnd } from '@incus/api/networks/mesh-state.js';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { TestDisks } from '../fixtures/test-disks.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

/** Stands in for `systemctl reboot`: the test starts the daemon again. */
const REBOOT = `test ! -e "$INCUS_DIR/broken" && exec ${join(ROOT, 'bin/incus')} admin shutdown`;

withBrowser('mesh networks and reboots in the console', () => {
  let cluster: FakeCluster;
  let bed: ConsoleBed;
  let admin: Visitor;
  const ok = (...args: readonly string[]): string => cluster.member(1).ok(args, { client: 'ours' }).trim();
  const read = <T>(url: string): T => JSON.parse(ok('query', url)) as T;

  /** Fake drivers send no packets, so the test gives the page what real ones would find. */
  const answer = (route: string, metadata: unknown): Promise<unknown> =>
    admin.page.route(`**${route}`, (request) => request.fulfill({ json: { type: 'sync', status_code: 200, metadata } }));

  beforeAll(async () => {
    cluster = await FakeCluster.startIn({ INCUS_REBOOT_COMMAND: REBOOT, INCUS_FAKE_CEPHFS: '1' }, 'console-members', 3);
    ok('storage', 'create', 'local', 'dir');
    ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=local');
    bed = await ConsoleBed.start(cluster.member(1));
    admin = await bed.logIn(cluster.member(1));
  });

  afterEach(() => admin.check());

  afterAll(async () => {
    await cluster.dispose();
    await bed.dispose();
  });

  test('a mesh network is created encrypted, and shows which members reach each other', async () => {
    await admin.go('/networks');
    await admin.click('Create network');
    await admin.fill('Name', 'net0');
    await admin.select('Type', 'mesh');
    await admin.fill('IPv4 gateway', '10.50.0.1/24');
    await admin.inspect('mesh-create');
    await admin.submit();
    expect(ok('network', 'get', 'net0', 'mesh.encrypted')).toBe('true');
    await admin.click('Tunnels');
    await admin.row('m3').filter({ hasText: 'Created' }).getByText('Not probed').waitFor();
    await admin.click('Turn encryption off');
    await admin.submit();
    expect(ok('network', 'get', 'net0', 'mesh.encrypted')).toBe('false');

    const reachesOf = (end: MeshEnd): object =>
      end.member === 'm3' ? { m1: 'underlay', m2: 'underlay' } : { [end.member === 'm1' ? 'm2' : 'm1']: 'full', m3: 'underlay' };
    await answer(
      '/1.0/x-health/meshes',
      read<MeshEnd[]>('/1.0/x-health/meshes').map((end) => ({ ...end, reaches: reachesOf(end) })),
    );
    await admin.click('Probe again');
    await admin.sees('Tunnel blocked to m1, m2');
    await admin.inspect('mesh-tunnels');
  });

  test('a load balancer gets its backends by name, and shows the holder of its address', async () => {
    for (const number of [1, 2]) {
      ok('init', '--empty', `web${number}`, '--network=net0', `--target=m${number}`);
      ok('config', 'device', 'set', `web${number}`, 'eth0', `ipv4.address=10.50.0.1${number}`);
    }
    await answer('/1.0/x-floating-addresses', [{ address: '192.0.2.101', member: 'm2', interface: 'eth0' }]);
    await admin.click('Load balancers');
    await admin.sees('No load balancers');
    await admin.inspect('load-balancers-empty');
    await admin.click('Create load balancer');
    await admin.fill('Listen address', '192.0.2.101');
    await admin.select('Backend', 'web1 (10.50.0.11)');
    await admin.click('Add backend');
    await admin.select('Backend', 'web2 (10.50.0.12)');
    await admin.fill('Ports', '80');
    await admin.inspect('load-balancer-create');
    await admin.submit();
    const url = '/1.0/networks/net0/load-balancers/192.0.2.101';
    expect(read(url)).toMatchObject({
      backends: [{ target_address: '10.50.0.11' }, { target_address: '10.50.0.12' }],
      ports: [{ listen_port: '80', target_backend: ['web1', 'web2'] }],
    });
    await admin.row('m2 (eth0)').getByText('Offline').first().waitFor();
    await admin.inspect('load-balancers');
    await admin.choose('Actions for 192.0.2.101', 'Edit');
    await admin.click('Remove backend 1');
    await admin.submit();
    expect(read(url)).toMatchObject({ backends: [{ name: 'web2' }], ports: [{ target_backend: ['web2'] }] });
  });

  test('the deletion of a network names its listeners', async () => {
    ok('delete', 'web1', 'web2');
    ok('network', 'forward', 'create', 'net0', '192.0.2.100');
    await admin.go('/networks/net0');
    await admin.choose('More actions', 'Delete');
    await admin.sees('the forward 192.0.2.100');
    await admin.sees('the load balancer 192.0.2.101');
    await admin.submit();
    expect(read('/1.0/networks')).not.toContain('/1.0/networks/net0');
  });

  test('the floating address of the console is refused with the cause', async () => {
    await admin.click('Cluster');
    await admin.click('Set address');
    await admin.fill('Address', 'nowhere');
    await expect(admin.submit()).rejects.toThrow('core.https_floating_address');
    await admin.click('Cancel');
  });

  test('a CephFS pool is shared, so its volumes need no member, and it offers no disks or buckets', async () => {
    await admin.go('/storage');
    await admin.click('Create pool');
    await admin.fill('Name', 'files');
    await admin.select('Driver', 'cephfs');
    await admin.fill('File system and directory', 'myfs/incus');
    expect(await admin.dialog.locator('.equal-command pre').textContent()).toBe('incus storage create files cephfs cephfs.path=myfs/incus');
    // The fake driver takes only a directory of the host.
    const source = mkdtempSync(join(cluster.member(1).dir, 'cephfs-'));
    ok('storage', 'create', 'files', 'cephfs', ...[1, 2, 3].map((index) => `--member-config=m${index}:source=${source}`));
    await admin.go('/storage/files');
    await admin.click('Create volume');
    await admin.fill('Name', 'uploads');
    expect(await admin.page.getByText(/^(Member|Type|Upload|Buckets)$/).count()).toBe(0);
    await admin.submit();
    expect(read('/1.0/storage-pools/files/volumes/custom/uploads')).toMatchObject({ location: '' });
  });

  test('a member is rebooted, and a rolling reboot stops at the first failure', async () => {
    const member = cluster.member(3);
    expect(member.incus(['query', '--request=POST', '/1.0/x-host/reboot']).stderr).toContain('is a cluster member');
    await admin.go('/cluster/m3/log');
    await admin.choose('More actions', 'Reboot');
    await admin.submit();
    await until(() => !member.isRunning, 120_000, 'the member to shut down');
    await admin.row(/Rebooting/).waitFor();
    await admin.inspect('member-rebooting');
    await member.launch();
    await admin.row(/Done/).waitFor();
    await admin.row('rebooting the host').waitFor();
    expect(cluster.member(1).log).not.toContain('rebooting the host');

    writeFileSync(join(cluster.member(2).dir, 'broken'), '');
    await admin.click('Cluster');
    await admin.click('Rolling reboot');
    await admin.inspect('reboot-plan');
    await admin.submit();
    await admin.row('The reboot command ended with status 1').waitFor();
    expect(read('/1.0/x-reboot')).toMatchObject([
      { member: 'm2', status: 'failed' },
      { member: 'm3', status: 'cancelled' },
      { member: 'm1', status: 'cancelled' },
    ]);
    await admin.inspect('reboot-stopped');
    await admin.click('Dismiss');
    await admin.page.getByText('Last rolling reboot').waitFor({ state: 'detached' });
  });
});

withBrowser('the disks of members in the console', () => {
  test('a pool gets a chosen disk on one member, and a loop file on the other', async () => {
    const disks = new TestDisks();
    const disk = disks.add();
    const cluster = await FakeCluster.startRealIn({ PATH: disks.path() }, 'console-disks', 2);
    const bed = await ConsoleBed.start(cluster.member(1));
    const sourceOn = (member: string): string => cluster.ok(1, 'storage', 'get', 'fast', 'source', `--target=${member}`).trim();
    try {
      const admin = await bed.logIn(cluster.member(1));
      await admin.go('/cluster/m2/disks');
      await admin.click('Create pool');
      await admin.fill('Name', 'fast');
      await admin.select('Driver', 'btrfs');
      await admin.fill(`Type ${disk} to confirm`, disk);
      expect(await admin.dialog.getByRole('button', { name: 'Create', exact: true }).isDisabled()).toBe(true);
      await admin.select('Disk on m1', 'loop');
      await admin.inspect('pool-create-members');
      await admin.submit();
      expect(sourceOn('m1')).toMatch(/disks\/fast\.img$/);
      expect(sourceOn('m2')).toBe(
        execFileSync('blkid', ['--probe', '-s', 'UUID', '-o', 'value', `/dev/${disk}`], { encoding: 'utf8' }).trim(),
      );
      await admin.close();
    } finally {
      await bed.dispose();
      for (const index of [1, 2]) await cluster.member(index).discard();
      await cluster.dispose();
      disks.dispose();
    }
  }, 300_000);
});
