/** Pools in a real Ceph cluster, created in the console. */
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { browserPath, type Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed } from '../fixtures/console/console-bed.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { RbdClients } from '../fixtures/rbd-clients.js';
import { describeIf } from '../fixtures/skip.js';
import { TestDisks } from '../fixtures/test-disks.js';
import { hasGateway, TestGateway } from '../harness/ceph-gateway.js';

describeIf(browserPath() !== undefined && hasGateway(), 'needs Chromium and radosgw')('Ceph in the console', () => {
  let gateway: TestGateway;
  let clients: RbdClients;
  let disks: TestDisks;
  let daemon: TestDaemon;
  let bed: ConsoleBed;
  let admin: Visitor;

  async function begin(name: string, driver: string): Promise<void> {
    await admin.go('/storage');
    await admin.click('Create pool');
    await admin.fill('Name', name);
    await admin.select('Driver', driver);
  }

  beforeAll(async () => {
    gateway = await TestGateway.start();
    [clients, disks] = [new RbdClients(gateway.ceph, 'console'), new TestDisks()];
    const environment = { ...clients.environment, PATH: disks.path(clients.environment['PATH']) };
    daemon = await TestDaemon.start({ name: 'console-ceph', environment });
    daemon.ok(['config', 'set', `core.https_address=127.0.0.1:${await freePort()}`]);
    bed = await ConsoleBed.start(daemon);
    admin = await bed.logIn(daemon);
  }, 300_000);

  afterEach(() => admin.check());

  afterAll(async () => {
    await bed.dispose();
    await daemon.discard();
    clients.dispose();
    disks.dispose();
    await gateway.ceph.stop();
  });

  test('task 26: Ceph pool', async () => {
    await begin('remote', 'ceph');
    await admin.fill('OSD pool', 'incus');
    await admin.fill('Placement groups', '4');
    expect(
      await admin.dialog
        .getByText(/loop file/i)
        .filter({ visible: true })
        .count(),
    ).toBe(0);
    await admin.inspect('pool-create-ceph');
    await admin.fill('Ceph user', 'nobody');
    await expect(admin.submit()).rejects.toThrow('Ceph denies access');
    await admin.inspect('pool-create-ceph-failed');
    await admin.fill('Ceph user', '');
    await admin.submit();
    await admin.sees(/^shared$/);
    await admin.sees('No custom volumes');
    expect(await admin.page.getByRole('link', { name: 'Buckets' }).count()).toBe(0);
    expect(await gateway.ceph.run('ceph', 'osd', 'pool', 'get', 'incus', 'pg_num')).toContain('pg_num: 4');
  });

  test('an existing OSD pool is used, and stays when the pool is deleted', async () => {
    await gateway.ceph.run('ceph', 'osd', 'pool', 'create', 'theirs', '4');
    await begin('second', 'ceph');
    await admin.select('Stored in', 'existing');
    await admin.fill('OSD pool', 'theirs');
    await admin.submit();
    expect(await gateway.ceph.run('rbd', 'ls', 'theirs')).not.toBe('');
    await admin.choose('More actions', 'Delete');
    await admin.sees('deleted only if this pool created it');
    await admin.fill('Type second to confirm', 'second');
    await admin.submit();
    expect(await gateway.ceph.run('rados', 'lspools')).toContain('theirs');
  });

  test('an object pool has only buckets, which the gateway serves', async () => {
    const endpoint = `http://127.0.0.1:${gateway.plainPort}`;
    await begin('objects', 'cephobject');
    await admin.fill('URL of the gateway', endpoint);
    await admin.fill('Prefix of bucket names', 'lab-');
    await admin.inspect('pool-create-cephobject');
    await admin.submit();
    await admin.click('Create bucket');
    await admin.fill('Name', 'photos');
    await admin.submit();
    await admin.sees(endpoint);
    await admin.sees('lab-photos');
    expect(await gateway.admin('bucket', 'list')).toContain('lab-photos');
    await admin.click('Storage');
    await admin.row('objects').getByText('Only buckets').waitFor();
    await admin.inspect('pools-ceph');
  });
});
