import { keepPreviousData, useQuery, type UseQueryResult } from '@tanstack/react-query';
import { useMemo } from 'react';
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

/** Names of 63 letters must fit into one URL. */
const NAMES_AT_ONCE = GLANCES_MAX / 2;

const urlsOf = (rows: readonly InstanceSummary[]): string[] =>
  [...new Set(rows.map(({ project }) => project))].flatMap((project) => {
    const names = rows.filter((row) => row.project === project).map(({ name }) => name);
    return Array.from({ length: Math.ceil(names.length / NAMES_AT_ONCE) }, (_, at) =>
      withNames(appendQuery('/1.0/x-instance-glances', { project }), names.slice(at * NAMES_AT_ONCE, (at + 1) * NAMES_AT_ONCE)),
    );
  });

/** Addresses and usage of the rows on the screen, by {@link instanceKey}. */
export function useGlances(visible: readonly InstanceSummary[]): ReadonlyMap<string, InstanceGlance> | undefined {
  const urls = useSettled(urlsOf(visible.filter(isRunning)).join(' '), 150);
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

/** Such as `10.0.`, `.17` or `fd42:`. */
const ADDRESS_PART = /(^|\s)(\d+\.[\d.]*|\.\d[\d.]*|[\da-f]*:[\da-f:]*)(\s|$)/i;
const SEARCHED_FOR_MS = 30_000;

/** The addresses of all running instances, by {@link instanceKey}. They cost too much for every search, so only one for an address reads them. */
export function useSearchedAddresses(rows: readonly InstanceSummary[], query: string): UseQueryResult<ReadonlyMap<string, string>> {
  const isWanted = ADDRESS_PART.test(query);
  const urls = useMemo(() => (isWanted ? urlsOf(rows.filter(isRunning)) : []), [isWanted, rows]);
  return useQuery({
    queryKey: ['addresses', urls],
    async queryFn({ signal }) {
      const glances: InstanceGlance[] = [];
      for (const url of urls) glances.push(...(await client.get<InstanceGlance[]>(url, { signal })).value);
      return new Map(glances.map((glance) => [instanceKey(glance), glance.addresses.join(' ')]));
    },
    enabled: isWanted,
    placeholderData: keepPreviousData,
    refetchInterval: SEARCHED_FOR_MS,
    gcTime: 0,
  });
}
