/** Reads the world from the API and the pools. */
import type { Api } from '../harness/daemons/api-call.js';
import type { Markers } from './markers.js';
import { type Devices, emptyWorld, type Instance, instanceKey, NOTHING, POOLS, volumeKey, type World } from './world.js';

type DevicesMap = Record<string, Record<string, string>>;

interface Listed {
  readonly project: string;
  readonly name: string;
  readonly type: string;
  readonly location: string;
}

interface ListedInstance extends Listed {
  readonly status: string;
  readonly profiles: string[];
  readonly devices: DevicesMap;
  readonly expanded_devices: DevicesMap;
  readonly snapshots: readonly { readonly name: string; readonly devices: DevicesMap }[] | null;
}

export async function observe(api: Api, markers: Markers): Promise<World> {
  const world = emptyWorld();
  for (const { name } of await api.get<Listed[]>('/1.0/profiles?recursion=1')) if (name !== 'default') world.profiles[name] = true;
  for (const { name, managed } of await api.get<{ name: string; managed: boolean }[]>('/1.0/networks?recursion=1'))
    if (managed) world.networks[name] = true;
  for (const pool of POOLS) {
    const listed = await api.get<Listed[]>(`/1.0/storage-pools/${pool}/volumes/custom?recursion=1&all-projects=true`);
    for (const { project, name: fullName, location: member } of listed) {
      const [name = '', snapshot] = fullName.split('/');
      const place = { project, pool, name, member };
      const volume = (world.volumes[volumeKey(place)] ??= { ...place, marker: markers.read(place), snapshots: {} });
      if (snapshot !== undefined) volume.snapshots[snapshot] = markers.read(place, snapshot);
      if (volume.member !== member) world.strays[`a second row of ${volumeKey(place)}`] = true;
    }
  }
  for (const listed of await api.get<ListedInstance[]>('/1.0/instances?recursion=2&all-projects=true'))
    world.instances[instanceKey(listed)] = instanceOf(listed, world, markers);
  for (const path of markers.strays(world)) world.strays[path] = true;
  return world;
}

function instanceOf(listed: ListedInstance, world: World, markers: Markers): Instance {
  const { project, name, type, location: member, status, profiles } = listed;
  const pool = Object.values(listed.expanded_devices).find(({ path }) => path === '/')?.['pool'] ?? NOTHING;
  const place = { project, name, type, member, pool };
  const resolve = (devices: DevicesMap): Devices => {
    const found: Devices = { disks: {}, nics: {} };
    for (const [device, { source, network, pool = '' }] of Object.entries(devices)) {
      const key = volumeKey({ project, member, pool, name: source ?? '' });
      if (source !== undefined) found.disks[device] = key in world.volumes ? key : NOTHING;
      if (network !== undefined) found.nics[device] = network in world.networks ? network : NOTHING;
    }
    return found;
  };
  const snapshots = (listed.snapshots ?? []).map(
    (one) => [one.name, { marker: markers.read(place, one.name), ...resolve(one.devices) }] as const,
  );
  return { ...place, status, profiles, marker: markers.read(place), ...resolve(listed.devices), snapshots: Object.fromEntries(snapshots) };
}
