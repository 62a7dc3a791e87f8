import type { Instance } from '@incus/api/instances/instance.js';
import type { May } from '../../../api/session.js';
import { spaced } from '../../../text/quantities.js';

/** What each tab of an instance's page gets. */
export interface TabProps {
  readonly instance: Instance;
  /** With the roles on this one instance. */
  readonly may: May;
}

export function limitsOf({ type, expanded_config: config = {} }: Instance): Record<'CPUs' | 'Memory', string> {
  const isVm = type === 'virtual-machine';
  return {
    CPUs: config['limits.cpu'] ?? (isVm ? '1' : 'No limit'),
    Memory: spaced(config['limits.memory'] ?? (isVm ? '1GiB' : 'No limit')),
  };
}

/** The options of a form's field "Expires", in days. */
export const EXPIRIES = [
  { value: '1', label: 'After a day' },
  { value: '7', label: 'After a week' },
  { value: '30', label: 'After 30 days' },
];

export const daysFromNow = (days: string): string => new Date(Date.now() + Number(days) * 86_400_000).toISOString();
