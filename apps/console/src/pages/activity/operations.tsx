import { useQuery, type UseQueryResult } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import type { EndedOperation, Operation } from '@incus/api/server/operation.js';
import { isFinalStatus } from '@incus/api/values/envelope.js';
import { appendQuery, type Query } from '@incus/client/calls.js';
import { FetchClient } from '@incus/client/fetch-client.js';
import { loginHeaders } from '../../api/login.js';
import { useApi } from '../../api/queries.js';
import { progressOf } from '../../api/requests.js';
import { entityOf } from '../../text/entities.js';
import { EntityLink } from '../../ui/link.js';

/** `GET /1.0/operations`: by status. */
export type OperationGroups = Readonly<Record<string, readonly Operation[]>>;

/** @param project Undefined: all projects. */
export const scopeOf = (project: string | undefined): Query => (project === undefined ? { 'all-projects': true } : { project });

export const useOperations = (project: string | undefined): UseQueryResult<OperationGroups> =>
  useApi(appendQuery('/1.0/operations', { recursion: 1, ...scopeOf(project) }), { allowsStale: true });

export interface History {
  readonly rows: readonly EndedOperation[];
  /** The server's warnings about members that did not answer. As notifications they would return at every poll. */
  readonly gaps: readonly string[];
}

/** Every member searches its files for this, so it is not asked again at every event. */
export function useHistory(query: Query, everyMs: number | false): UseQueryResult<History> {
  const url = appendQuery('/1.0/x-operations', query);
  return useQuery({
    queryKey: ['ended-operations', url],
    queryFn: async ({ signal }) => {
      const gaps: string[] = [];
      const client = new FetchClient({ headers: loginHeaders, onWarning: (text) => gaps.push(text) });
      return { rows: (await client.getEvenIfStale<EndedOperation[]>(url, { signal })).value, gaps };
    },
    refetchInterval: everyMs,
    meta: { refresh: 'actions' },
  });
}

/** The newest first. Tokens are operations too, but no work. */
export const runningOf = (groups: OperationGroups): Operation[] =>
  Object.values(groups)
    .flat()
    .filter((operation) => operation.class !== 'token' && !isFinalStatus(operation.status_code))
    .toSorted((a, b) => Date.parse(b.created_at) - Date.parse(a.created_at));

/** Empty if the operation reports none. */
export const progressDetailOf = (operation: Operation): string => progressOf(operation).slice(operation.description.length + 2);

/** Shortens the fingerprint that stands for a client certificate. */
export const userOf = (protocol: string, name: string): string => (protocol === 'tls' ? name.slice(0, 12) : name);

const SHOWN_MAX = 3;

/** Links to the objects of an operation. @param project For URLs that name none. */
export function Resources({ operation, project }: { readonly operation: Operation; readonly project?: string | undefined }): ReactNode {
  const urls = [...new Set(Object.values(operation.resources ?? {}).flat())];
  // Incus lists a container under two URLs.
  const linked = urls.filter((url) => entityOf(url).page !== undefined);
  // The name of a snapshot or backup includes that of its instance.
  const known = linked.filter((url) => !linked.some((other) => other.startsWith(`${url.split('?')[0]}/`)));
  if (known.length === 0) return null;
  return (
    <span className="chips">
      {known.slice(0, SHOWN_MAX).map((url) => (
        <EntityLink key={url} url={url.includes('project=') ? url : appendQuery(url, { project: project || undefined })} />
      ))}
      {known.length > SHOWN_MAX && <span className="muted">and {known.length - SHOWN_MAX} more</span>}
    </span>
  );
}
