/** The value of QEMU's option `-cpu`: a model, and properties such as flags. */
import type { HostFlags } from './cpu-flags.js';

export interface CpuOption {
  readonly model: string;
  readonly properties: ReadonlyMap<string, string>;
}

/**
 * Reads every spelling of a flag into `on` or `off`; the last one wins. QEMU itself would let `+vmx` win over a later `vmx=off`, and
 * accepts only `NAME=VALUE` on arm64.
 */
export function parseCpuOption(text: string): CpuOption {
  const [model = '', ...parts] = text.split(',');
  const properties = new Map<string, string>();
  for (const part of parts) {
    const [, sign, name, value] = /^([+-]?)([^=]+)(?:=(.*))?$/.exec(part) ?? [];
    if (name === undefined) continue;
    // QEMU reads `_` as `-`. Order matters among aliases, so a repeated name moves to the end.
    const key = name.replaceAll('_', '-');
    properties.delete(key);
    properties.set(key, value ?? (sign === '-' ? 'off' : 'on'));
  }
  return { model, properties };
}

export const formatCpuOption = ({ model, properties }: CpuOption): string =>
  [model, ...[...properties].map(([name, value]) => `${name}=${value}`)].join(',');

/** Whether the VM gets the CPU of its host. */
export const isHostModel = (model: string): boolean => model === 'host' || model === 'max';

/**
 * The option that gives a resumed VM the flags that it had, and no more: with a flag that it gained here it could not migrate back.
 * @param booted The option of its last QEMU. @param flags Those that were on there.
 */
export function withSameFlags(booted: string, flags: readonly string[], { offered, known }: HostFlags): string {
  const { model, properties } = parseCpuOption(booted);
  const had = new Set(flags);
  // The previous QEMU may have been given a flag that the VM did not get, and that this version does not know.
  const kept = [...properties].filter(([name, value]) => known.has(name) || (value !== 'on' && value !== 'off'));
  const gained = offered.filter((flag) => !had.has(flag)).map((flag) => [flag, 'off'] as const);
  return formatCpuOption({ model, properties: new Map([...kept, ...gained]) });
}
