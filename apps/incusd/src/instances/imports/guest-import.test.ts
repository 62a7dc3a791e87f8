import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { ImportedInstance, ImportReport } from '@incus/api/instances/instance-import.js';
import { FILE_LINE } from '@incus/base/proxmox-files.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { diskInMemory, vmaParts } from '../../../../../test/fixtures/images/foreign-guests.js';

jest.setTimeout(60_000);

const UPLOAD = { 'content-type': 'application/octet-stream', 'x-incus-name': 'guest' };
const CONTAINER = 'rootfs: local:a\nunprivileged: 1\nnet0: name=eth0,bridge=vmbr0,';
const VM = 'scsihw: virtio-scsi-pci\nnet0: virtio=bc:24:11:00:00:01,bridge=vmbr0\n';
let slice: DaemonSlice;

async function planOf(config: string, headers = {}, project = 'default'): Promise<ImportedInstance | undefined> {
  const { error, metadata } = await slice.ask('POST', `/1.0/x-plans/import?project=${project}`, Buffer.from(config), {
    ...UPLOAD,
    ...headers,
  });
  expect(error).toBe('');
  return (metadata as ImportReport).instances[0];
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/networks', { name: 'private', config: { 'ipv4.address': '10.117.58.1/24', 'ipv6.address': 'none' } });
  await slice.ok('PATCH', '/1.0/profiles/default', { devices: { eth0: { type: 'nic', network: 'private' } } });
});
afterAll(() => slice.dispose());

test.each([
  ['ip=dhcp', 'yes'],
  ['ip=10.117.58.9/24,gw=10.117.58.1', 'yes'],
  ['ip=dhcp,ip6=2001:db8::9/64', 'check'],
  ['ip=192.0.2.9/24,gw=192.0.2.1', 'no'],
  ['ip=10.117.58.9/24,gw=10.117.58.254', 'no'],
  ['ip=dhcp,tag=20', 'no'],
])('a container with %s on a private bridge is reachable: %s', async (options, reachable) => {
  expect((await planOf(CONTAINER + options))?.verdicts).toEqual({ boots: 'yes', reachable, data: 'yes' });
});

test.each([`${CONTAINER}ip=dhcp,firewall=1`, `scsi0: local:a\n${VM.trimEnd()},firewall=1`])(
  'a NIC with a firewall blocks until it gets an ACL: %j',
  async (config) => {
    const blockers = async (text: string, headers = {}): Promise<unknown> =>
      (await planOf(text, headers))?.problems?.filter(({ topic, blocks }) => topic === 'other' && blocks);
    await slice.ask('POST', '/1.0/network-acls', { name: 'web' });
    expect(await blockers(config)).toMatchObject([{ x_field: 'devices.eth0.security.acls' }]);
    expect(await blockers(config, { 'x-incus-devices': 'eth0,security.acls=web' })).toEqual([]);
    expect(await blockers(config.replace('firewall=1', 'firewall=0'))).toEqual([]);
  },
);

test('a mount point that the backup lacks blocks until it gets a source', async () => {
  const config = `${CONTAINER}ip=dhcp\nmp0: /tank,mp=/media,ro=1`;
  expect((await planOf(config))?.problems).toMatchObject([{ topic: 'data', blocks: true, x_field: 'devices.mp0.source' }]);
  expect(await planOf(config, { 'x-incus-devices': 'mp0,source=/usr' })).toMatchObject({
    problems: [],
    devices: { mp0: { source: '/usr', path: '/media', readonly: 'true' } },
  });
});

test('the plan of a partial restore from a Backup Server names the missing files', async () => {
  const disks = 'scsi0: local:a\nscsi1: local:b\nscsi2: local:c,backup=0\ntpmstate0: local:d,version=v2.0';
  const plan = await planOf(`${FILE_LINE}drive-scsi0.img\n${VM}${disks}\n`);
  const messages = plan?.problems?.filter(({ topic }) => topic === 'data').map(({ message }) => message);
  for (const text of [/Restore drive-scsi1.img/, /scsi2.*backup=1/, /drive-tpmstate0-backup.img/])
    expect(messages).toContainEqual(expect.stringMatching(text));
});

