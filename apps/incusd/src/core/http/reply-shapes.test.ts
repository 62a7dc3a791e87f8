import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { AccessWorld } from '../../../../../test/fixtures/access-world.js';
import { EXCHANGES, fieldsOf, plainType } from '../../../../../test/fixtures/contract-structs.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { archive } from '../../../../../test/fixtures/images-slice.js';
import { FEATURES } from '../../daemon/daemon.module.js';
import { servedRoutes, unnamed } from './served-routes.js';

/**
 * Clients in Go write into the maps of a reply, those in other languages go through its lists: what the contract calls a map or a
 * list has to be one. Everything that is served is read, with every recursion, from a daemon that has one thing of each kind with
 * everything in it, and one with nothing.
 */

/** By unnamed path, what each recursion answers. */
const REPLIES: ReadonlyMap<string, readonly string[]> = new Map(
  EXCHANGES.filter(({ method, reply }) => method === 'GET' && reply.length > 0).map(({ path, reply }) => [
    unnamed(path.replace('...', '')),
    reply,
  ]),
);

/** Parts of the API that belong to OVN, which bridges refuse. */
const REFUSED = /\/(load-balancers|peers)\b/;

let slice: DaemonSlice;
let world: AccessWorld;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  world = await AccessWorld.make(slice);
  await fill();
});
afterAll(async () => {
  await world.close();
  await slice.dispose();
});

async function fill(): Promise<void> {
  const network = (await world.path('/1.0/networks/{network}')).split('?')[0]!;
  const volumes = '/1.0/storage-pools/pool/volumes/custom';
  const work = async (path: string, body: unknown, headers = {}): Promise<void> =>
    expect(await slice.outcome(await slice.ask('POST', path, body, headers))).toBe('');
  // With nothing in them.
  await slice.ok('POST', '/1.0/profiles?project=ours', { name: 'bare' });
  await slice.ok('POST', `${volumes}?project=ours`, { name: 'bare' });
  await work(`${volumes}/bare/snapshots?project=ours`, { name: 'bare' });
  await slice.ok('POST', '/1.0/network-zones?project=ours', { name: 'bare.example' });
  await slice.ok('POST', '/1.0/network-zones/bare.example/records?project=ours', { name: 'bare' });
  await slice.ok('POST', '/1.0/network-acls?project=ours', { name: 'bare' });
  await slice.ok('POST', '/1.0/network-address-sets?project=ours', { name: 'bare' });
  await slice.ok('POST', `${network}/forwards`, { listen_address: '10.9.7.77' });
  await slice.ok('POST', '/1.0/network-integrations', { name: 'bare', type: 'ovn' });
  await slice.ok('POST', '/1.0/projects', { name: 'bare' });
  await slice.ok('POST', '/1.0/storage-pools', { name: 'bare', driver: 'dir' });
  const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
  await work('/1.0/instances?project=ours', { name: 'bare', source: { type: 'none' }, devices, profiles: [] });
  await work('/1.0/instances/bare/snapshots?project=ours', { name: 'bare' });
  const image = archive({ 'metadata.yaml': 'architecture: x86_64\ncreation_date: 1\n', 'rootfs/etc/bare': 'bare' });
  await work('/1.0/images?project=ours', image, { 'content-type': 'application/octet-stream' });
  // With something in them.
  const rules = [{ action: 'drop', state: 'enabled' }];
  await slice.ok('POST', '/1.0/network-acls?project=ours', { name: 'full', ingress: rules, egress: rules });
  const ports = [{ protocol: 'tcp', listen_port: '80', target_address: '10.9.7.9' }];
  await slice.ok('POST', `${network}/forwards`, { listen_address: '10.9.7.78', ports });
  await slice.ok('POST', '/internal/debug/warnings', {
    type_code: 0,
    message: 'full',
    project: 'ours',
    entity_type_code: -1,
    entity_id: -1,
  });
}

