import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { execFileSync, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { refuseOrphans } from '../../apps/lxd-to-incus/src/host/orphans.js';
import { OvnStack } from '../fixtures/ovn-stack.js';
import { describeIf, testIf } from '../fixtures/skip.js';
import { canUseOvn, ODD_TEXT, SOURCE_KINDS, type SourceKind, SourceServer } from '../fixtures/source-server.js';
import { until } from '../fixtures/until.js';

/** `lxd-to-incus` takes a running LXD or stock Incus over with everything in it, and goes back. */

const ROOT = join(import.meta.dirname, '../..');
/** With which the settings of a virtual machine begin. */
const SETTINGS = '/usr/share/OVMF/OVMF_VARS_4M.ms.fd';

// LXD then shifts the owners of files on every kernel, which is the harder case for a takeover.
process.env['LXD_IDMAPPED_MOUNTS_DISABLE'] = 'true';

/** Keeps the tests countable where nothing was unpacked. */
const NONE: SourceKind = {
  name: 'LXD',
  client: '',
  daemon: '',
  folder: 'lxd',
  variables: ['LXD_DIR', 'LXD_CONF'],
  libraries: '',
  ready: [],
};
const kinds = describeIf(SOURCE_KINDS.length > 0, 'needs LXD or stock Incus').each;

kinds(SOURCE_KINDS.length === 0 ? [NONE] : SOURCE_KINDS)('from $name', (kind) => {
  let server: SourceServer;
  let addresses: string;
  let inode: number;
  let ovn: OvnStack | undefined;
  let overlay: readonly string[] = [];

  const rootfsOf = (dir: string): string => join(dir, 'storage-pools/default/containers/web/rootfs');
  const macOf = (show: string): string => /volatile\.eth0\.hwaddr: (\S+)/.exec(show)?.[1] ?? 'none';
  const addressOf = (list: string): string => /\b10\.107\.\d+\.\d+\b/.exec(list)?.[0] ?? '';
  /** What instances have in their files. */
  const CONTENT = ['exec', 'web', '--', 'sh', '-c', 'cat /root/file /mnt/file; stat -c %u /root/file /mnt/file'];

  /** Without KVM the source makes none, and keeps what is there. Its firmware is that of an LXD, in a file of its own. */
  const addMachine = (): void => {
    const folder = join(server.dir, 'storage-pools/default/virtual-machines/machine');
    mkdirSync(folder);
    for (const [name, bytes] of Object.entries({ 'root.img': 20 * 1024 ** 2, 'qemu.nvram': statSync(SETTINGS).size })) {
      writeFileSync(join(folder, name), `${name} of the source`);
      truncateSync(join(folder, name), bytes);
    }
    const [project, pool] = ["(SELECT id FROM projects WHERE name = 'default')", "(SELECT id FROM storage_pools WHERE name = 'default')"];
    server.sql(`INSERT INTO instances (node_id, name, architecture, type, project_id, description) VALUES (1, 'machine', 2, 1, ${project}, '');
      INSERT INTO instances_profiles (instance_id, profile_id, apply_order) SELECT i.id, p.id, 1 FROM instances i JOIN profiles p ON p.name = 'default'
        AND p.project_id = i.project_id WHERE i.name = 'machine';
      INSERT INTO instances_config (instance_id, key, value) SELECT id, 'volatile.uuid', '${randomUUID()}' FROM instances WHERE name = 'machine';
      INSERT INTO storage_volumes (name, storage_pool_id, node_id, type, description, project_id) VALUES ('machine', ${pool}, 1, 3, '', ${project})`);
    if (server.has('custom_block_volumes')) server.sql('UPDATE storage_volumes SET content_type = 1 WHERE type = 3');
  };

  /** What the source answered, by route. */
  const answers = new Map<string, Record<string, unknown>>();

  const addConfiguration = (): void => {
    server.ok('storage', 'volume', 'create', 'default', 'store');
    server.ok('config', 'set', 'storage.images_volume', 'default/store');
    writeFileSync(join(server.dir, 'notes of mine'), 'mine');
    const post = (route: string, body: { readonly name: string; readonly [field: string]: unknown }): void => {
      server.ok('query', '--wait', '-X', 'POST', '-d', JSON.stringify(body), route);
      const answer = JSON.parse(server.ok('query', `${route}/${body.name}`)) as Record<string, unknown>;
      const isCompared = ([field]: [string, unknown]): boolean => field in body;
      answers.set(`${route}/${body.name}`, Object.fromEntries(Object.entries(answer).filter(isCompared)));
    };
    post('/1.0/profiles', { name: 'odd', description: ODD_TEXT, config: { 'user.text': ODD_TEXT } });
    post('/1.0/instances/stopped/backups', { name: 'kept' });
    if (!server.has('network_dns_records')) return;
    post('/1.0/network-acls', { name: 'web', ingress: [{ action: 'allow', state: 'enabled', description: ODD_TEXT }] });
    post('/1.0/network-zones', { name: 'example.net', config: { 'dns.nameservers': 'ns.example.net' } });
    post('/1.0/network-zones/example.net/records', { name: 'www', entries: [{ type: 'A', value: '192.0.2.1' }] });
  };

  const addOverlay = async (): Promise<void> => {
    ovn = await OvnStack.start('takeover');
    server.useOpenVSwitch(ovn.openVSwitch);
    server.ok('config', 'set', `network.ovn.northbound_connection=${ovn.northbound}`);
    const options = ['ipv4.address=10.108.9.1/24', 'ipv4.nat=true', 'ipv6.address=none'];
    server.ok('network', 'create', 'blue', '--type=ovn', 'network=lan0', ...options);
    // Takes the first address, which is free again when the other instance comes over.
    server.ok('launch', 'tiny', 'early', '--network', 'blue');
    server.ok('launch', 'tiny', 'inner', '--network', 'blue');
    await until(() => server.ok('list', 'inner', '--format', 'csv', '--columns', '4').includes('10.108.9.3'), 20_000, 'an address');
    server.ok('delete', '--force', 'early');
    overlay = inOvn();
  };

  /** What the northbound database has, with the addresses of routers and the MAC addresses of instances. */
  const inOvn = (): string[] => {
    const isNamed = (text: string): boolean => !/^[0-9a-f-]{36}$/.test(text);
    const shown = ovn?.nbctl('show').replaceAll(/ [0-9a-f-]{36}\b|(?<=([0-9a-f]{2}:){5}[0-9a-f]{2}) [^"]*/g, '') ?? '';
    return [...shown.split('\n'), ...(ovn?.names() ?? []).filter(isNamed)].map((line) => line.replaceAll('lxd', 'incus')).toSorted();
  };

  beforeAll(async () => {
    // World-traversable: the root of an unprivileged container must reach its volume.
    server = new SourceServer(kind, mkdtempSync('/tmp/incus-takeover-'));
    execFileSync('chmod', ['755', server.base]);
    mkdirSync(server.dir);
    // Our state directory is a mount: it must stay one, and no rename leads into it.
    for (const folder of [server.incusDir, join(server.base, 'disk')]) mkdirSync(folder, { recursive: true });
    execFileSync('mount', ['--bind', join(server.base, 'disk'), server.incusDir]);
    server.start();
    const ranges = ['ipv4.dhcp.ranges=10.107.9.100-10.107.9.200', ...(server.canUseOvn ? ['ipv4.ovn.ranges=10.107.9.10-10.107.9.20'] : [])];
    server.ok('network', 'create', 'lan0', 'ipv4.address=10.107.9.1/24', 'ipv6.address=none', 'ipv4.nat=true', ...ranges);
    server.ok('storage', 'create', 'default', 'dir');
    server.ok('storage', 'create', 'fast', 'btrfs', 'size=512MiB');
    server.ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
    server.ok('profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=lan0', 'name=eth0');
    execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), join(server.base, 'image')]);
    server.ok('image', 'import', join(server.base, 'image/image.tar.xz'), '--alias', 'tiny');
    server.ok('project', 'create', 'other', '-c', 'features.images=false', '-c', 'features.profiles=false');
    server.ok('storage', 'volume', 'create', 'default', 'data');
    server.ok('init', 'tiny', 'web');
    server.ok('storage', 'volume', 'attach', 'default', 'data', 'web', 'data', '/mnt');
    server.ok('start', 'web');
    server.ok('exec', 'web', '--', 'sh', '-c', 'echo old >/root/file; echo data >/mnt/file');
    server.ok(...(kind.name === 'LXD' ? ['snapshot', 'web', 'before'] : ['snapshot', 'create', 'web', 'before']));
    server.ok('storage', 'volume', 'snapshot', ...(kind.name === 'LXD' ? [] : ['create']), 'default', 'data', 'old');
    server.ok('exec', 'web', '--', 'sh', '-c', 'echo new >/root/file');
    server.ok('launch', 'tiny', 'db', '--storage', 'fast');
    server.ok('launch', 'tiny', 'second', '--ephemeral', '--project', 'other');
    server.ok('init', 'tiny', 'stopped');
    addMachine();
    addConfiguration();
    if (server.canUseOvn) await addOverlay();
    const certificate = join(server.base, 'client.crt');
    const made = ['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:secp384r1', '-nodes', '-subj', '/CN=someone'];
    execFileSync('openssl', [...made, '-keyout', join(server.base, 'client.key'), '-out', certificate], { stdio: 'ignore' });
    server.ok('config', 'trust', ...(kind.name === 'LXD' ? ['add'] : ['add-certificate']), certificate);
    server.ok('config', 'set', 'core.https_address', '127.0.0.1:18443');
    await until(() => addressOf(server.ok('list', 'web', '--format', 'csv', '--columns', '4')) !== '', 20_000, 'an address');
    addresses = `${macOf(server.ok('config', 'show', 'web'))} ${addressOf(server.ok('list', 'web', '--format', 'csv', '--columns', '4'))}`;
    inode = statSync(join(rootfsOf(server.dir), 'root/file')).ino;
  }, 600_000);

  afterAll(async () => {
    server?.stop();
    await ovn?.stop();
    // A test that failed may have left immutable files.
    spawnSync('chattr', ['-R', '-f', '-i', '-a', server.base]);
    rmSync(server.base, { recursive: true, force: true });
  });

  const expected = (): string[] => [
    'db,RUNNING',
    ...(ovn === undefined ? [] : ['inner,RUNNING']),
    ...['machine,STOPPED', 'second,RUNNING', 'stopped,STOPPED', 'web,RUNNING'],
  ];

  test('a look changes nothing and says what there is', () => {
    const said = server.takeover('--dry-run');
    expect(said).toContain(`Source: ${kind.name} `);
    expect(said).toContain(`${ovn === undefined ? 5 : 6} instances, 2 snapshots, 2 volumes, 1 image, 2 storage pools`);
    expect(said).not.toContain('Problems that block the takeover');
    expect(server.ok('exec', 'web', '--', 'cat', '/root/file')).toBe('new\n');
  });

  test('all obstacles are named at once', async () => {
    server.sql(`INSERT INTO networks_config (network_id, key, value) SELECT id, 'bridge.mode', 'fan' FROM networks WHERE name = 'lan0';
      INSERT INTO projects_config (project_id, key, value) VALUES (1, 'restricted.unheard', 'block')`);
    const inside = ['backups', 'database', 'security', 'storage-pools/default/custom/default_data'].map((name) => join(server.dir, name));
    const ours = kind.name === 'LXD' ? [join(server.incusDir, 'logs')] : [];
    // It has no idmapped mounts.
    const ram = join(server.base, 'ram');
    for (const folder of [ram, ...ours]) mkdirSync(folder);
    execFileSync('mount', ['-t', 'ramfs', 'ramfs', ram]);
    server.ok('storage', 'create', 'ram', 'dir', `source=${ram}`);
    server.ok('init', '--empty', 'hollow', '--storage', 'ram');
    for (const folder of [...inside, ...ours]) execFileSync('mount', ['--bind', folder, folder]);
    try {
      const said = await server.startTakeover(['--yes']).ended.then(() => '', String);
      expect(said).toMatch(/fan bridge.*OVN.*restricted\.unheard.*Nothing was changed/s);
      expect(said.match(/\S+(?=: is a mount point)/g)?.toSorted()).toEqual([...inside, ...ours].toSorted());
      expect(said).toContain('storage pool "ram": is used by unprivileged containers, and the file system (ramfs) has no idmapped mounts');
    } finally {
      execFileSync('umount', ['--lazy', ...inside, ...ours]);
      server.ok('delete', 'hollow');
      server.ok('storage', 'delete', 'ram');
      execFileSync('umount', [ram]);
      server.sql("DELETE FROM networks_config WHERE key = 'bridge.mode'; DELETE FROM projects_config WHERE key = 'restricted.unheard'");
    }
  });

  test('everything runs again, with data, addresses and clients', async () => {
    server.takeover('--yes');
    const states = server.incus('list', '--all-projects', '--format', 'csv', '--columns', 'ns').trim().split('\n').sort();
    expect(states).toEqual(expected());
    expect(server.incus(...CONTENT)).toBe('new\ndata\n0\n0\n');
    expect(statSync(join(rootfsOf(server.incusDir), 'root/file')).ino).toBe(inode);
    await until(() => addressOf(server.incus('list', 'web', '--format', 'csv', '--columns', '4')) !== '', 20_000, 'an address');
    expect(
      `${macOf(server.incus('config', 'show', 'web'))} ${addressOf(server.incus('list', 'web', '--format', 'csv', '--columns', '4'))}`,
    ).toBe(addresses);
    const identity = ['--cert', join(server.base, 'client.crt'), '--key', join(server.base, 'client.key')];
    const ca = ['--cacert', join(server.incusDir, 'server.crt')];
    const answer = execFileSync('curl', ['--silent', ...identity, ...ca, 'https://127.0.0.1:18443/1.0'], { encoding: 'utf8' });
    expect((JSON.parse(answer) as { metadata: { auth: string } }).metadata.auth).toBe('trusted');
  });

  test('configuration, leases, backups and images are as before, and can be changed', () => {
    for (const [route, answer] of answers) expect(JSON.parse(server.incus('query', route))).toMatchObject(answer);
    expect(server.incus('config', 'show', 'second', '--project', 'other')).toContain('ephemeral: true');
    expect(server.incus('network', 'list-leases', 'lan0', '--format', 'csv')).toContain(`web,${addresses.replace(' ', ',')}`);
    const resolved = execFileSync('dig', ['+short', '@10.107.9.1', `web.${kind.folder}`], { encoding: 'utf8' });
    expect(resolved).toBe(`${addressOf(addresses)}\n`);
    expect(readFileSync(join(server.incusDir, 'notes of mine'), 'utf8')).toBe('mine');
    expect(existsSync(join(server.incusDir, 'backups/instances/stopped/kept'))).toBe(true);
    server.incus('storage', 'volume', 'set', 'default', 'data', 'user.note=changed');
    server.incus('init', 'tiny', 'fresh');
    server.incus('delete', 'fresh');
  });

  testIf(canUseOvn(kind), 'needs OVN and a source that can use it')(
    'networks of OVN keep their addresses, and nothing of the source is left there',
    async () => {
      expect(inOvn()).toEqual(overlay);
      const listed = (): string => server.incus('list', 'inner', '--format', 'csv', '--columns', '4');
      await until(() => listed().includes('eth0'), 20_000, 'an address');
      expect(listed()).toContain('10.108.9.3 ');
      server.incus('exec', 'inner', '--', 'ping', '-c1', '-W5', '10.107.9.1');
      expect(`${ovn?.nbctl('list', 'dhcp_options')}${ovn?.nbctl('list', 'dns')}`).not.toContain(`${kind.folder}_switch`);
    },
  );

  test('a virtual machine starts with its disk and the boot entries of its firmware', () => {
    server.incus('start', 'machine');
    // Without its daemon it would keep a takeover from going back.
    expect(() => refuseOrphans('Incus', server.incusDir)).toThrow(/ machine\b/);
    const folder = join(server.incusDir, 'storage-pools/default/virtual-machines/machine');
    for (const name of ['root.img', 'qemu.nvram'])
      expect(readFileSync(join(folder, name), 'latin1').slice(0, 30)).toContain(`${name} of the source`);
    server.incus('stop', '--force', 'machine');
  });

  test('the way back, with what the instances wrote meanwhile', () => {
    if (kind.name === 'LXD') expect(() => server.daemon()).toThrow('run: lxd-to-incus --back');
    server.incus('exec', 'web', '--', 'sh', '-c', 'echo newer >/root/file');
    server.incus('snapshot', 'create', 'web', 'late');
    server.incus('storage', 'volume', 'snapshot', 'create', 'default', 'data', 'late');
    server.incus('move', 'stopped', '--storage', 'fast');
    expect(() => server.takeover('--back')).toThrow(
      /snapshot default\/web\/late, snapshot of volume default\/default\/data\/late.*default\/stopped \(was in pool "default", is in pool "fast"/,
    );
    server.incus('move', 'stopped', '--storage', 'default');
    server.incus('storage', 'volume', 'snapshot', 'delete', 'default', 'data', 'late');
    server.incus('snapshot', 'delete', 'web', 'late');
    server.incus('rename', 'stopped', 'renamed');
    expect(() => server.takeover('--back')).toThrow('Deleted or renamed since the takeover: instance default/stopped');
    server.incus('rename', 'renamed', 'stopped');
    expect(() => server.takeover('--commit', '--dry-run')).toThrow('cannot be used together');
    server.takeover('--back');
    expect(server.ok('config', 'show', 'second', '--project', 'other')).toContain('ephemeral: true');
    const running = ['default', 'other']
      .flatMap((project) => server.ok('list', '--project', project, '--format', 'csv', '--columns', 'ns').trim().split('\n'))
      .sort();
    expect(running).toEqual(expected());
    expect(server.ok(...CONTENT)).toBe('newer\ndata\n0\n0\n');
    server.ok(...(kind.name === 'LXD' ? ['restore', 'web', 'before'] : ['snapshot', 'restore', 'web', 'before']));
    expect(server.ok('exec', 'web', '--', 'cat', '/root/file')).toBe('old\n');
    if (ovn !== undefined) {
      expect(inOvn()).toEqual(overlay);
      server.ok('exec', 'inner', '--', 'ping', '-c1', '-W5', '10.107.9.1');
    }
    // A snapshot of a custom volume has the owners that the source gave it.
    server.ok('stop', '--force', 'web');
    server.ok('storage', 'volume', ...(kind.name === 'LXD' ? ['restore'] : ['snapshot', 'restore']), 'default', 'data', 'old');
    server.ok('start', 'web');
    expect(server.ok('exec', 'web', '--', 'stat', '-c', '%u', '/mnt/file')).toBe('0\n');
    expect(readFileSync(join(server.base, 'source.log'), 'utf8')).not.toContain('level=fatal');
  });

  /** Stock Incus uses idmapped mounts, so a takeover has no owners to change. */
  const withShiftedOwners = testIf(kind.name === 'LXD', 'runs for LXD only');

  withShiftedOwners(
    'a file whose owner cannot change is found first, and the source is restored if it appears later',
    async () => {
      const [file, inVolume] = [
        join(rootfsOf(server.dir), 'root/file'),
        join(server.dir, 'storage-pools/default/custom/default_data/file'),
      ];
      expect(statSync(file).uid).not.toBe(0);
      const setFlags = (sign: string): void => {
        execFileSync('chattr', [`${sign}i`, file]);
        execFileSync('chattr', [`${sign}a`, inVolume]);
      };
      const owners = (): string => server.ok('exec', 'web', '--', 'find', '/', '/mnt', '-xdev', '-type', 'f', '!', '-user', '0');
      const [content, before] = [server.ok(...CONTENT), owners()];
      const late = server.startTakeover([]);
      await until(() => late.said().includes('Proceed?'), 60_000, 'the question');
      setFlags('+');
      late.answer('yes');
      const moved = file.replace(server.dir, server.incusDir);
      const said = await late.ended.then(() => '', String);
      expect(said).toContain('was restored. Reason: ');
      expect(said).toContain(`Cannot change the owner of "${moved}": Operation not permitted`);
      expect(server.ok(...CONTENT)).toBe(content);
      expect(owners()).toBe(before);
      expect(server.ok('exec', 'db', '--', 'stat', '-c', '%u', '/bin')).toBe('0\n');
      const look = await server.startTakeover(['--yes']).ended.then(() => '', String);
      setFlags('-');
      expect(look).toContain(`"${file}": it is immutable`);
      expect(look).toContain(`"${inVolume}": it is append-only`);
      expect(look).toContain('Nothing was changed');
    },
    300_000,
  );

  const killAndGoBack = async (isTime: (said: string) => boolean): Promise<void> => {
    const content = server.ok(...CONTENT);
    await server.killTakeover(isTime);
    expect(() => server.takeover('--yes')).toThrow('Run "lxd-to-incus --back" first');
    server.takeover('--back');
    expect(server.ok(...CONTENT)).toBe(content);
  };

  // Each kill takes ten seconds, so the sources share the steps. LXD has shifted owners.
  if (kind.name === 'Incus')
    test('killed while our daemon starts, it says what to do, and goes back', async () => {
      await killAndGoBack(() => existsSync(join(server.incusDir, 'takeover/daemon.out')));
    }, 300_000);

  for (const step of kind.name === 'LXD' ? ['Stopping', 'Moving', 'Giving'] : [])
    test(`killed at "${step}", it says what to do, and goes back`, async () => {
      await killAndGoBack((said) => said.includes(`\n${step} `));
    }, 300_000);
});
