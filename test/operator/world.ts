/** The model: what a cluster holds, as plain data. A step predicts the next world, and the cluster must show that one. */

export const MEMBERS = ['m1', 'm2', 'm3'] as const;
/** `team` has its own volumes and buckets, and shares profiles, networks and images. */
export const PROJECTS = ['default', 'team'] as const;
export const SHARED_POOL = 'shared';
export const LOCAL_POOLS = ['default', 'other'] as const;
export const POOLS = [...LOCAL_POOLS, SHARED_POOL] as const;
/** The name, the directory and the password of the backup repository. */
export const REPOSITORY = 'vault';
export const PROXMOX_FILE = 'vm.vma';
/** The name and the content of a file to upload. */
export const UPLOAD = 'upload';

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

/** What a snapshot keeps of an instance. */
export interface Snapshot extends Devices {
  marker: string;
  /** The key `user.note`, which stands for all configuration. */
  note: string;
  /** The disks whose volumes are dependent. */
  dependents: Record<string, true>;
}

/** Keys that the server or a step has set. They decide what later commands do, and are read but not predicted. */
export interface Hints {
  /** The member that the instance was evacuated from. */
  origin?: string | undefined;
  /** It was stopped by an evacuation, or still runs. */
  wasRunning?: boolean;
  replicas?: string | undefined;
  /** The members whose replica is complete. */
  completeReplicas?: string[];
  /** By snapshot: the disks whose source now names a volume of a different content type. A restore does not attach it. */
  unfitDisks?: Record<string, string[]>;
  /** Of a bucket. */
  accessKey?: string | undefined;
  /** `incus apply --prune` may delete it. */
  isApplied?: boolean;
  /** Of a volume: the pool and the name with which the set of its project has created it, or its original. */
  appliedAs?: Pick<Place, 'pool' | 'name'> | undefined;
  /** Only in the archive: a different member has a backup of the same name. */
  isAmbiguous?: boolean;
  /** Only in the archive: what was backed up has lost its name or its place since. */
  isOrphan?: boolean;
  /** Only in the archive: the present name of each saved profile, or null if it is deleted. */
  followedProfiles?: Record<string, string | null>;
}

/** Of a volume or a bucket, or of an instance's root volume. */
export interface Place {
  project: string;
  name: string;
  pool: string;
  /** In the shared pool it says nothing about a custom volume. */
  member: string;
}

export interface Instance extends Snapshot, Place {
  type: 'container' | 'virtual-machine';
  status: string;
  /** Its snapshots have none of their own. */
  profiles: string[];
  /** Hosts with their paths: sorted, and separated by commas. */
  routes: string;
  snapshots: Record<string, Snapshot>;
  hints: Hints;
}

export interface Volume extends Place {
  type: 'filesystem' | 'block';
  marker: string;
  snapshots: Record<string, string>;
  hints: Hints;
}

export interface Bucket extends Place {
  type: 'bucket';
  marker: string;
  hints: Hints;
}

export interface World {
  /** The status of each member that has not been removed. */
  members: Record<string, string>;
  instances: Record<string, Instance>;
  volumes: Record<string, Volume>;
  buckets: Record<string, Bucket>;
  /** The network of each profile's NIC, or an empty text. */
  profiles: Record<string, string>;
  /** The type of each network. */
  networks: Record<string, string>;
  /** The description of each ACL, address set, zone, record, forward and load balancer, by its path below `/1.0/`. */
  networkObjects: Record<string, string>;
  repositories: Record<string, true>;
  /** Directories in the pools that belong to nothing above. */
  strays: Record<string, true>;
}

/** An instance with the content of its dependent volumes, by disk. */
export interface SavedInstance {
  readonly instance: Instance;
  readonly volumes: Record<string, Volume>;
}

/** What exports and backups held when they were written. The cluster does not show that until they are restored. */
export interface Archive {
  readonly instanceExports: Record<string, SavedInstance>;
  readonly volumeExports: Record<string, Volume>;
  readonly bucketExports: Record<string, Bucket>;
  /** The latest of each name. */
  readonly instanceBackups: Record<string, SavedInstance>;
  readonly volumeBackups: Record<string, Volume>;
}

export interface State {
  readonly world: World;
  readonly archive: Archive;
}

export const emptyWorld = (): World => ({
  members: Object.fromEntries(MEMBERS.map((member) => [member, 'Online'])),
  instances: {},
  volumes: {},
  buckets: {},
  profiles: {},
  networks: {},
  networkObjects: {},
  repositories: {},
  strays: {},
});

export const emptyArchive = (): Archive => ({
  ...{ instanceExports: {}, volumeExports: {}, bucketExports: {}, instanceBackups: {}, volumeBackups: {} },
});

export const instanceKey = ({ project, name }: Pick<Instance, 'project' | 'name'>): string => `${project}/${name}`;
export const volumeKey = ({ project, pool, name, member }: Place): string =>
  `${project}/${pool}/${name}${pool === SHARED_POOL ? '' : `@${member}`}`;

/** The model knows no way for a command to succeed. */
export class Impossible extends Error {}

export function requireThat(condition: boolean, what: string): void {
  if (!condition) throw new Impossible(`it needs ${what}`);
}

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

export const isEmpty = (objects: object): boolean => Object.keys(objects).length === 0;
