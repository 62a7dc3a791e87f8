import type { UseQueryResult } from '@tanstack/react-query';
import type { Drivers, NetworkTypeInfo, PoolAbilities } from '@incus/api/server/drivers.js';
import { path } from '@incus/client/calls.js';
import { useApi } from './queries.js';
import { useProjectUrl } from './session.js';

/** What the storage drivers and network types can do. The console asks this, and compares no names. */
export const useDrivers = (): UseQueryResult<Drivers> => useApi('/1.0/metadata/x-drivers', { refresh: 'never' });

export function usePoolAbilities(pool: string): UseQueryResult<PoolAbilities> {
  return useApi(useProjectUrl()(path`/1.0/storage-pools/${pool}/x-capabilities`), { refresh: 'actions' });
}

/** Finds the type of a network. Undefined for a host interface, and while the types load. */
export function useNetworkTypes(): (network: { readonly managed: boolean; readonly type: string }) => NetworkTypeInfo | undefined {
  const types = useDrivers().data?.network;
  return ({ managed, type }) => (managed ? types?.find(({ name }) => name === type) : undefined);
}
