/** The model: what a cluster holds, as plain data. A step predicts the next world, and the cluster must show that one. */

export const MEMBERS = ['m1', 'm2', 'm3'] as const;
/** `team` has its own volumes, and shares profiles, networks and images. */
export const PROJECTS = ['default', 'team'] as const;
export const SHARED_POOL = 'shared';
export const POOLS = ['default', 'other', SHARED_POOL] as const;

/** In a prediction: any value will do. */
export const ANY = '(any)';
/** What a device leads to when its volume or network does not exist, or is out of its member's reach. */
export const NOTHING = '(nothing)';
/** The marker of a new, empty volume. */
export const BLANK = '(blank)';

export interface Devices {
  /** The key of the volume that each disk leads to. */
  disks: Record<string, string>;
  /** The network of each NIC. */
  nics: Record<string, string>;
}

export interface Snapshot extends Devices {
  marker: string;
}

export interface Instance extends Snapshot {
  project: string;
  name: string;
  type: string;
  member: string;
  pool: string;
  status: string;
  profiles: string[];
  snapshots: Record<string, Snapshot>;
}

export interface VolumePlace {
  project: string;
  name: string;
  pool: string;
  /** In the shared pool it says nothing about the volume. */
  member: string;
}

export interface Volume extends VolumePlace {
  marker: string;
  snapshots: Record<string, string>;
}

export interface World {
  instances: Record<string, Instance>;
  volumes: Record<string, Volume>;
  profiles: Record<string, true>;
  networks: Record<string, true>;
  /** Directories in the pools that belong to no instance, volume or snapshot. */
  strays: Record<string, true>;
}

export const emptyWorld = (): World => ({ instances: {}, volumes: {}, profiles: {}, networks: {}, strays: {} });

export const instanceKey = ({ project, name }: Pick<Instance, 'project' | 'name'>): string => `${project}/${name}`;
export const volumeKey = ({ project, pool, name, member }: VolumePlace): string =>
  `${project}/${pool}/${name}${pool === SHARED_POOL ? '' : `@${member}`}`;

/** The model knows no way for a command to succeed. */
export class Impossible extends Error {}

export function get<T>(objects: Record<string, T>, key: string): T {
  const found = objects[key];
  if (found === undefined) throw new Impossible(`${key} does not exist`);
  return found;
}

export function add<T>(objects: Record<string, T>, key: string, value: T): void {
  if (key in objects) throw new Impossible(`${key} exists already`);
  objects[key] = value;
}

export function take<T>(objects: Record<string, T>, key: string): T {
  const found = get(objects, key);
  delete objects[key];
  return found;
}

export const reaches = (instance: Instance, volume: VolumePlace | undefined): boolean =>
  volume?.project === instance.project && (volume.pool === SHARED_POOL || volume.member === instance.member);

/** The devices of all instances and snapshots follow a volume or a network. */
export function follow(world: World, kind: keyof Devices, from: string, to: string): void {
  for (const instance of Object.values(world.instances))
    for (const { [kind]: devices } of [instance, ...Object.values(instance.snapshots)])
      for (const name of Object.keys(devices)) if (devices[name] === from) devices[name] = to;
}

/** A device that leads nowhere gets whatever has the name later. A snapshot may lose what its devices name; an instance may not. */
export function withLooseEnds(world: World): World {
  for (const instance of Object.values(world.instances))
    for (const { disks, nics } of Object.values(instance.snapshots)) {
      for (const [name, key] of Object.entries(disks)) if (!reaches(instance, world.volumes[key])) disks[name] = ANY;
      for (const [name, network] of Object.entries(nics)) if (!(network in world.networks)) nics[name] = ANY;
    }
  for (const kind of ['disks', 'nics'] as const) follow(world, kind, NOTHING, ANY);
  for (const volume of Object.values(world.volumes)) if (volume.pool === SHARED_POOL) volume.member = ANY;
  return world;
}

export function differences(expected: unknown, found: unknown, path: readonly string[] = []): string[] {
  if (expected === found || (expected === ANY && found !== undefined)) return [];
  if (!isObject(expected) || !isObject(found)) return [`${path.join(' ')}: expected ${show(expected)}, found ${show(found)}`];
  return Object.keys({ ...expected, ...found }).flatMap((key) => differences(expected[key], found[key], [...path, key]));
}

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;
const show = (value: unknown): string => (value === undefined ? 'none' : typeof value === 'string' ? value : 'one');
