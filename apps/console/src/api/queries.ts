import { keepPreviousData, QueryClient, useQuery, type UseQueryResult } from '@tanstack/react-query';
import { ApiError, hasStatus } from '@incus/client/api-error.js';
import type { Versioned } from '@incus/client/calls.js';
import { client } from './client.js';
import type { ObjectIds } from '@incus/api/values/object-ids.js';

export const SERVER_KEY = ['server'] as const;
const RETRIES = 2;

export const queryClient: QueryClient = new QueryClient({
  defaultOptions: {
    // The server may be on this computer, so requests go out even when the browser believes that it is offline.
    queries: {
      networkMode: 'always',
      staleTime: 1000,
      retry: (count, error) => count < RETRIES && (!(error instanceof ApiError) || error.code === 'unavailable'),
    },
    mutations: { networkMode: 'always' },
  },
});

/** A read that failed because the cluster could not answer is repeated at this interval. */
const UNAVAILABLE_RETRY_MS = 3000;

export const pollOr =
  (everyMs: number | undefined, isConstant = false) =>
  ({ state: { error } }: { readonly state: { readonly error: Error | null } }): number | undefined =>
    !isConstant && hasStatus(error, 503) ? UNAVAILABLE_RETRY_MS : everyMs;

export interface ReadOptions {
  /** Also reads again at this interval, for what changes without an event. */
  readonly everyMs?: number | undefined;
  /** `events`, the default: read again after every lifecycle event. `actions`: only after the user's own changes. `never`: constant. */
  readonly refresh?: 'events' | 'actions' | 'never' | undefined;
  /** Shows the last reply while that of a new URL loads. */
  readonly keepsPrevious?: boolean | undefined;
  /** Without a majority, takes the member's own copy instead of failing. */
  readonly allowsStale?: boolean | undefined;
}

function queryOf<T>(url: string | undefined, { everyMs, refresh = 'events', keepsPrevious, allowsStale }: ReadOptions) {
  return {
    queryKey: ['api', url],
    queryFn: ({ signal }: { signal: AbortSignal }) => client[allowsStale ? 'getEvenIfStale' : 'get']<T>(url ?? '', { signal }),
    enabled: url !== undefined,
    refetchInterval: pollOr(everyMs, refresh === 'never'),
    meta: { refresh },
    ...(refresh === 'never' ? { staleTime: Infinity } : {}),
    ...(keepsPrevious ? { placeholderData: keepPreviousData } : {}),
  };
}

/** As in Incus, some lists are null when they are empty. */
const valueOf = <T>({ value }: Versioned<T>): T => value ?? ([] as T);

/** Reads a URL of the API and keeps it current. @param url Undefined: do not ask. */
export const useApi = <T>(url: string | undefined, options: ReadOptions = {}): UseQueryResult<T> =>
  useQuery({ ...queryOf<T>(url, options), select: valueOf });

/** The same with the ETag, for an object that will be written back. */
export const useVersioned = <T>(url: string | undefined, options: ReadOptions = {}): UseQueryResult<Versioned<T>> =>
  useQuery(queryOf<T>(url, options));

export const idsOnScreen = (): ObjectIds[] =>
  queryClient.getQueriesData<Versioned<unknown>>({ queryKey: ['api'], type: 'active' }).map(([, data]) => data?.ids ?? {});

/** Reads again what is on the screen, and marks the rest as stale. */
export function refreshQueries(cause: 'events' | 'actions'): Promise<void> {
  return queryClient.invalidateQueries({ predicate: ({ meta }) => meta?.['refresh'] === 'events' || meta?.['refresh'] === cause });
}
