/** A single server in the console, on real drivers: its disks, NICs and log, buckets and forwards. Each test begins where the last one ended. */
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { HostDisk } from '@incus/api/host/host.js';
import type { Server } from '@incus/api/server/server.js';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { S3Client } from '../fixtures/s3-client.js';
import { ASLEEP_REPORT, ataReport, NVME_REPORT } from '../fixtures/smart-reports.js';
import { TestDisks } from '../fixtures/test-disks.js';

/** Stands in for `systemctl reboot`. */
const REBOOT = 'cd "$INCUS_DIR"; test ! -e broken || { echo "Failed to talk to init" >&2; exit 1; }; touch rebooted';
const MARKUP = '<img src=x onerror=alert(1)>';

const run = (program: string, ...args: readonly string[]): string => execFileSync(program, args, { encoding: 'utf8' }).trim();

withBrowser('a single server in the console', () => {
  let disks: TestDisks;
  let daemon: TestDaemon;
  let bed: ConsoleBed;
  let admin: Visitor;
  const ok = (...args: readonly string[]): string => daemon.ok(args, { client: 'ours' }).trim();
  const read = <T>(url: string): T => JSON.parse(ok('query', url)) as T;
  const diskRow = (name: string) => admin.page.getByRole('row').filter({ has: admin.page.getByText(name, { exact: true }) });
  const formatOf = (name: string): string => run('wipefs', '--no-act', '--noheadings', '--output=TYPE', `/dev/${name}`);

  beforeAll(async () => {
    disks = new TestDisks();
    daemon = await TestDaemon.start({ name: 'console-server', environment: { PATH: disks.path(), INCUS_REBOOT_COMMAND: REBOOT } });
    ok('config', 'set', `core.https_address=127.0.0.1:${await freePort()}`);
    bed = await ConsoleBed.start(daemon);
    admin = await bed.logIn(daemon);
  });

  afterEach(() => admin.check());

  afterAll(async () => {
    await bed.dispose();
    await daemon.dispose();
    disks.dispose();
  });

  test('task 1: Set up a fresh server', async () => {
    await admin.click('Server');
    await admin.click('Disks');
    await admin.sees('No disks');
    await admin.inspect('disks-empty');
    const [empty, used] = [disks.add(NVME_REPORT), disks.add(ataReport({ passed: false }))];
    run('mkfs.ext4', '-q', `/dev/${used}`);
    await admin.go('/setup');
    await admin.select('Driver', 'btrfs');
    await admin.select('Disk', empty);
    expect(await admin.page.locator(`option[value=${used}]`).getAttribute('disabled')).not.toBeNull();
    expect(await admin.page.getByRole('button', { name: 'Set up' }).isDisabled()).toBe(true);
    await admin.fill(`Type ${empty} to confirm`, empty);
    await admin.inspect('setup-disk');
    await admin.click('Set up');
    await admin.sees('The server is ready');
    expect([formatOf(empty), formatOf(used)]).toEqual(['btrfs', 'ext4']);
    expect(read('/1.0/profiles/default')).toMatchObject({ devices: { root: { pool: 'default' }, eth0: { network: 'incusbr0' } } });
  });

  test('task 36: Host disks and SMART', async () => {
    const [passed, parted, spare] = [disks.add(ataReport({ pending: 8 })), disks.add(ASLEEP_REPORT), disks.add()];
    ok('init', '--empty', 'web', '--device=eth0,ipv4.address=' + ok('network', 'get', 'incusbr0', 'ipv4.address').replace(/1\/24$/, '10'));
    ok('config', 'device', 'add', 'web', 'raw', 'unix-block', `source=/dev/${passed}`);
    writeFileSync(`/dev/${parted}`, Buffer.concat([Buffer.alloc(510), Buffer.from([0x55, 0xaa])]));
    expect(read<HostDisk[]>('/1.0/x-host/disks').flatMap(({ name, empty }) => (empty ? name : []))).toEqual([spare]);

    await admin.click('Server');
    await admin.click('Disks');
    await admin.row('Pool default').getByText('41 °C · 3 % worn').waitFor();
    await diskRow(passed).filter({ hasText: 'Instance web' }).getByText('Has errors').waitFor();
    await diskRow(parted).getByText('Asleep').waitFor();
    await diskRow(spare).getByText('No SMART').waitFor();
    await admin.inspect('disks');
    await admin.row('ext4').getByText('Failing').click();
    await admin.row('Reallocated Sector Ct').getByText('3960').waitFor();
    await admin.inspect('disk-smart');
    await admin.click('Done');
    expect(disks.smartCalls.filter((call) => !call.includes('--nocheck=standby'))).toEqual([]);

    await diskRow(spare).getByRole('button', { name: 'Create pool' }).click();
    await admin.fill('Name', 'fast');
    await admin.select('Driver', 'btrfs');
    await admin.select('Stored in', 'disk');
    await admin.fill(`Type ${spare} to confirm`, spare);
    await admin.inspect('pool-create-disk');
    run('mkfs.ext4', '-q', `/dev/${spare}`);
    await expect(admin.submit()).rejects.toThrow('is no longer empty');
    expect(formatOf(spare)).toBe('ext4');
    run('wipefs', '--all', `/dev/${spare}`);
    await admin.submit();
    expect(formatOf(spare)).toBe('btrfs');
    await admin.choose('More actions', 'Delete');
    await admin.sees('A disk keeps its emptied file system');
    await admin.inspect('pool-delete');
    await admin.fill('Type fast to confirm', 'fast');
    await admin.submit();
    expect(formatOf(spare)).toBe('btrfs');
  });

  test('the NICs show their state, addresses and bridge, and the doctor its checks', async () => {
    run('ip', 'link', 'add', 'hostbr0', 'type', 'bridge');
    run('ip', 'link', 'add', 'lan0', 'up', 'master', 'hostbr0', 'type', 'veth', 'peer', 'name', 'lan1');
    try {
      run('ip', 'address', 'add', '192.0.2.5/24', 'dev', 'hostbr0');
      await admin.click('Server');
      await admin.click('NICs');
      await admin.row('Port of hostbr0').getByText('No carrier').waitFor();
      await admin.row('Ports: lan0').getByText('192.0.2.5/24').waitFor();
      await admin.inspect('nics');
    } finally {
      for (const name of ['lan0', 'hostbr0']) run('ip', 'link', 'delete', name);
    }
    await admin.click('Doctor');
    await admin.row('btrfs').first().getByText('OK', { exact: true }).waitFor();
    await admin.inspect('doctor');
  });

  test('task 38: Host shell, log, reboot', async () => {
    const name = read<Server>('/1.0').environment.server_name;
    await admin.click('Log');
    writeFileSync(join(daemon.dir, 'broken'), '');
    await admin.click('Reboot');
    await admin.fill(`Type ${name} to confirm`, name);
    await expect(admin.submit()).rejects.toThrow('Failed to talk to init');
    await admin.inspect('reboot-failed');
    rmSync(join(daemon.dir, 'broken'));
    await admin.submit();
    expect(existsSync(join(daemon.dir, 'rebooted'))).toBe(true);
    await admin.row('the reboot command has failed').getByText('Failed to talk to init').waitFor();
    await admin.inspect('log');
    await admin.fill('Search the log', 'rebooting the host');
    ok('query', '--request=POST', '/1.0/x-host/reboot');
    await admin.row('rebooting the host').nth(2).waitFor();
    await admin.click('Errors');
    await admin.sees('Nothing matches');
    await admin.inspect('log-empty');
    expect(daemon.incus(['query', '--request=POST', '/1.0/x-host/reboot?target=other']).stderr).toContain('member not found');
  });

  test('task 25: Bucket and keys', async () => {
    const port = await freePort();
    const shownKey = async (): Promise<S3Client> => {
      await admin.sees(/^Secret key$/);
      const [access = '', secret = ''] = await admin.dialog.locator('code').allInnerTexts();
      await admin.inspect('bucket-key');
      await admin.click('Done');
      return new S3Client(port, { 'access-key': access, 'secret-key': secret });
    };
    const statusOf = async (client: S3Client, method: string): Promise<number> =>
      (await client.ask(method, '/photos/a.txt', method === 'PUT' ? 'hello' : '')).status;
    await admin.go('/storage/default/buckets');
    await admin.sees('No buckets');
    await admin.inspect('buckets-empty');
    await admin.click('Create bucket');
    await admin.fill('Name', 'No Such Name');
    await expect(admin.submit()).rejects.toThrow(/name/i);
    await admin.fill('Name', 'photos');
    await admin.fill('Description', MARKUP);
    await admin.fill('Size', '20');
    await admin.select('Unit of Size', 'MiB');
    await admin.submit();
    await admin.sees('The S3 server is off');
    await admin.inspect('bucket-off');
    await admin.click('Turn on S3');
    await admin.select('Address', '127.0.0.1');
    await admin.fill('Port', String(port));
    await admin.submit();
    await admin.sees(`https://127.0.0.1:${port}`);
    await admin.choose('Actions for admin', 'Show the secret key');
    const writer = await shownKey();
    await admin.click('Create key');
    await admin.fill('Name', 'gallery');
    await admin.click('Create');
    const reader = await shownKey();
    expect([await statusOf(writer, 'PUT'), await statusOf(reader, 'GET'), await statusOf(reader, 'PUT')]).toEqual([200, 200, 403]);
    await admin.inspect('bucket');

    await admin.choose('Actions for gallery', 'Change the role');
    await admin.select('Role', 'admin');
    await admin.submit();
    expect(await statusOf(reader, 'PUT')).toBe(200);
    await admin.choose('Actions for gallery', 'Replace the credentials');
    await admin.click('Replace');
    expect([await statusOf(await shownKey(), 'GET'), await statusOf(reader, 'GET')]).toEqual([200, 403]);
    await admin.choose('Actions for admin', 'Delete');
    await admin.submit();
    expect(await statusOf(writer, 'GET')).toBe(403);
    await admin.click('Resize');
    await admin.fill('Size', '30');
    await admin.submit();
    expect(ok('storage', 'bucket', 'get', 'default', 'photos', 'size')).toBe('30MiB');

    const viewer = await bed.logIn(daemon, 'user/vera', '--role', 'viewer');
    await viewer.go('/storage/default/buckets/photos');
    await viewer.row('gallery').waitFor();
    expect(await viewer.page.getByRole('button', { name: /Actions for|Create key|Resize/ }).count()).toBe(0);
    await viewer.close();

    await admin.go('/storage/default/used-by');
    await admin.row('Bucket').getByRole('link', { name: 'photos' }).click();
    await admin.page.locator('.crumb').click();
    await admin.row(MARKUP).waitFor();
    await admin.inspect('buckets');
    await admin.click('photos');
    await admin.sees('For S3 clients');
    await admin.choose('More actions', 'Delete');
    await admin.sees('its 1 key');
    await admin.fill('Type photos to confirm', 'photos');
    await admin.submit();
    expect(read('/1.0/storage-pools/default/buckets')).toEqual([]);
  });

  test('task 10: Port forward', async () => {
    const address = ok('config', 'device', 'get', 'web', 'eth0', 'ipv4.address');
    await admin.go('/networks/incusbr0/forwards');
    await admin.click('Create forward');
    await admin.fill('Listen address', '192.0.2.10');
    await admin.fill('Ports', '80');
    await admin.select('Target', `web (${address})`);
    await admin.fill('Target ports', '8080');
    await admin.inspect('forward-create');
    await admin.submit();
    await admin.sees(`TCP 80 → web (${address}) port 8080`);
    expect(run('nft', 'list', 'ruleset')).toMatch(new RegExp(`192\\.0\\.2\\.10.*${address}\\D+8080`));
  });
});
