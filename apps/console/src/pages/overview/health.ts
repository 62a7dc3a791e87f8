import type { UseQueryResult } from '@tanstack/react-query';
import { useEffect, useRef } from 'react';
import type { HealthReport } from '@incus/api/cluster/health.js';
import { useApi } from '../../api/queries.js';
import { useMay } from '../../api/session.js';
import { isSilent } from '../../text/members.js';
import { type Host } from '../cluster/hosts.js';

const POLL_MS = 30_000;

export type Health = Pick<UseQueryResult<HealthReport>, 'data' | 'error' | 'isError'>;

/** The check makes every member write to its disk, so it runs at intervals and when a member's status changes, not at every event. */
export function useHealth(hosts: readonly Host[]): Health {
  const isAdministrator = useMay()('server', 'can_edit');
  const health = useApi<HealthReport>(isAdministrator ? '/1.0/x-health' : undefined, { refresh: 'actions', everyMs: POLL_MS });
  const statuses = hosts.map((host) => `${host.status} ${isSilent(host)} ${host.roles.join()}`).join();
  const checked = useRef('');
  const { refetch } = health;
  useEffect(() => {
    if (isAdministrator && checked.current !== '' && checked.current !== statuses) void refetch();
    checked.current = statuses;
  }, [isAdministrator, statuses, refetch]);
  const { data, error, isError, isFetching } = health;
  // The next check waits for the silent member, and until then the last report would deny the outage.
  const isOutdated = isFetching && data?.status === 'ok' && hosts.some(isSilent);
  return { data: isOutdated ? undefined : data, error, isError };
}
