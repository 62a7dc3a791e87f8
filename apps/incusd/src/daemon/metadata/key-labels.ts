import { DEVICE_LABELS, INSTANCE_LABELS } from './labels/instance-labels.js';
import { IP_LABELS, NETWORK_LABELS, STORAGE_LABELS } from './labels/resource-labels.js';
import { PROJECT_LABELS, SERVER_LABELS } from './labels/server-labels.js';

/** A name means the same in every kind of object. A test fails for a key without a label, and for a label without a key. */
export const LABELS: Readonly<Record<string, string>> = {
  ...INSTANCE_LABELS,
  ...DEVICE_LABELS,
  ...NETWORK_LABELS,
  ...STORAGE_LABELS,
  ...PROJECT_LABELS,
  ...SERVER_LABELS,
};

export function labelOf(name: string): string | undefined {
  if (Object.hasOwn(LABELS, name)) return LABELS[name];
  const [, prefix = '', rest = ''] = /^(ipv4|ipv6|volume)\.(.+)$/.exec(name) ?? [];
  if (prefix === 'volume') return LABELS[rest] && `Volumes: ${LABELS[rest]}`;
  return IP_LABELS[rest] && `${prefix.replace('ip', 'IP')} ${IP_LABELS[rest]}`;
}
