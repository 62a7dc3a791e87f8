/** How the objects of the model refer to each other. */
import {
  add,
  type Archive,
  type Devices,
  get,
  type Instance,
  instanceKey,
  NOTHING,
  type Place,
  requireThat,
  SHARED_POOL,
  take,
  type Volume,
  volumeKey,
  type World,
} from './world.js';

export const isInService = (world: World, member: string): boolean => world.members[member] === 'Online';

export const reaches = (instance: Place, volume: Place | undefined): boolean =>
  volume?.project === instance.project && (volume.pool === SHARED_POOL || volume.member === instance.member);

export const isBroken = ({ disks, nics }: Devices): boolean => Object.values({ ...disks, ...nics }).includes(NOTHING);

export const usersOf = (world: World, key: string): Instance[] =>
  Object.values(world.instances).filter(({ disks }) => Object.values(disks).includes(key));

export const isMounted = (world: World, key: string): boolean => usersOf(world, key).some(({ status }) => status !== 'Stopped');

/** The server also counts an instance that an evacuation has stopped, and that the member's restore will start. */
export const countsAsMounted = (world: World, key: string): boolean =>
  isMounted(world, key) || usersOf(world, key).some(({ hints }) => hints.wasRunning === true);

/** By disk. */
export const dependentsOf = (world: World, { dependents, disks }: Instance): Record<string, Volume> =>
  Object.fromEntries(Object.keys(dependents).map((disk) => [disk, get(world.volumes, get(disks, disk))]));

/** By disk. Those that are dependent too. */
export const attachedTo = (world: World, { disks }: Instance): Record<string, Volume> =>
  Object.fromEntries(Object.entries(disks).flatMap(([disk, key]) => (key in world.volumes ? [[disk, get(world.volumes, key)]] : [])));

export const isDependent = (world: World, key: string): boolean =>
  usersOf(world, key).some(({ dependents, disks }) => Object.keys(dependents).some((disk) => disks[disk] === key));

export const localVolumesOf = (world: World, { disks }: Instance): Volume[] =>
  [...new Set(Object.values(disks))].flatMap((key) => world.volumes[key] ?? []).filter(({ pool }) => pool !== SHARED_POOL);

export function stopped(world: World, key: string): Instance {
  requireThat(get(world.instances, key).status === 'Stopped', 'a stopped instance');
  return get(world.instances, key);
}

export function putInstance(world: World, instance: Instance): void {
  get(world.members, instance.member);
  add(world.instances, instanceKey(instance), instance);
}

export function putVolume(world: World, volume: Volume): void {
  if (volume.pool !== SHARED_POOL) get(world.members, volume.member);
  add(world.volumes, volumeKey(volume), structuredClone(volume));
}

export const savedInstancesOf = ({ instanceExports, instanceBackups }: Archive): Instance[] => [
  ...Object.values(instanceExports).map(({ instance }) => instance),
  ...Object.values(instanceBackups).map(({ instance }) => instance),
];

export function replaceProfile(instances: readonly Instance[], from: string, to: string): void {
  for (const instance of instances) instance.profiles = instance.profiles.map((name) => (name === from ? to : name));
}

/** An export or backup follows a profile until that is deleted. From then on it takes any profile with the name that it has saved. */
export function followProfile(archive: Archive, from: string, to: string | null): void {
  for (const { profiles, hints } of savedInstancesOf(archive)) {
    const followed = (hints.followedProfiles ??= Object.fromEntries(profiles.map((name) => [name, name])));
    for (const saved of profiles) if (followed[saved] === from) followed[saved] = to;
  }
}

export const profileNamesOf = ({ profiles, hints }: Instance): string[] => [
  ...new Set(profiles.map((saved) => hints.followedProfiles?.[saved] ?? saved)),
];

/** The devices of all instances and snapshots follow a volume or a network. */
export function follow(world: World, kind: keyof Devices, from: string, to: string): void {
  for (const instance of Object.values(world.instances))
    for (const { [kind]: devices } of [instance, ...Object.values(instance.snapshots)])
      for (const name of Object.keys(devices)) if (devices[name] === from) devices[name] = to;
}

export function moveVolume(world: World, key: string, to: Partial<Place>): void {
  const moved = { ...take(world.volumes, key), ...to };
  putVolume(world, moved);
  follow(world, 'disks', key, volumeKey(moved));
}

/** Its dependent volumes follow it anywhere, and all of its local volumes follow it to a different member. */
export function moveInstance(world: World, key: string, to: Partial<Place>): Instance {
  const instance = get(world.instances, key);
  const { name: _name, ...place } = to;
  const carried = to.member === undefined ? Object.values(dependentsOf(world, instance)) : localVolumesOf(world, instance);
  for (const volume of carried) moveVolume(world, volumeKey(volume), place);
  putInstance(world, Object.assign(take(world.instances, key), to));
  return instance;
}

/** Whether its local volumes can go to that member with it. */
export const canCarryVolumes = (world: World, instance: Instance, member: string): boolean =>
  localVolumesOf(world, instance).every(
    (volume) => usersOf(world, volumeKey(volume)).length === 1 && !(volumeKey({ ...volume, member }) in world.volumes),
  );
