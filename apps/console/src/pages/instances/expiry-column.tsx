import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';
import type { Column } from '../../ui/table.js';
import { None, Time } from '../../ui/values.js';

/** Instances without a deadline come last. */
export const expiryOrder = ({ expires_at: deadline }: InstanceSummary): number =>
  deadline === undefined ? Number.MAX_SAFE_INTEGER : Date.parse(deadline);

export const hasDeadlines = (rows: readonly InstanceSummary[]): boolean => rows.some(({ expires_at }) => expires_at !== undefined);

/** For lists in which an instance has a deadline. */
export const EXPIRY_COLUMN: Column<InstanceSummary> = {
  title: 'Expires',
  width: '124px',
  isMinor: true,
  sortBy: expiryOrder,
  cell: ({ expires_at: deadline }) => (deadline === undefined ? <None /> : <Time value={deadline} />),
};
