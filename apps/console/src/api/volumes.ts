import { useQueries } from '@tanstack/react-query';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { path } from '@incus/client/calls.js';
import { entityOf } from '../text/entities.js';
import { client } from './client.js';
import { useApi } from './queries.js';
import { useProjectUrl } from './session.js';

/** `location` is empty unless the volume is on one member of a cluster. */
export type PoolVolume = StorageVolume & { readonly pool: string };

export const usePoolNames = (): readonly string[] | undefined =>
  useApi<string[]>('/1.0/storage-pools').data?.map((url) => entityOf(url).name);

/** The custom volumes of the current project in these pools. */
export function useCustomVolumes(pools: readonly string[]): { readonly volumes: readonly PoolVolume[]; readonly error: Error | undefined } {
  const inProject = useProjectUrl();
  const lists = useQueries({
    queries: pools
      .map((pool) => inProject(path`/1.0/storage-pools/${pool}/volumes/custom`, { recursion: 1 }))
      .map((url) => ({ queryKey: ['api', url], queryFn: () => client.get<StorageVolume[]>(url), meta: { refresh: 'events' } })),
  });
  return {
    volumes: pools.flatMap((pool, index) =>
      (lists[index]?.data?.value ?? []).map((volume) => ({ ...volume, pool, location: volume.location === 'none' ? '' : volume.location })),
    ),
    error: lists.find(({ error }) => error)?.error ?? undefined,
  };
}
