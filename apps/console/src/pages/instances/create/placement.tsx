import { keepPreviousData, useQuery, type UseQueryResult } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { appendQuery } from '@incus/client/calls.js';
import { client } from '../../../api/client.js';
import { useSession } from '../../../api/session.js';
import { Notice } from '../../../ui/notice.js';
import { useSettled } from '../../../ui/use-settled.js';
import type { NewInstance } from './draft.js';

export interface PlacementPlan {
  /** Empty if no member can take it. */
  readonly member: string;
  /** Why each other member is not chosen. */
  readonly refused: Readonly<Record<string, string>>;
}

export async function planPlacement(project: string, group: string, body: NewInstance, signal?: AbortSignal): Promise<PlacementPlan> {
  const url = appendQuery('/1.0/x-plans/placement', { project, target: group || undefined });
  return (await client.call<PlacementPlan>('POST', url, { body, signal })).envelope.metadata;
}

/** Asks the scheduler where it would put the instance. @param group `@GROUP` or empty. Undefined: do not ask. */
export function usePlacement(request: NewInstance, group: string | undefined): UseQueryResult<PlacementPlan> {
  const { project } = useSession();
  // Cloud-init data has no effect on the placement, and may hold secrets that are still being typed.
  const config = Object.fromEntries(Object.entries(request.config ?? {}).filter(([key]) => !key.startsWith('cloud-init.')));
  const body = useSettled(JSON.stringify({ ...request, config }), 400);
  return useQuery({
    queryKey: ['placement', project, group, body],
    queryFn: ({ signal }) => planPlacement(project, group ?? '', JSON.parse(body) as NewInstance, signal),
    enabled: group !== undefined,
    placeholderData: keepPreviousData,
    retry: false,
  });
}

export function PlacementReasons({ plan: { data, error } }: { readonly plan: UseQueryResult<PlacementPlan> }): ReactNode {
  if (error) return <Notice tone="warning">{error.message}</Notice>;
  if (data === undefined) return <p className="muted">Asking the scheduler…</p>;
  return (
    <div className="placement" role="group" aria-label="Placement">
      {data.member === '' ? (
        <Notice tone="warning">No member can take this instance.</Notice>
      ) : (
        <p>
          It will be placed on <strong>{data.member}</strong>.
        </p>
      )}
      <ul className="hint">
        {Object.entries(data.refused).map(([member, reason]) => (
          <li key={member}>
            <strong>{member}</strong> {reason}
          </li>
        ))}
      </ul>
    </div>
  );
}
