import { invalid } from '@incus/base/fault.js';
import { entriesOf, type Option, optionsIn, optionWith, withEntries } from './option-entries.js';
import type { Words } from './qemu-options.js';

/** A part of `raw.qemu.conf`: what is to be different about one option of QEMU. */
export interface Section {
  /** Such as `device`. */
  readonly group: string;
  readonly id: string | undefined;
  /** Which one, among several of the same name. */
  readonly index: number;
  /** An empty value removes the property. */
  readonly entries: Map<string, string>;
}

const HEADER = /^\[\s*([\w-]+)(?:\s+"([^"]*)")?\s*\](?:\[(\d+)\])?$/;
const ENTRY = /^([^=\s][^=]*?)\s*=\s*(.*)$/;

/** @throws Fault `invalid` naming the line */
export function parseRawConfig(text = ''): readonly Section[] {
  const sections: Section[] = [];
  for (const line of withOwnIds(text)
    .split('\n')
    .map((one) => one.trim())) {
    if (line === '' || line.startsWith('#')) continue;
    const [, group, id, index = '0'] = HEADER.exec(line) ?? [];
    if (group !== undefined) {
      sections.push({ group, id, index: Number(index), entries: new Map() });
      continue;
    }
    const [, key, value = ''] = ENTRY.exec(line) ?? [];
    const section = sections.at(-1);
    if (key === undefined || section === undefined)
      throw invalid(
        `Invalid raw.qemu.conf: expected ${section === undefined ? 'a section such as [device "qemu_gpu"]' : 'key = value'}, got: ${line}`,
      );
    section.entries.set(key, /^".*"$/.test(value) ? value.slice(1, -1).replace(/\\(["\\])/g, '$1') : value);
  }
  return sections;
}

/** Profiles that were written for LXD name the devices of the configuration with its prefix. */
export const withOwnIds = (text: string): string => text.replace(/\bdev-lxd_/g, 'dev-incus_');

/** Names in QEMU's configuration files that differ from those of its options. */
const OPTIONS: Readonly<Record<string, string>> = { memory: '-m', 'smp-opts': '-smp', 'boot-opts': '-boot' };
export const optionOf = (group: string): string => OPTIONS[group] ?? `-${group}`;

/** A whole global property, or a drive that is no firmware, is an addition whatever its index. */
const isAddition = ({ group, entries }: Section): boolean =>
  (group === 'global' && ((entries.has('driver') && entries.has('property')) || [...entries.keys()].some((key) => key.includes('.')))) ||
  (group === 'drive' && (entries.get('if') ?? 'pflash') !== 'pflash');

/** Applies `raw.qemu.conf` to the command line. A section without entries removes the option, a new one adds it. */
export function withRawConfig(words: Words, sections: readonly Section[]): Words {
  if (sections.length === 0) return words;
  const options: (Option | undefined)[] = optionsIn(words);
  // Indexes count the options as they were: removing one does not renumber the others.
  const places = new Map<string, number>();
  const keyOf = (name: string, id: string | undefined, index: number): string => JSON.stringify([name, id, index]);
  for (const [at, option] of optionsIn(words).entries()) {
    const id = entriesOf(option).get('id');
    let index = 0;
    while (places.has(keyOf(option[0], id, index))) index++;
    places.set(keyOf(option[0], id, index), at);
  }
  for (const section of sections) {
    const { group, id, index, entries } = section;
    const [name, key] = [optionOf(group), keyOf(optionOf(group), id, index)];
    const at = (id === undefined && isAddition(section) ? undefined : places.get(key)) ?? options.length;
    if (!places.has(key)) places.set(key, at);
    const before = options[at] ?? optionWith(name, new Map(id === undefined ? [] : [['id', id]]));
    const after = entries.size === 0 ? undefined : withEntries(before, entries);
    // A section whose entries were all removed is gone too.
    options[at] = after !== undefined && [...entriesOf(after).keys()].some((one) => one !== 'id') ? after : undefined;
  }
  return options.flatMap((option) => option ?? []);
}
