import type { Operation } from '@incus/api/server/operation.js';
import { quote } from '@incus/api/values/go-text.js';
import { isTimestamp } from '@incus/api/values/time.js';
import { invalid } from '@incus/base/fault.js';

const LIMIT_MAX = 1000;
const STATUSES: readonly string[] = ['success', 'failure', 'cancelled'];

export interface HistoryQuery {
  readonly limit: number;
  /** In lower case. Empty: any. */
  readonly status: string;
  /** Only operations whose {@link positionOf} is lower. */
  readonly before: string | undefined;
}

/** Orders the operations of all members by their ends. */
export const positionOf = ({ updated_at, id }: Operation): string => `${updated_at}/${id}`;

export const latest = <T extends Operation>(operations: readonly T[], limit: number): T[] =>
  operations.toSorted((a, b) => (positionOf(a) < positionOf(b) ? 1 : -1)).slice(0, limit);

/** @throws Fault `invalid` */
export function historyQueryIn(query: URLSearchParams): HistoryQuery {
  const [limit, status, before] = [query.get('limit') ?? '100', query.get('status') ?? '', query.get('before')];
  if (!/^[1-9]\d*$/.test(limit) || Number(limit) > LIMIT_MAX)
    throw invalid(`Invalid limit ${quote(limit)}: use a number from 1 to ${LIMIT_MAX}`);
  if (status !== '' && !STATUSES.includes(status)) throw invalid(`Invalid status ${quote(status)}: use one of ${STATUSES.join(', ')}`);
  return { limit: Number(limit), status, before: before === null ? undefined : positionIn(before) };
}

function positionIn(text: string): string {
  const [, time = '', id = ''] = /^(\d{4}-\d\d-\d\d(?:T[\d:.]+(?:Z|[+-]\d\d:\d\d))?)(?:\/([\w-]+))?$/.exec(text) ?? [];
  if (Number.isNaN(Date.parse(time)) || !isTimestamp(`${time.slice(0, 10)}T00:00:00Z`))
    throw invalid(`Invalid time ${quote(text)}: use the form 2026-05-01T12:00:00Z`);
  return `${new Date(time).toISOString()}/${id}`;
}
