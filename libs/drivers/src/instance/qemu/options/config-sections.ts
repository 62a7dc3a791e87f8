import type { ConfigSection, QemuCommand } from '../../start-stages.js';
import { entriesOf, type Option, optionsIn, optionWith } from './option-entries.js';
import type { Words } from './qemu-options.js';
import { optionOf } from './raw-config.js';

/** The sections that stock Incus keeps in QEMU's configuration file, by their options. */
const GROUPS: ReadonlyMap<string, string> = new Map(
  ['machine', 'memory', 'smp-opts', 'boot-opts', 'global', 'numa', 'drive', 'chardev', 'fsdev', 'tpmdev', 'object', 'device'].map(
    (group) => [optionOf(group), group],
  ),
);

/** @param words Without QEMU's own name. */
export function splitCommand(words: Words): QemuCommand {
  const options = optionsIn(words);
  return {
    words: options.filter((option) => sectionOf(option) === undefined).flat(),
    sections: options.flatMap((option) => sectionOf(option) ?? []),
  };
}

/** As QEMU's configuration files and `raw.qemu.conf` have them. @param words Without QEMU's own name. */
export const configText = (words: Words): string =>
  splitCommand(words)
    .sections.map(({ name, entries }) =>
      [`[${name}]`, ...Object.entries(entries).map(([key, value]) => `${key} = "${value}"`), ''].join('\n'),
    )
    .join('\n');

/**
 * The sections come first, as on stock: `-set` and `-device` among the words refer to them.
 * @param before What {@link splitCommand} got: options that are still the same stay as they were written.
 */
export function joinCommand({ words, sections }: QemuCommand, before: Words): Words {
  const known = new Map<string, Words>();
  for (const option of optionsIn(before)) {
    const section = sectionOf(option);
    if (section !== undefined) known.set(textOf(section), option);
  }
  return [...sections.flatMap((section) => known.get(textOf(section)) ?? optionOfSection(section)), ...words];
}

const textOf = ({ name, entries }: ConfigSection): string =>
  JSON.stringify([name, Object.entries(entries).toSorted(([a], [b]) => (a < b ? -1 : 1))]);

function sectionOf(option: Option): ConfigSection | undefined {
  const group = GROUPS.get(option[0]);
  if (group === undefined) return undefined;
  const { id, ...entries } = Object.fromEntries(entriesOf(option));
  // `-global DRIVER.PROPERTY=VALUE`
  const [key, value] = Object.entries(entries)[0] ?? ['', ''];
  const [, driver, property] = group === 'global' ? (/^(.*)\.([^.]+)$/.exec(key) ?? []) : [];
  if (driver !== undefined && property !== undefined) return { name: group, entries: { driver, property, value } };
  return { name: id === undefined ? group : `${group} "${id}"`, entries };
}

function optionOfSection({ name, entries }: ConfigSection): Option {
  const [, group = '', id] = /^\s*([\w-]+)(?:\s+"([^"]*)")?\s*$/.exec(name) ?? [];
  // Stock leaves out entries without a value.
  const values = Object.entries(id === undefined ? entries : { ...entries, id }).filter(([, value]) => value !== '');
  return optionWith(optionOf(group), new Map(values));
}
