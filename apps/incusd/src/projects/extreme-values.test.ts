/** A tenant gives every documented key an extreme number, date or name. What the daemon accepts must not harm other clients. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { parseCpuLimit, parseCpuShare, parseMemoryLimit } from '@incus/api/instances/instance-limits.js';
import { isTimestamp } from '@incus/api/values/time.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../test/fixtures/role-holder.js';
import { configurationMetadata } from '../daemon/metadata/config-metadata.js';

const HUGE = '4294967295';
const EXTREMES = ['9223372036854775807', '-9223372036854775808', '0-7000000', '8000PiB', '99999999%', '99999y', '../'.repeat(80)];

/** The keys that take {@link HUGE} as a number, by the reason why it harms nobody else. A new one needs a bound, a guard or a reason. */
const UNBOUNDED: Readonly<Record<string, string>> = {
  'It orders the instances of its own project': 'boot.autostart.delay boot.autostart.priority boot.stop.priority',
  'It has a meaning only inside the guest or the volume':
    'nic:boot.priority root:boot.priority oci.uid oci.gid volume:initial.uid volume:initial.gid',
  'It is a ceiling, and without it there is none': `limits.hugepages.1GB limits.hugepages.1MB limits.hugepages.2MB limits.hugepages.64KB
    root:limits.max root:limits.read root:limits.write`,
  'It limits one process, within the limits of its container': `limits.kernel.as limits.kernel.cpu limits.kernel.data limits.kernel.fsize
    limits.kernel.locks limits.kernel.nofile limits.kernel.nproc limits.kernel.rss limits.kernel.rttime limits.kernel.stack oci.shm_size`,
  'It reserves only addresses, and the memory in use is limits.memory': 'limits.memory.hotplug',
  'A limit of the project counts it': 'limits.memory limits.processes root:size root:size.state volume:size',
};

const ROOT = { type: 'disk', path: '/', pool: 'pool' };
const NIC = { type: 'nic', network: 'shared0' };
const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
const LISTS = [
  '/1.0/instances?recursion=2&all-projects=true',
  '/1.0/storage-pools/pool/volumes?recursion=1&all-projects=true',
  '/1.0/operations?recursion=1&all-projects=true',
  '/1.0/projects/ours/state',
  '/1.0/networks/shared0/leases',
  '/1.0/network-allocations?all-projects=true',
  '/1.0/x-health',
  '/1.0/x-protection?all-projects=true',
];

function keysOf(entity: string, group?: string): string[] {
  const groups = Object.entries(configurationMetadata().configs[entity] ?? {}).filter(([name]) => name === (group ?? name));
  const keys = groups.flatMap(([, { keys: entries }]) => entries.flatMap((entry) => Object.keys(entry)));
  return keys.filter((key) => !/[*<]|[A-Z]{4}/.test(key));
}

interface Subject {
  readonly collection: string;
  readonly post: object;
  /** The body of a PATCH that sets a key, by the name under which {@link UNBOUNDED} lists it. */
  readonly edits: ReadonlyMap<string, (value: string) => object>;
}

const configEdits = (prefix: string, keys: readonly string[]) =>
  keys.map((key) => [prefix + key, (value: string) => ({ config: { [key]: value } })] as const);

const deviceEdits = (name: string, device: object, kind: string) =>
  keysOf('devices', kind).map(
    (key) => [`${name}:${key}`, (value: string) => ({ devices: { [name]: { ...device, [key]: value } } })] as const,
  );

const instance = (type: string): Subject => ({
  collection: '/1.0/instances',
  post: { type, source: { type: 'none' }, devices: { root: ROOT } },
  edits: new Map<string, (value: string) => object>([
    ...configEdits('', [...keysOf('instance'), ...keysOf('kernel').map((key) => key.replace(/^(limits\.kernel\.)?/, 'limits.kernel.'))]),
    ...deviceEdits('root', ROOT, 'disk'),
    ...deviceEdits('nic', NIC, 'nic_bridged'),
  ]),
});

const CONTAINER = instance('container');
const VOLUME: Subject = { collection: VOLUMES, post: {}, edits: new Map(configEdits('volume:', keysOf('storage_volume_dir'))) };

let slice: DaemonSlice;
let tenant: RoleHolder;
let count = 0;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.addPool();
  await slice.ok('POST', '/1.0/networks', { name: 'shared0', config: { 'ipv4.address': '10.9.0.1/16', 'ipv6.address': 'none' } });
  await slice.ok('POST', '/1.0/projects', { name: 'ours', config: { restricted: 'true', 'restricted.snapshots': 'allow' } });
  tenant = await RoleHolder.trusted(slice, 'tenant', { restricted: true, projects: ['ours'] });
});
afterAll(() => slice.dispose());

/** Creates an object, and tries the value in one key after the other. @returns The keys that took it. */
async function tryValue({ collection, post, edits }: Subject, value: string, only?: readonly string[]): Promise<string[]> {
  const name = `object-${count++}`;
  const at = (below = ''): string => `${collection}/${name}${below}?project=ours`;
  expect(await tenant.errorOf('POST', `${collection}?project=ours`, { name, ...post })).toBe('');
  const accepted: string[] = [];
  for (const [key, edit] of edits) {
    if (only?.includes(key) === false) continue;
    if ((await tenant.errorOf('PATCH', at(), edit(value))) === '') accepted.push(key);
  }
  // These may be refused. If not, they store what follows from the keys.
  await tenant.errorOf('POST', at('/snapshots'), { name: 'kept' });
  await tenant.errorOf('PUT', at('/state'), { action: 'start' });
  return accepted;
}

const farDatesIn = (value: unknown): string[] =>
  [...JSON.stringify(value).matchAll(/"([+-]?\d{4,}-\d\d-\d\dT[^"]*)"/g)].flatMap(([, date = '']) => (isTimestamp(date) ? [] : date));

test('every number that a tenant may set has a bound, or a reason why it needs none', async () => {
  const unbounded = new Set<string>();
  for (const subject of [CONTAINER, instance('virtual-machine'), VOLUME]) {
    expect(subject.edits.size).toBeGreaterThan(5);
    const accepted = await tryValue(subject, HUGE);
    const texts = await tryValue(subject, 'word', accepted);
    for (const key of accepted.filter((one) => !texts.includes(one))) unbounded.add(key);
  }
  expect([...unbounded].sort()).toEqual(Object.values(UNBOUNDED).join(' ').split(/\s+/).sort());
}, 60_000);

test('other clients can list everything and start instances, whatever a tenant has stored', async () => {
  // The keys that only VMs have are read by their driver alone.
  for (const value of EXTREMES) for (const subject of [CONTAINER, VOLUME]) await tryValue(subject, value);
  for (const list of LISTS) expect([list, farDatesIn(await slice.ok('GET', list))]).toEqual([list, []]);
  // Placement, the rebalancer and the usage history read these keys of all instances in one loop.
  for (const { config } of await slice.ok<Instance[]>('GET', '/1.0/instances?recursion=1&project=ours')) {
    parseCpuLimit(config['limits.cpu']);
    parseCpuShare(config['limits.cpu.allowance'], config['limits.cpu.priority'], 'v2');
    parseMemoryLimit(config['limits.memory'], 2 ** 30);
  }
  const neighbour = { name: 'neighbour', source: { type: 'none' }, devices: { nic: NIC }, start: true };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', neighbour))).toBe('');
}, 180_000);
