/** The console's pages for storage, networks, images, profiles and projects, on three members. Each test begins where the last one ended. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { Image } from '@incus/api/images/image.js';
import type { NetworkAcl } from '@incus/api/networks/network-acl.js';
import type { NetworkForward } from '@incus/api/networks/network-forward.js';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { archive, METADATA_YAML } from '../fixtures/images/hand-made-tar.js';
import { StreamTree } from '../fixtures/stream-server.js';

const MARKUP = '<img src=x onerror=alert(1)>';
/** Breaks a URL or a command line that does not escape it. */
const ODD_NAME = 'a&b#c%41';

const METADATA = { name: 'metadata.yaml', data: METADATA_YAML };
const fileOf = (name: string, buffer: Buffer) => ({ name, buffer, mimeType: 'application/octet-stream' });

withBrowser('storage, networks, images, profiles and projects in the console', () => {
  let cluster: FakeCluster;
  let bed: ConsoleBed;
  let admin: Visitor;
  let sources: string;
  const sourceOf = (pool: string): string => join(sources, pool);
  const ok = (...args: readonly string[]): string => cluster.member(1).ok(args, { client: 'ours' }).trim();
  const read = <T>(url: string): T => JSON.parse(ok('query', url)) as T;
  const heading = (name: string): Promise<void> => admin.page.getByRole('heading', { level: 1, name, exact: true }).waitFor();
  const tick = (label: string): Promise<void> => admin.page.getByLabel(label, { exact: true }).click();

  /** Runs the command lines that the open dialog shows, with the quoting of a real shell. */
  async function runEqualCommand(): Promise<void> {
    const lines = await admin.dialog.locator('.equal-command pre').textContent();
    const calls = execFileSync('sh', ['-c', `incus() { printf '%s\\0' "$@"; echo; }\n${lines}`], { encoding: 'utf8' });
    for (const call of calls.trimEnd().split('\n')) ok(...call.split('\0').slice(0, -1));
  }

  async function saveEdit(): Promise<void> {
    await admin.click('Review changes');
    await admin.submit();
  }

  async function remove(typed?: string): Promise<void> {
    await admin.choose('More actions', 'Delete');
    if (typed !== undefined) await admin.fill(`Type ${typed} to confirm`, typed);
    await admin.submit();
  }

  async function rename(name: string): Promise<void> {
    await admin.choose('More actions', 'Rename');
    await admin.fill('New name', name);
    await admin.submit();
    await heading(name);
  }

  beforeAll(async () => {
    sources = mkdtempSync(join(tmpdir(), 'incus-ts-pools-'));
    for (const pool of ['local', 'spare']) mkdirSync(sourceOf(pool));
    cluster = await FakeCluster.start('console-resources', 3);
    bed = await ConsoleBed.start(cluster.member(1));
    admin = await bed.logIn(cluster.member(1));
  });

  afterEach(() => admin.check());

  afterAll(async () => {
    await cluster.dispose();
    await bed.dispose();
    rmSync(sources, { recursive: true });
  });

  test('a pool is created on all members in one request, and its equal command does the same', async () => {
    await admin.go('/storage');
    await admin.sees('No storage pools yet');
    await admin.inspect('pools-empty');
    await admin.click('Create pool');
    await admin.fill('Name', 'local');
    await admin.fill('Description', MARKUP);
    await admin.select('Driver', 'dir');
    await tick('Different on each member');
    await admin.fill('Source on m2', sourceOf('local'));
    await admin.inspect('pool-create');
    await admin.submit();
    await admin.sees('No custom volumes');
    await admin.page.getByRole('meter', { name: 'm3' }).waitFor();
    await admin.inspect('pool-empty');
    expect(ok('storage', 'get', 'local', 'source', '--target=m2')).toBe(sourceOf('local'));

    await admin.click('Storage');
    await admin.click('Create pool');
    await admin.fill('Name', 'spare');
    await admin.select('Driver', 'dir');
    await tick('Different on each member');
    await admin.fill('Source on m2', sourceOf('spare'));
    await runEqualCommand();
    expect(ok('storage', 'get', 'spare', 'source', '--target=m2')).toBe(sourceOf('spare'));
    await admin.click('Cancel');
    await admin.row('spare').getByRole('meter', { name: 'm3' }).waitFor();
    await admin.row(MARKUP).waitFor();
    await admin.inspect('pools');
  });

  test('a pool is edited, and deleted only while nothing uses it', async () => {
    ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=local');
    await admin.click('local');
    await admin.click('Configuration');
    await admin.fill('volume.snapshots.expiry', '7d');
    await saveEdit();
    expect(ok('storage', 'get', 'local', 'volume.snapshots.expiry')).toBe('7d');
    await admin.inspect('pool-configuration');
    await admin.choose('More actions', 'Delete');
    await admin.sees('local is in use');
    await admin.go('/storage/spare');
    await remove('spare');
    await heading('Storage');
    expect(read('/1.0/storage-pools')).toEqual(['/1.0/storage-pools/local']);
  });

  test('an image of two files is uploaded, gets aliases, and becomes public', async () => {
    await admin.click('Images');
    await admin.sees('No images yet');
    await admin.inspect('images-empty');
    await admin.click('Upload');
    await admin.dialog.getByLabel('File', { exact: true }).setInputFiles(fileOf('meta.tar.gz', gzipSync(archive(METADATA))));
    await admin.dialog.getByLabel('Root file system').setInputFiles(fileOf('root.tar.gz', gzipSync(archive({ name: 'file', data: 'x' }))));
    await admin.fill('Alias', 'old/name');
    await admin.submit();
    await admin.click('Open');
    await admin.click('Add alias');
    await admin.fill('Name', 'tiny');
    await admin.submit();
    await admin.row('tiny').waitFor();
    await admin.inspect('image');
    await admin.click('Remove old/name');
    await admin.submit();
    await admin.click('Configuration');
    await tick('Public');
    await admin.fill('Description', 'Tiny Linux');
    await admin.inspect('image-configuration');
    await saveEdit();
    expect(read<Image[]>('/1.0/images?recursion=1')).toMatchObject([
      { public: true, type: 'container', aliases: [{ name: 'tiny' }], properties: { description: 'Tiny Linux', os: 'test' } },
    ]);
    await admin.click('Create instance');
    await admin.page.getByRole('radio', { name: /tiny/, checked: true }).waitFor();
  });

  test('an image is downloaded from the catalog, and deleted', async () => {
    const tree = await StreamTree.start();
    let isStalled = true;
    const server = createServer(({ url = '' }, response) => {
      if (!isStalled || url.endsWith('.json')) response.writeHead(tree.files.has(url) ? 200 : 404).end(tree.files.get(url));
    });
    try {
      tree.offer({ '20260101_00:00': { metadata: gzipSync(archive(METADATA, { name: 'rootfs/file', data: 'x' })) } });
      await once(server.listen(0, '127.0.0.1'), 'listening');
      ok('config', 'set', `images.catalog_server=http://127.0.0.1:${(server.address() as AddressInfo).port}`);
      await admin.go('/images');
      await admin.click('Download image');
      await admin.dialog.getByRole('radio', { name: /Busybox/ }).check();
      await admin.submit();
      await admin.click('Cancel');
      await admin.sees(/^Cancelled$/);
      isStalled = false;
      await admin.click('Download image');
      await admin.dialog.getByRole('radio', { name: /Busybox/ }).check();
      await admin.fill('Alias', 'busy');
      await admin.inspect('image-download');
      await admin.submit();
      await admin.click('Open');
    } finally {
      server.closeAllConnections();
      server.close();
      await tree.stop();
    }
    await admin.sees('Automatic');
    expect(ok('image', 'info', 'busy')).toContain('Auto update: enabled');
    await admin.click('Images');
    await admin.row('busy').waitFor();
    await admin.inspect('images');
    await admin.choose('Actions for busy', 'Delete');
    await admin.sees('its alias busy');
    await admin.submit();
    expect(read('/1.0/images')).toHaveLength(1);
  });

  test('a new network shows its instances by member, and finds one among many', async () => {
    await admin.click('Networks');
    await admin.sees('No networks yet');
    await admin.inspect('networks-empty');
    await admin.click('Create network');
    await admin.fill('Name', 'lan');
    await admin.fill('IPv4 gateway', '10.20.0.1/24');
    await admin.inspect('network-create');
    await admin.submit();
    await admin.sees('No instances');
    await admin.inspect('network-empty');
    expect(['ipv4.nat', 'ipv6.nat'].map((key) => ok('network', 'get', 'lan', key))).toEqual(['true', 'true']);

    ok('profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=lan');
    ok('launch', 'tiny', 'web', '--target=m2', '--device=eth0,ipv4.address=10.20.0.10');
    const create = (name: string, target: string): string =>
      ok('query', '--wait', '-X', 'POST', `/1.0/instances?target=${target}`, '-d', JSON.stringify({ name, source: { type: 'none' } }));
    create('db', 'm2');
    for (let index = 1; index <= 7; index++) create(`worker${index}`, 'm3');
    const map = admin.page.locator('.map-branches');
    await map.locator('> li', { hasText: 'm2' }).getByText('10.20.0.10').waitFor();
    await admin.sees('Show 1 more');
    await admin.inspect('network');
    await admin.fill('Search name or address', '0.10');
    expect(await map.getByRole('link').allInnerTexts()).toEqual(['m2', 'web']);
    await admin.click('Leases');
    await admin.row('10.20.0.10').getByRole('link', { name: 'web' }).waitFor();
    await admin.inspect('network-leases');
    await admin.click('Used by');
    await admin.row('worker7').waitFor();
    await admin.inspect('network-used-by');
  });

  test('a forward is created on a member, gets another port, and is deleted', async () => {
    const forwards = (): NetworkForward[] => read('/1.0/networks/lan/forwards?recursion=1');
    await admin.click('Forwards');
    await admin.sees('No forwards');
    await admin.inspect('forwards-empty');
    await admin.click('Create forward');
    await admin.select('Member', 'm2');
    await admin.fill('Ports', '80');
    await admin.select('Target', 'web (10.20.0.10)');
    await admin.fill('Target ports', '8080');
    await admin.fill('Listen address', '192.0.2.11');
    await runEqualCommand();
    await admin.fill('Listen address', '192.0.2.10');
    await admin.submit();
    const [first, second] = forwards();
    expect({ ...first, listen_address: '' }).toEqual({ ...second, listen_address: '' });
    await admin.choose('Actions for 192.0.2.10', 'Edit');
    await admin.click('Add port');
    await admin.fill('Ports', '443');
    await admin.inspect('forward-edit');
    await admin.submit();
    await admin.sees('TCP 443 → web (10.20.0.10)');
    await admin.inspect('forwards');
    await admin.choose('Actions for 192.0.2.11', 'Delete');
    await admin.submit();
    expect(forwards()).toMatchObject([{ location: 'm2', ports: [{ listen_port: '80', target_port: '8080' }, { listen_port: '443' }] }]);
  });

  test("a member-specific key is changed on one member only, and the network's other keys on all", async () => {
    await admin.click('Configuration');
    await admin.click('Edit the keys of m3');
    await admin.fill('bgp.ipv4.nexthop', '192.0.2.3');
    await admin.submit();
    await admin.fill('dns.domain', 'lab');
    await saveEdit();
    await admin.sees('bgp.ipv4.nexthop=192.0.2.3');
    await admin.inspect('network-configuration');
    expect(['m2', 'm3'].map((member) => ok('network', 'get', 'lan', 'bgp.ipv4.nexthop', `--target=${member}`))).toEqual(['', '192.0.2.3']);
    expect(ok('network', 'get', 'lan', 'dns.domain')).toBe('lab');
  });

  test('a mesh network needs only a name, and shows its leases', async () => {
    await admin.click('Networks');
    await admin.click('Create network');
    await admin.fill('Name', 'everywhere');
    await admin.select('Type', 'mesh');
    await admin.submit();
    await admin.sees('One network across all members');
    await admin.click('Leases');
    await admin.sees('everywhere.gw');
    await remove();
    expect(read('/1.0/networks')).not.toContain('/1.0/networks/everywhere');
  });

  test('a macvlan network gets a host interface on each member, and is deleted', async () => {
    await admin.click('Networks');
    await admin.click('Create network');
    await admin.fill('Name', 'office');
    await admin.fill('Description', MARKUP);
    await admin.select('Type', 'macvlan');
    await admin.fill('Host interface', 'lo');
    await admin.submit();
    await admin.sees('Set on each member');
    await admin.inspect('network-macvlan');
    expect(ok('network', 'get', 'office', 'parent', '--target=m3')).toBe('lo');
    await admin.click('Networks');
    await admin.row(MARKUP).waitFor();
    await admin.inspect('networks');
    await admin.click('office');
    await remove();
    expect(read('/1.0/networks')).not.toContain('/1.0/networks/office');
  });

  test('task 11: Firewall rule. An ACL gets rules, refuses a stale edit, and is applied to a network', async () => {
    await admin.click('ACLs');
    await admin.sees('No ACLs yet');
    await admin.inspect('acls-empty');
    await admin.click('Create ACL');
    await admin.fill('Name', 'draft');
    await admin.submit();
    await heading('draft');
    await rename('http');
    await admin.inspect('acl-empty');
    await admin.click('Add ingress rule');
    await admin.select('Protocol', 'tcp');
    await admin.fill('Destination ports', '22');
    await admin.fill('Description', MARKUP);
    await runEqualCommand();
    await admin.fill('Destination ports', '99999');
    await expect(admin.submit()).rejects.toThrow('Invalid Destination port');
    await admin.fill('Destination ports', '80, 443');
    await admin.inspect('acl-rule');
    await admin.submit();
    await admin.choose('Actions for ingress rule 1', 'Edit');
    await admin.fill('Source', '10.20.0.0/24');
    await admin.submit();
    ok('network', 'acl', 'rule', 'add', 'http', 'egress', 'action=drop', 'protocol=udp', 'state=logged');
    await admin.sees('logged');
    await admin.inspect('acl');
    await admin.choose('Actions for egress rule 1', 'Remove');
    await runEqualCommand();
    await expect(admin.submit()).rejects.toThrow('Somebody else changed or removed this rule');
    await admin.click('Cancel');
    await admin.click('Apply to networks');
    await tick('lan');
    await admin.sees('This ACL allows no egress');
    await admin.submit();
    expect(read<NetworkAcl>('/1.0/network-acls/http')).toMatchObject({
      ingress: [{ destination_port: '22', source: '10.20.0.0/24', description: MARKUP }, { destination_port: '80,443' }],
      egress: [],
      used_by: ['/1.0/networks/lan'],
    });
    await admin.click('ACLs');
    await admin.row('1 network').waitFor();
    await admin.inspect('acls');
  });

  test('a volume on a chosen member is attached, restored, renamed and deleted, and its namesake stays', async () => {
    const volume = (...args: readonly string[]): string => ok('storage', 'volume', ...args);
    volume('create', 'local', 'data', '--target=m3');
    await admin.go('/storage/local');
    await admin.click('Create volume');
    await admin.fill('Name', 'data');
    await admin.fill('Size', '2');
    await admin.select('Member', 'm2');
    await admin.submit();
    await admin.sees('Not attached');
    await admin.inspect('volume-empty');
    expect(volume('get', 'local', 'data', 'size', '--target=m2')).toBe('2GiB');
    await admin.click('Attach');
    await admin.select('Instance', 'db');
    expect(await admin.dialog.getByRole('option').allInnerTexts()).toEqual(['Choose an instance', 'db', 'web']);
    await admin.submit();
    expect(ok('config', 'device', 'get', 'db', 'data', 'path')).toBe('/mnt/data');
    await admin.row('db').waitFor();
    await admin.inspect('volume');
    await admin.click('Detach');
    await admin.submit();
    expect(ok('config', 'device', 'list', 'db')).toBe('');

    await admin.click('Configuration');
    await admin.fill('size', '3GiB');
    await saveEdit();
    expect(volume('get', 'local', 'data', 'size', '--target=m2')).toBe('3GiB');
    await admin.click('Snapshots');
    await admin.click('Take snapshot');
    await admin.submit();
    await admin.row('snap0').waitFor();
    await admin.inspect('volume-snapshots');
    await admin.choose('Actions for snap0', 'Restore');
    await runEqualCommand();
    await admin.submit();
    await rename(ODD_NAME);
    await admin.choose('More actions', 'Delete');
    await admin.sees(/Delete snapshot .*snap0/);
    await admin.fill(`Type ${ODD_NAME} to confirm`, ODD_NAME);
    await admin.submit();
    expect(read('/1.0/storage-pools/local/volumes/custom?recursion=1')).toMatchObject([{ name: 'data', location: 'm3' }]);
  });

  test('an uploaded ISO becomes a volume that is named after its file', async () => {
    await admin.click('Upload');
    await admin.dialog.getByLabel('File', { exact: true }).setInputFiles(fileOf('debian 13.iso', Buffer.alloc(65_536, 1)));
    await admin.select('Member', 'm3');
    await admin.submit();
    await admin.click('Open');
    await heading('debian-13');
    expect(read('/1.0/storage-pools/local/volumes/custom/debian-13')).toMatchObject({ content_type: 'iso', location: 'm3' });
    await admin.click('local');
    await admin.row('debian-13').waitFor();
    await admin.inspect('pool');
  });

  test('a volume moves to a different pool and then to a different member, with its snapshots', async () => {
    const places = (pool: string): string => ok('storage', 'volume', 'list', pool, '--format=csv', '--columns=nL', 'type=custom');
    ok('storage', 'create', 'new', 'dir');
    ok('storage', 'volume', 'create', 'local', 'files', '--target=m2');
    ok('storage', 'volume', 'snapshot', 'create', 'local', 'files', 'first');
    await admin.go('/storage/local/volumes/files');
    await admin.choose('More actions', 'Move');
    await admin.select('Storage pool', 'new');
    await admin.sees(/Move volume local\/files.*to new\/files/);
    await admin.submit();
    await admin.page.waitForURL(/\/storage\/new\/volumes\/files/);
    expect(places('new')).toBe('files,m2\nfiles/first,m2');

    await admin.choose('More actions', 'Move');
    await admin.select('Member', 'm3');
    await admin.sees(/on member "m3"/);
    await admin.inspect('volume-move');
    await admin.submit();
    await admin.page.getByRole('link', { name: 'm3', exact: true }).waitFor();
    expect(places('new')).toBe('files,m3\nfiles/first,m3');

    ok('storage', 'volume', 'create', 'local', 'files', '--target=m3');
    await admin.choose('More actions', 'Move');
    await admin.select('Storage pool', 'local');
    await admin.seesError('already exists');
    await admin.select('Member', 'm1');
    await admin.sees(/on member "m1"/);
    await runEqualCommand();
    await admin.click('Cancel');
    expect(places('local')).toContain('files/first,m1');
    await admin.go('/storage');
    for (const member of ['m1', 'm3']) ok('storage', 'volume', 'delete', 'local', 'files', `--target=${member}`);
    ok('storage', 'delete', 'new');
  });

  test('a new instance gets a lifetime and an egress list, and the lists show its deadline', async () => {
    cluster.importImage('job');
    await admin.go('/create-instance');
    await admin.fill('Name', 'job');
    await admin.select('Storage pool', 'local');
    await admin.fill('Lifetime', 'soon');
    await admin.page.getByLabel('Start it').uncheck();
    await admin.click('Create');
    await admin.seesError('Invalid duration');
    await admin.fill('Lifetime', '150m');
    await admin.select('At the deadline', 'stop');
    await admin.fill('Allowed destinations', '*.debian.org, github.com:22');
    await admin.sees('Stopped after 150m');
    await admin.inspect('instance-create-sandbox');
    await admin.click('Create');
    await admin.sees('This instance will be stopped on');
    expect(ok('config', 'get', 'job', 'egress.allow')).toBe('*.debian.org, github.com:22');
    await admin.go(`/cluster/${read<{ location: string }>('/1.0/instances/job').location}/instances`);
    await admin.row('job').getByText('in 2 hours').waitFor();
    await admin.go('/instances');
    await admin.row('job').getByText('in 2 hours').waitFor();
    await admin.inspect('instances-deadlines');
    ok('extend', 'job', '80h');
    await admin.row('job').getByText('in 3 days').waitFor();
    ok('delete', 'job');
    ok('image', 'delete', 'job');
    await admin.page.getByRole('columnheader', { name: 'Expires' }).waitFor({ state: 'detached' });
  });

  test.each([
    ['user', 'Access', 'Access'],
    ['firewall', 'ACLs', 'ACLs'],
    ['HTTPS', 'Routes', 'Routes'],
    ['email', 'Notifications', 'Protection'],
  ])('the palette finds "%s" on the page %s', async (word, first, title) => {
    await admin.page.keyboard.press('Control+k');
    await admin.dialog.getByRole('menuitem').first().waitFor();
    await admin.page.keyboard.type(word);
    await admin.dialog.locator('[data-focused]').getByText(first, { exact: true }).waitFor();
    await admin.photograph(`palette-${word}`);
    await admin.page.keyboard.press('Enter');
    await admin.page.getByRole('heading', { level: 1, name: title }).waitFor();
  });

  test('a profile is created, configured, given a device, renamed and deleted', async () => {
    await admin.click('Profiles');
    await admin.click('Create profile');
    await admin.fill('Name', 'small');
    await admin.submit();
    await admin.fill('limits.memory', '512MiB');
    await saveEdit();
    await admin.inspect('profile');
    await admin.click('Devices');
    await admin.click('Add NIC');
    await admin.fill('Name', 'eth1');
    await admin.select('Network', 'lan');
    await admin.submit();
    await rename(ODD_NAME);
    expect(read(`/1.0/profiles/${encodeURIComponent(ODD_NAME)}`)).toMatchObject({
      config: { 'limits.memory': '512MiB' },
      devices: { eth1: { network: 'lan' } },
    });
    await admin.click('Profiles');
    await admin.row('9 instances').waitFor();
    await admin.inspect('profiles');
    await admin.click(ODD_NAME);
    await remove();
    expect(read('/1.0/profiles')).toEqual(['/1.0/profiles/default']);
  });

  test('a new project can start instances at once, shows its quotas, and says what it inherits', async () => {
    await admin.click('Projects');
    await admin.click('Create project');
    await admin.fill('Name', 'twin');
    await tick('Images');
    await admin.sees('Copy the root disk and NIC');
    await runEqualCommand();
    await admin.fill('Name', 'shop');
    await admin.inspect('project-create');
    await admin.submit();
    await admin.sees('No quotas');
    await admin.inspect('project-empty');
    expect(read<{ config: object }>('/1.0/projects/shop').config).toEqual(read<{ config: object }>('/1.0/projects/twin').config);
    expect(ok('profile', 'device', 'show', 'default', '--project=shop')).toBe(ok('profile', 'device', 'show', 'default', '--project=twin'));
    await admin.click('Edit quotas');
    await admin.fill('limits.instances', '4');
    await admin.fill('limits.memory', '1GiB');
    await saveEdit();
    await admin.inspect('project-configuration');
    ok('launch', 'tiny', 'cart', '--project=shop', '--config=limits.memory=900MiB');
    await admin.page.getByRole('navigation', { name: 'Sections' }).getByText('Overview').click();
    await admin.sees('1 of 4');
    await admin.sees('900 MiB of 1 GiB');
    await admin.inspect('project');
    await admin.click('Projects');
    await admin.row('1 instance').waitFor();
    await admin.inspect('projects');
    await admin.go('/images?project=shop');
    await admin.sees('shop uses the images of the project default');
  });

  test('a viewer is offered no change', async () => {
    const viewer = await bed.logIn(cluster.member(1), 'user/bob', '--role', 'viewer');
    const pages = {
      '/storage/local': 'debian-13',
      '/storage/local/volumes/data': 'Not attached',
      '/networks/lan/forwards': '192.0.2.10',
      '/network-acls/http': 'TCP 22',
      '/images': 'Tiny Linux',
      '/profiles/default/devices': 'eth0',
      '/projects/shop': '1 of 4',
    };
    for (const [page, text] of Object.entries(pages)) {
      await viewer.go(page);
      await viewer.sees(text);
      const buttons = viewer.page.locator('main .button');
      expect([page, await buttons.allInnerTexts()]).toEqual([page, page === '/projects/shop' ? ['Open its instances'] : []]);
    }
    await viewer.close();
  });

  test('the current project is renamed while empty, and deleted with what it holds', async () => {
    await admin.go('/projects/twin?project=twin');
    await rename('other');
    expect(new URL(admin.page.url()).search).toBe('?project=other');
    await admin.go('/projects/shop?project=shop');
    await admin.choose('More actions', 'Delete');
    await admin.sees('1 instance with all data, snapshots and backups: cart');
    await admin.fill('Type shop to confirm', 'shop');
    await admin.submit();
    await admin.row('default').getByText('current').waitFor();
    expect(read('/1.0/projects')).toEqual(['/1.0/projects/default', '/1.0/projects/other']);
  });
});
