import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { GLANCES_MAX, type InstanceGlance, type InstanceSummary } from '@incus/api/instances/instance-summary.js';
import { appendQuery } from '@incus/client/calls.js';
import { client } from '../../../api/client.js';
import { instanceKey, withNames } from '../../../api/instance-summaries.js';
import { useSettled } from '../../../ui/use-settled.js';
import { isRunning } from '../power.js';

const POLL_MS = 10_000;
/** An instance that has just started gets its address within seconds, and no event says so. */
const ADDRESS_POLL_MS = 2000;
const ADDRESS_POLLS = 8;

/** Addresses and usage of the rows on the screen, by {@link instanceKey}. */
export function useGlances(visible: readonly InstanceSummary[]): ReadonlyMap<string, InstanceGlance> | undefined {
  const running = visible.filter(isRunning).slice(0, GLANCES_MAX);
  const urlOf = (project: string): string =>
    withNames(
      appendQuery('/1.0/x-instance-glances', { project }),
      running.filter((row) => row.project === project).map(({ name }) => name),
    );
  const urls = useSettled([...new Set(running.map(({ project }) => project))].map(urlOf).join(' '), 150);
  return useQuery({
    queryKey: ['glances', urls],
    queryFn: async ({ signal }) => {
      const replies = await Promise.all(urls.split(' ').map((url) => client.get<InstanceGlance[]>(url, { signal })));
      return new Map(replies.flatMap(({ value }) => value).map((glance) => [instanceKey(glance), glance]));
    },
    enabled: urls !== '',
    placeholderData: keepPreviousData,
    gcTime: 0,
    refetchInterval: ({ state }) =>
      state.dataUpdateCount < ADDRESS_POLLS && [...(state.data?.values() ?? [])].some(({ addresses }) => addresses.length === 0)
        ? ADDRESS_POLL_MS
        : POLL_MS,
  }).data;
}