test('settings get their keys, except those that the project forbids', async () => {
  const config = `${CONTAINER}ip=dhcp,rate=1\nstartup: order=2,up=30\ncpulimit: 1.5\nswap: 512\nfeatures: nesting=1\nlxc.environment: A=b`;
  const free = {
    'boot.autostart.priority': '9998',
    'boot.autostart.delay': '30',
    'limits.cpu.allowance': '150ms/100ms',
    'environment.A': 'b',
  };
  expect(await planOf(config)).toMatchObject({
    config: { ...free, 'limits.memory.swap': '512MiB', 'security.nesting': 'true' },
    devices: { eth0: { 'limits.max': '8389kbit' } },
  });
  await slice.ok('POST', '/1.0/projects', { name: 'tenant', config: { restricted: 'true', 'features.profiles': 'true' } });
  const choices = { 'x-incus-pool': 'pool', 'x-incus-networks': 'vmbr0=private' };
  expect(await planOf(config, choices, 'tenant')).toMatchObject({
    config: free,
    problems: [{ message: expect.stringContaining('restricted.containers.nesting') }],
  });
});

test('a VM keeps the name of its NIC, the options of its disk, and its cloud-init settings', async () => {
  const cloudInit = 'ide2: local:vm-1-cloudinit,media=cdrom\nciuser: ops\nipconfig0: ip=10.117.58.9/24\nnameserver: 10.117.58.1';
  expect(await planOf(`${VM}numa: 0\nmachine: q35\nscsi0: local:a,cache=writeback,mbps_rd=2,iops=50\n${cloudInit}`)).toMatchObject({
    problems: [],
    config: {
      'cloud-init.user-data': expect.stringContaining('ops'),
      'cloud-init.network-config': expect.stringContaining('10.117.58.9/24'),
    },
    devices: {
      eth0: { 'io.name': 'enp6s18' },
      root: { 'io.cache': 'writeback', 'limits.read': '2048KiB,50iops', 'limits.write': '50iops' },
    },
  });
});

test('a VM without its boot disk is refused. Forced, it keeps its tasks and its data disk, and can be copied', async () => {
  const vma = Buffer.concat([
    ...vmaParts(`${VM}scsi0: local:a,backup=0,size=4T\nscsi1: local:b`, { 'drive-scsi1': diskInMemory(Buffer.alloc(2 ** 20)) }),
  ]);
  expect((await slice.ask('POST', '/1.0/instances', vma, UPLOAD)).error).toMatch(/boots from scsi0[^]*4TiB/);
  const forced = { ...UPLOAD, 'x-incus-force': 'true' };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', vma, forced))).toBe('');
  const copy = await slice.ask('POST', '/1.0/instances', { name: 'second', source: { type: 'copy', source: 'guest' } });
  expect(await slice.outcome(copy)).toBe('');
  expect(await slice.ok<Instance>('GET', '/1.0/instances/second')).toMatchObject({
    config: { 'user.todo': expect.stringContaining('scsi0') },
    devices: { disk2: { source: 'second-disk2' } },
  });
});

test('a client without --force imports a guest with a blocker, if the default profile has a key for it', async () => {
  const url = '/1.0/profiles/default';
  const key = 'user.import.force';
  const vma = Buffer.concat([
    ...vmaParts(`${VM}scsi0: local:a,backup=0\nscsi1: local:b`, { 'drive-scsi1': diskInMemory(Buffer.alloc(2 ** 20)) }),
  ]);
  const upload = (): Promise<Answer> => slice.ask('POST', '/1.0/instances', vma, { ...UPLOAD, 'x-incus-name': key.replaceAll('.', '-') });
  expect((await upload()).error).toContain('boots from scsi0');
  await slice.ok('PATCH', url, { config: { [key]: 'true' } });
  expect(await slice.outcome(await upload())).toBe('');
  await slice.ok('PATCH', url, { config: { [key]: '' } });
});

test('an evacuated member imports a guest, and says that it cannot start yet', async () => {
  await slice.becomeMember();
  const [member] = await slice.ok<string[]>('GET', '/1.0/cluster/members');
  expect(await slice.outcome(await slice.ask('POST', `${member}/state`, { action: 'evacuate', mode: 'stop' }))).toBe('');
  const plan = await planOf(`${CONTAINER}ip=dhcp`, { 'x-incus-name': 'late' });
  expect(plan?.problems).toMatchObject([{ topic: 'boots', blocks: false, x_field: 'target' }]);
  const vma = Buffer.concat([...vmaParts(`${VM}scsi0: local:a`, { 'drive-scsi0': diskInMemory(Buffer.alloc(2 ** 20)) })]);
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', vma, { ...UPLOAD, 'x-incus-name': 'late' }))).toBe('');
  expect(await slice.ok('GET', '/1.0/instances/late')).toMatchObject({ status: 'Stopped' });
});
