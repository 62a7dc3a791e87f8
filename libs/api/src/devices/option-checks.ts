import type { ConfigMap } from '../values/config-map.js';
import { quote } from '../values/go-text.js';
import { removalNote } from '../values/removed-keys.js';
import type { DeviceContext, Subject } from './device-context.js';

/** They decide which rules apply to the other options. */
const KIND_OPTIONS = ['type', 'nictype', 'gputype', 'network'];

/** Unknown options and options with wrong values, in order of names. */
export function optionError({ name, device, rules }: Subject, context: DeviceContext): string | undefined {
  const former = context.stored?.[name] ?? {};
  const stored = KIND_OPTIONS.every((option) => device[option] === former[option]) ? former : {};
  for (const option of Object.keys(rules).sort()) {
    if (device[option] && device[option] === stored[option]) continue;
    const error = rules[option]?.(device[option] ?? '');
    if (error !== undefined) return `Invalid value for device option ${quote(option)}: ${error}`;
  }
  const isFree = (option: string): boolean => option === 'type' || /^(user|initial)\./.test(option);
  const isSelector = (option: string): boolean =>
    (option === 'nictype' && (device.type === 'nic' || device.type === 'infiniband')) || (option === 'gputype' && device.type === 'gpu');
  const unknown = Object.keys(device)
    .sort()
    .find((option) => !Object.hasOwn(rules, option) && !isFree(option) && !isSelector(option));
  return unknown === undefined ? undefined : `Invalid device option ${quote(unknown)}${removalNote('device', unknown)}`;
}

export const isSame = (device: Readonly<ConfigMap>, other: Readonly<ConfigMap> = {}): boolean =>
  Object.keys({ ...device, ...other }).every((option) => device[option] === other[option]);
