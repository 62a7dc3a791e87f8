import { messageOf } from '@incus/base/fault.js';
import type { InstanceTypeName } from '../instances/instance.js';
import type { ConfigMap } from '../values/config-map.js';
import { parseBitSize } from '../values/units.js';
import { type Check, oneOf, optional } from '../values/value-checks.js';
import { type KeyRules, safe } from '../values/key-rules.js';

/** Bursts above the limits of a NIC, and its queueing discipline. */

const DIRECTIONS = ['ingress', 'egress'] as const;
type Direction = (typeof DIRECTIONS)[number];

const optionsOf = (part: string): string[] => [...DIRECTIONS, 'max'].map((direction) => `limits.${direction}.${part}`);

export const NIC_BURST_OPTIONS: readonly string[] = [...optionsOf('bucket'), ...optionsOf('burst')];

/** The kernel counts bytes in 32 bits, and OVN whole kilobits. */
const isBurstSize: Check = (value) => {
  try {
    const bits = parseBitSize(value);
    return bits >= 1000 && bits < 8 * 2 ** 32 ? undefined : 'Must be between 1kbit and 34Gbit';
  } catch (error) {
    return messageOf(error);
  }
};

/** Those that need no parameters and have no classes. A tenant must not make the host load any other module. */
const DISCIPLINES = [
  ...['bfifo', 'cake', 'codel', 'dualpi2', 'fq', 'fq_codel', 'fq_pie', 'hhf', 'noqueue'],
  ...['pfifo', 'pfifo_fast', 'pfifo_head_drop', 'pie', 'sfb', 'sfq'],
];

const rulesFor = (options: readonly string[]): KeyRules =>
  Object.fromEntries(options.map((option) => [option, safe(optional(isBurstSize))]));

/** OVN has no rate for bursts. */
export const BUCKET_RULES = rulesFor(optionsOf('bucket'));

/** For NICs whose host side the kernel shapes. */
export const QUEUE_RULES: KeyRules = {
  ...rulesFor(NIC_BURST_OPTIONS),
  'queue.discipline': safe(optional(oneOf(...DISCIPLINES))),
  'queue.discipline.attach': safe(optional(oneOf('queue', 'root'))),
};

const textOf = (nic: Readonly<ConfigMap>, direction: Direction, suffix = ''): string =>
  nic[`limits.max${suffix}`] || nic[`limits.${direction}${suffix}`] || '';

/** In bits; 0 for an option that is not set. `limits.max.*` sets both directions. */
export const nicBurst = (nic: Readonly<ConfigMap>, direction: Direction): { readonly bits: number; readonly bucketBits: number } => ({
  bits: parseBitSize(textOf(nic, direction, '.burst')),
  bucketBits: parseBitSize(textOf(nic, direction, '.bucket')),
});

/** @param nic Each of its options is valid by itself. @param needsRate False for OVN. */
export function burstError(nic: Readonly<ConfigMap>, needsRate: boolean): string | undefined {
  for (const direction of DIRECTIONS) {
    const { bits, bucketBits } = nicBurst(nic, direction);
    if (bits + bucketBits === 0) continue;
    const sustained = parseBitSize(textOf(nic, direction));
    if (sustained === 0) return `The ${direction} burst limit requires a matching sustained limit`;
    if (bucketBits === 0) return `The ${direction} burst rate requires a matching burst bucket`;
    if (needsRate && bits === 0) return `The ${direction} burst bucket requires a matching burst rate`;
    if (needsRate && bits < sustained) return `The ${direction} burst rate must be higher than the sustained limit`;
  }
  return undefined;
}

export function disciplineError(nic: Readonly<ConfigMap>, instanceType: InstanceTypeName): string | undefined {
  const { 'queue.discipline': discipline, 'queue.discipline.attach': attach } = nic;
  if (attach && !discipline) return 'The queuing discipline attachment requires a queuing discipline';
  if (attach && instanceType === 'container') return 'The queuing discipline attachment cannot be applied to containers';
  if (textOf(nic, 'ingress') === '') return undefined;
  if (attach === 'queue') return 'The queuing discipline cannot be attached per queue when an ingress limit is set';
  return discipline === 'noqueue' ? 'An ingress limit needs a queue: choose a different queue.discipline' : undefined;
}
