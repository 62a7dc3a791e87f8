import { RUN_JOBS_EXTENSION, type RunCache } from '@incus/api/instances/instance-run.js';
import type { Profile } from '@incus/api/projects/profile.js';
import { hasStatus } from '../api-error.js';
import { type IncusClient, path } from '../incus-client.js';

/** A custom volume that exists. In a local pool, it binds the run to its member. */
export interface RunVolume {
  readonly name: string;
  /** In the instance. */
  readonly path: string;
  /** That of the root disk when absent. */
  readonly pool?: string | undefined;
  readonly readOnly?: boolean | undefined;
}

/** A custom volume that the server creates at its first use, on each member that runs a job with it. */
export interface RunCacheOptions extends Omit<RunVolume, 'readOnly'> {
  /** Of a new volume, such as `5GiB`. */
  readonly size?: string | undefined;
}

type Devices = Record<string, Record<string, string>>;

interface NewRun {
  readonly devices?: Readonly<Record<string, Readonly<Record<string, string>>>> | undefined;
  readonly profiles?: readonly string[] | null | undefined;
}

export async function cachesOf(client: IncusClient, caches: readonly RunCacheOptions[]): Promise<RunCache[]> {
  // Other servers would run the job without them.
  if (caches.length > 0) await client.requireExtension(RUN_JOBS_EXTENSION);
  return caches.map(({ name, path: mountPath, pool = '', size = '' }) => ({ name, path: mountPath, pool, size }));
}

/** The devices of a request, and a disk for each volume. */
export async function withVolumes(client: IncusClient, request: NewRun, volumes: readonly RunVolume[]): Promise<Devices> {
  const devices: Devices = { ...request.devices };
  for (const [index, volume] of volumes.entries()) {
    const pool = volume.pool ?? (await rootPoolOf(client, request));
    await requireVolume(client, pool, volume.name);
    const name = `run-volume${index}`;
    if (name in devices) throw new Error(`The device name "${name}" is reserved for a volume`);
    devices[name] = { type: 'disk', pool, source: volume.name, path: volume.path, ...(volume.readOnly && { readonly: 'true' }) };
  }
  return devices;
}

async function rootPoolOf(client: IncusClient, { devices, profiles }: NewRun): Promise<string> {
  const expanded: Devices = {};
  for (const name of profiles ?? ['default'])
    Object.assign(expanded, (await client.get<Profile>(path`/1.0/profiles/${name}`)).value.devices);
  const pool = Object.values({ ...expanded, ...devices }).find((disk) => disk['type'] === 'disk' && disk['path'] === '/')?.['pool'];
  if (pool === undefined) throw new Error('The profiles have no root disk. Name the pool of the volume, as in POOL/NAME');
  return pool;
}

/** The creation reports all other problems, and needs no right to view the volume. */
async function requireVolume(client: IncusClient, pool: string, name: string): Promise<void> {
  const [found] = await Promise.allSettled([client.get(path`/1.0/storage-pools/${pool}/volumes/custom/${name}`)]);
  if (found.status === 'fulfilled' || !hasStatus(found.reason, 404)) return;
  const ways = `Create it with "incus storage volume create", use a cache (--cache), or write ./${name} for a directory`;
  throw new Error(`Pool "${pool}" has no volume "${name}". ${ways}`, { cause: found.reason });
}