/** What is missing or of another kind in a value that the contract says to be of a type. */
function faults(value: unknown, type: string, where: string): string[] {
  const plain = plainType(type);
  const element = /^(?:\[\]|map\[\w+\])(.+)$/.exec(plain)?.[1];
  if (element !== undefined) {
    const isList = plain.startsWith('[]');
    if (typeof value !== 'object' || value === null || Array.isArray(value) !== isList) return [`${where} is ${JSON.stringify(value)}`];
    return Object.values(value).flatMap((one) => faults(one, element, `${where}${isList ? '[]' : '.*'}`));
  }
  // A pointer may be null.
  if (plain.startsWith('*') && (value === null || value === undefined)) return [];
  const fields = fieldsOf(plain.replace('*', ''));
  if (fields === undefined) return [];
  if (typeof value !== 'object' || value === null) return [`${where} is ${JSON.stringify(value)}`];
  return fields.flatMap(({ name, type: of, mayBeAbsent }) => {
    const found = (value as Record<string, unknown>)[name];
    return found === undefined && mayBeAbsent ? [] : faults(found, of, `${where}.${name}`);
  });
}

/** Only a real QEMU and its firmware answer these: see test/release/machine-nvram-nbd.test.ts. */
const NEEDS_QEMU = /\/(nvram|bitmaps)\b/;

const SERVED = servedRoutes(FEATURES)
  .filter((route) => route.startsWith('GET /1.0') && !REFUSED.test(route) && !NEEDS_QEMU.test(route))
  .map((route) => route.slice('GET '.length))
  .filter((route) => REPLIES.has(route));
const PATTERNS = SERVED.map((route) => ({ route, pattern: new RegExp(`^${route.replaceAll('.', '\\.').replaceAll('{}', '[^/]+')}$`) }));
const routeOf = (path: string): string | undefined =>
  SERVED.find((route) => route === path) ?? PATTERNS.find(({ pattern }) => pattern.test(path))?.route;

/** Asks for everything there is: lists name it, and what is below each thing has its own lists. */
async function readAll(): Promise<{ readonly found: ReadonlySet<string>; readonly answered: ReadonlySet<string> }> {
  // An operation that waits for its client.
  await world.path('/1.0/operations/{exec}');
  const [found, answered] = [new Set<string>(), new Set<string>()];
  const { operation } = await slice.ask('POST', '/1.0/instances/bare/snapshots?project=ours', {});
  const urls = new Set([`${operation}/wait`]);
  for (const route of SERVED) if (!route.includes('{}')) urls.add(`${route}?project=ours`);
  for (const url of urls) {
    const [path = '', query = ''] = url.split('?');
    const route = routeOf(path);
    if (route === undefined) continue;
    const types = REPLIES.get(route)!;
    for (const recursion of [0, 1, 2]) {
      const { status, error, metadata } = await slice.ask('GET', `${path}?recursion=${recursion}&${query}`);
      // Operations end, interfaces of the host have no leases, and a server alone has no members.
      if (status !== 200 || error !== '') break;
      answered.add(route);
      for (const fault of faults(metadata, types[Math.min(recursion, types.length - 1)]!, `${route}?recursion=${recursion}`))
        found.add(fault);
      if (recursion === 0)
        for (const [one] of JSON.stringify(metadata).matchAll(/(?<=")\/1\.0\/[^"]+/g))
          urls.add(one).add(one.replace(/\/[^/?]+(?=\?|$)/, ''));
    }
    for (const below of SERVED) {
      const rest = below.startsWith(`${route}/`) ? below.slice(route.length) : '{}';
      if (!rest.includes('{}')) urls.add(`${path}${rest}?${query}`);
    }
  }
  return { found, answered };
}

test('replies have every map and every list that the contract names', async () => {
  const alone = await readAll();
  expect([...alone.found]).toEqual([]);
  await slice.becomeMember();
  await slice.ok('POST', '/1.0/cluster/groups', { name: 'bare' });
  const member = await readAll();
  expect([...member.found]).toEqual([]);
  expect(SERVED.filter((route) => !alone.answered.has(route) && !member.answered.has(route))).toEqual([]);
});
