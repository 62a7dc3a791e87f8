/** What a form needs to know of a key. Whatever its check can tell is found by trying, so that the two cannot differ. */
import type { KeyReference, MetadataConfigKey } from '@incus/api/server/metadata.js';
import type { Check } from '@incus/api/values/value-checks.js';
import type { NamingCheck } from '@incus/api/values/key-references.js';
import { labelOf } from './key-labels.js';

type KeyForm = Pick<MetadataConfigKey, 'x_choices' | 'x_format' | 'x_label' | 'x_reference' | 'x_unit'>;

const NONSENSE = '?';

/** A form offers objects only where the value is nothing but their names. */
function offeredObjects({ references: [reference] = [] }: NamingCheck): KeyReference | undefined {
  if (reference === undefined || reference.separator !== undefined) return undefined;
  const { kind, list = false } = reference;
  return kind === 'instance' || kind === 'integration' || kind === 'member' ? undefined : { kind, list };
}

/** Of keys whose check cannot tell. */
export const UNITS: Readonly<Record<string, KeyForm['x_unit']>> = {
  'backups.drill.timeout': 'seconds',
  'boot.autostart.delay': 'seconds',
  'boot.host_shutdown_timeout': 'seconds',
  'cluster.cold_start_wait': 'seconds',
  'cluster.healing_threshold': 'seconds',
  'cluster.offline_threshold': 'seconds',
  'cluster.rebalance.interval': 'minutes',
  'core.shutdown_timeout': 'minutes',
  'images.auto_update_interval': 'hours',
  'images.remote_cache_expiry': 'days',
  'limits.egress': 'bits',
  'limits.ingress': 'bits',
};

const TEXT =
  /^(raw\.(?!mount)|cloud-init\.|initial\.secureboot\.)|(scriptlet|notes|[_.](cert|key)|provider\.environment)$|^ingress\.routes\..*\.(backend_ca|headers|password)$|^security\.syscalls\.(allow|deny|\w+list)$/;

export function formOf(name: string, check: Check): KeyForm {
  const refusal = check(NONSENSE);
  const takes = (...values: string[]): boolean => refusal !== undefined && values.every((value) => check(value) === undefined);
  const choices = /^Invalid value "\?" \(not one of \[(.*)\]\)$/.exec(refusal ?? '')?.[1];
  // A key that also takes words or other units needs a text field.
  const isOnlySize = takes('2GiB') && !takes('true') && !takes('500iops');
  const form: { [Field in keyof KeyForm]: KeyForm[Field] | undefined } = {
    x_choices: choices?.split(' ').filter(Boolean),
    x_format: TEXT.test(name) ? 'text' : takes('0 3 * * *', '@daily') ? 'schedule' : takes('1y 2H') && !takes('a b') ? 'expiry' : undefined,
    x_label: labelOf(name),
    x_reference: offeredObjects(check),
    x_unit: UNITS[name] ?? (takes('word') ? undefined : isOnlySize ? 'bytes' : takes('100Mbit') ? 'bits' : undefined),
  };
  return Object.fromEntries(Object.entries(form).filter(([, value]) => value !== undefined));
}
