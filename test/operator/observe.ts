/** Reads the world from the API and the pools. */
import { routeName, routesOf } from '@incus/api/ingress/route-config.js';
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import type { Api } from '../harness/daemons/api-call.js';
import type { ListPath, Lists, ReadList } from './lists.js';
import type { Markers } from './markers.js';
import {
  emptyWorld,
  type Hints,
  type Instance,
  instanceKey,
  LOCAL_POOLS,
  NOTHING,
  POOLS,
  type Snapshot,
  volumeKey,
  type World,
} from './world.js';

type Config = Record<string, string>;

interface Listed {
  readonly project: string;
  readonly name: string;
  readonly location: string;
  readonly config: Config;
}

interface ListedVolume extends Listed {
  readonly content_type: 'filesystem' | 'block';
}

interface Configured extends Listed {
  readonly profiles: string[];
  readonly devices: Record<string, Config>;
}

interface ListedInstance extends Configured {
  readonly type: Instance['type'];
  readonly status: string;
  readonly expanded_devices: Record<string, Config>;
  readonly snapshots: readonly Configured[] | null;
}

export async function observe(api: Api, lists: Lists, markers: Markers): Promise<World> {
  const list = await lists.reader(api);
  const inPool = async <T>(pool: string, path: ListPath) => (await list<T>(path)).map((one) => ({ ...one, pool }));
  const [members, profiles, networks, repositories, volumes, buckets, instances] = await Promise.all([
    list<{ server_name: string; status: string }>('cluster/members'),
    list<Configured>('profiles'),
    list<{ name: string; type: string; managed: boolean }>('networks'),
    list<Listed>('x-backup-repositories'),
    Promise.all(POOLS.map((pool) => inPool<ListedVolume>(pool, `storage-pools/${pool}/volumes/custom`))),
    Promise.all(LOCAL_POOLS.map((pool) => inPool<Listed>(pool, `storage-pools/${pool}/buckets`))),
    api.get<ListedInstance[]>('/1.0/instances?recursion=2&all-projects=true'),
  ]);

  const world = { ...emptyWorld(), members: Object.fromEntries(members.map(({ server_name, status }) => [server_name, status])) };
  for (const { name, devices } of profiles) if (name !== 'default') world.profiles[name] = Object.values(devices)[0]?.['network'] ?? '';
  for (const { name, type, managed } of networks) if (managed) world.networks[name] = type;
  world.networkObjects = await networkObjectsOf(world, list);
  for (const { name } of repositories) world.repositories[name] = true;
  for (const listed of volumes.flat()) {
    const [name = '', snapshot] = listed.name.split('/');
    const place = { project: listed.project, pool: listed.pool, name, member: listed.location, type: listed.content_type };
    const volume = (world.volumes[volumeKey(place)] ??= { ...place, marker: markers.read(place), snapshots: {}, hints: {} });
    if (snapshot === undefined) volume.hints = hintsOf(listed, `/${place.pool}/volumes/custom/${name}`);
    else volume.snapshots[snapshot] = markers.read(place, snapshot);
    if (volume.member !== place.member) world.strays[`a second row of ${volumeKey(place)}`] = true;
  }
  for (const { project, pool, name, location: member } of buckets.flat()) {
    const place = { project, pool, name, member, type: 'bucket' } as const;
    const url = `/1.0/storage-pools/${pool}/buckets/${name}/keys?recursion=1&project=${project}&target=${member}`;
    const [key] = await list<Config>('keys', url);
    world.buckets[volumeKey(place)] = { ...place, marker: markers.read(place), hints: { accessKey: key?.['access-key'] } };
  }
  for (const listed of instances) world.instances[instanceKey(listed)] = instanceOf(listed, world, markers);
  for (const { name, project, hints } of Object.values(world.instances)) {
    if (hints.replicas === undefined) continue;
    const { copies } = await api.get<InstanceReplication>(`/1.0/x-replication/${name}?project=${project}`);
    hints.completeReplicas = copies.filter(({ status }) => status === 'current' || status === 'overdue').map(({ member }) => member);
  }
  for (const path of markers.strays(world)) world.strays[path] = true;
  return world;
}

async function networkObjectsOf({ networks }: World, list: ReadList): Promise<World['networkObjects']> {
  const found: World['networkObjects'] = {};
  const read = async (path: ListPath, parent = ''): Promise<void> => {
    for (const { name, listen_address, description = '' } of await list<Config>(path, `/1.0/${parent}${path}?recursion=1`))
      found[`${parent}${path}/${name ?? listen_address}`] = description;
  };
  await read('network-zones');
  for (const zone of Object.keys(found)) await read('records', `${zone}/`);
  await read('network-acls');
  await read('network-address-sets');
  for (const name of Object.keys(networks).filter((one) => networks[one] === 'mesh')) {
    await read('forwards', `networks/${name}/`);
    await read('load-balancers', `networks/${name}/`);
  }
  return found;
}

const hintsOf = ({ project, config }: Listed, url: string): Hints => ({
  origin: config['volatile.evacuate.origin'],
  wasRunning: config['volatile.last_state.power'] === 'RUNNING',
  replicas: config['replication.members'],
  // The mark is the set and the URL of the object that it created. A copy has the mark of its source.
  isApplied: config[APPLY_KEYS.set]?.startsWith(`${project}/`) === true && config[APPLY_KEYS.set]?.includes(url) === true,
  appliedAs: appliedPlaceOf(project, config[APPLY_KEYS.set]),
});

function appliedPlaceOf(project: string, mark = ''): Hints['appliedAs'] {
  const [, pool, name] = /(\w+)\/volumes\/custom\/(\w+)/.exec(mark) ?? [];
  return pool !== undefined && name !== undefined && mark.startsWith(`${project}/`) ? { pool, name } : undefined;
}

function instanceOf(listed: ListedInstance, world: World, markers: Markers): Instance {
  const { project, name, type, location: member, status } = listed;
  const pool = Object.values(listed.expanded_devices).find(({ path }) => path === '/')?.['pool'] ?? NOTHING;
  const place = { project, name, type, member, pool };
  const contentOf = ({ devices, config }: Configured, marker: string): Snapshot => {
    const found: Snapshot = { marker, note: config['user.note'] ?? '', disks: {}, nics: {}, dependents: {} };
    for (const [device, { source, network, dependent, pool = '' }] of Object.entries(devices)) {
      const key = volumeKey({ project, member, pool, name: source ?? '' });
      if (source !== undefined) found.disks[device] = key in world.volumes ? key : NOTHING;
      if (network !== undefined) found.nics[device] = network in world.networks ? network : NOTHING;
      if (dependent === 'true') found.dependents[device] = true;
    }
    return found;
  };
  const unfitDisksOf = ({ devices }: Configured): string[] =>
    Object.entries(devices).flatMap(([device, { source = '', pool = '', path }]) => {
      const volume = world.volumes[volumeKey({ project, member, pool, name: source })];
      return volume === undefined || (volume.type === 'filesystem') === (path !== undefined) ? [] : [device];
    });
  const unfitDisks = Object.fromEntries((listed.snapshots ?? []).map((one) => [one.name, unfitDisksOf(one)]));
  const snapshots = Object.fromEntries((listed.snapshots ?? []).map((one) => [one.name, contentOf(one, markers.read(place, one.name))]));
  return {
    ...place,
    status,
    profiles: listed.profiles,
    routes: routesOf(listed.config).map(routeName).sort().join(),
    ...contentOf(listed, markers.read(place)),
    snapshots,
    hints: { ...hintsOf(listed, `/instances/${name}`), unfitDisks },
  };
}
