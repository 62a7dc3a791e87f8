import { useQueries } from '@tanstack/react-query';
import type { ClusterMemberState } from '@incus/api/cluster/cluster.js';
import type { UsageHistory } from '@incus/api/host/usage.js';
import { appendQuery } from '@incus/client/calls.js';
import { client } from '../../api/client.js';
import { useMay } from '../../api/session.js';
import { isSilent } from '../../text/members.js';
import { type Host, locationOf, memberUrl, targetOf } from './hosts.js';

export interface Load {
  /** Busy CPUs in the last hour at most, oldest first. */
  readonly history: readonly (number | null)[];
  /** Both are undefined until the first measurement. */
  readonly cpu: number | undefined;
  readonly memory: number | undefined;
  readonly totals: UsageHistory['totals'];
}

/** By the name of the host. A host that has not answered yet, or cannot, is absent. */
export type OfEach<T> = ReadonlyMap<string, T>;

const HISTORY_POINTS = 60;
const POLL_MS_MIN = 10_000;
/** However large the cluster is, each kind of question is asked at most this often on average. */
const POLL_MS_PER_HOST = 2000;

/** A browser has six connections to a server. These requests take two, so that the user's own do not wait. */
const lanes: Promise<unknown>[] = [Promise.resolve(), Promise.resolve()];

function serially<T>(work: () => Promise<T>): Promise<T> {
  const result = lanes.shift()!.then(work, work);
  lanes.push(result);
  return result;
}

function useOfEach<Reply, T>(hosts: readonly Host[], urlOf: (host: Host) => string, reduce: (reply: Reply) => T): OfEach<T> {
  const asked = useMay()('server', 'can_view_sensitive') ? hosts.filter((host) => !isSilent(host)) : [];
  const results = useQueries({
    queries: asked.map((host) => ({
      queryKey: ['of-host', urlOf(host)],
      queryFn: async ({ signal }: { signal: AbortSignal }) =>
        reduce((await serially(() => client.getEvenIfStale<Reply>(urlOf(host), { signal }))).value),
      staleTime: POLL_MS_MIN,
      refetchInterval: Math.max(POLL_MS_MIN, asked.length * POLL_MS_PER_HOST),
      retry: false,
    })),
  });
  return new Map(results.flatMap(({ data, isError }, at) => (data === undefined || isError ? [] : [[asked[at]!.server_name, data as T]])));
}

export const useLoads = (hosts: readonly Host[]): OfEach<Load> =>
  useOfEach(hosts, (host) => appendQuery('/1.0/x-usage/server', { target: targetOf(host) }), loadOf);

export const usePoolStates = (hosts: readonly Host[]): OfEach<ClusterMemberState['storage_pools']> =>
  useOfEach(
    hosts,
    (host) => `${memberUrl(locationOf(host))}/state`,
    (state: ClusterMemberState) => state.storage_pools,
  );

function loadOf({ series, totals }: UsageHistory): Load {
  // On a new server the line fills its width with what there is.
  const isMeasured = (value: number | null): boolean => value !== null;
  const cpu = series.cpu.slice(series.cpu.findIndex(isMeasured), series.cpu.findLastIndex(isMeasured) + 1);
  const size = Math.ceil(cpu.length / HISTORY_POINTS) || 1;
  const history = Array.from({ length: Math.ceil(cpu.length / size) }, (_value, point) => {
    const measured = cpu.slice(point * size, (point + 1) * size).filter((value) => value !== null);
    return measured.length === 0 ? null : measured.reduce((sum, value) => sum + value) / measured.length;
  });
  const latest = (values: readonly (number | null)[]): number | undefined => values.findLast((value) => value !== null);
  return { history, cpu: latest(series.cpu), memory: latest(series.memory), totals };
}
