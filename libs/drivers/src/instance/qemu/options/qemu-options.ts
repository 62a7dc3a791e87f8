import type { QemuObject } from '../guest-agents.js';

/** One word of QEMU's command line: an option, or what it is given. */
export type Words = readonly string[];

/** For options that take JSON, where no text can add another option. */
export const json = (option: '-object' | '-blockdev' | '-netdev', value: QemuObject): Words => [option, JSON.stringify(value)];

/** Within the older form `kind,name=value,…`, a comma is written twice. */
export const escaped = (text: string): string => text.replaceAll(',', ',,');

/** The older form, for options that take nothing else. @param kind What comes first, without a name. */
export function listed(option: string, kind: string, values: Readonly<Record<string, unknown>>): Words {
  const pairs = Object.entries(values).flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${escaped(textOf(value))}`]));
  return [option, [...(kind === '' ? [] : [escaped(kind)]), ...pairs].join(',')];
}

function textOf(value: unknown): string {
  if (typeof value === 'boolean') return value ? 'on' : 'off';
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'bigint') return String(value);
  throw new TypeError('QEMU takes text, numbers and booleans here');
}

/** A character device as QEMU's own configuration files have it: `{ backend: 'socket', id: 'x', path: '/y' }`. */
export function chardev({ backend, ...rest }: QemuObject): Words {
  return listed('-chardev', textOf(backend), rest);
}

/** Never as JSON: QEMU creates those devices last, after the ones of `raw.qemu`, which need our buses and must not take our slots. */
export function device({ driver, ...rest }: QemuObject): Words {
  return listed('-device', textOf(driver), rest);
}
