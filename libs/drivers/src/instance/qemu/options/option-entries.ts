/** Options of QEMU's command line as keys and text values, which is how its configuration files have them. */
import { escaped, type Words } from './qemu-options.js';

export type Option = readonly [name: string] | readonly [name: string, value: string];
export type Entries = ReadonlyMap<string, string>;

/** The key of the first value, which may be written without it. */
const FIRST_KEYS: Readonly<Record<string, string>> = {
  ...{ '-machine': 'type', '-m': 'size', '-smp': 'cpus', '-boot': 'order', '-sandbox': 'enable', '-name': 'guest' },
  ...{ '-chardev': 'backend', '-fsdev': 'fsdriver', '-object': 'qom-type', '-device': 'driver', '-audiodev': 'driver' },
  ...{ '-netdev': 'type', '-tpmdev': 'type', '-numa': 'type' },
};

/** Files write the items of a list as `key.0`, `key.1`; these options repeat the key instead. */
const REPEATS_KEYS: ReadonlySet<string> = new Set(['-object', '-numa']);

/** Every option with its value. A word that belongs to no option stands alone. */
export function optionsIn(words: Words): Option[] {
  const options: Option[] = [];
  for (const word of words) {
    const last = options.at(-1);
    if (word.startsWith('-') || last?.length !== 1) options.push([word]);
    else options[options.length - 1] = [last[0], word];
  }
  return options;
}

/** A first value without a key, as the model in `-cpu`, has the empty key. */
export function entriesOf([name, value = '']: Option): Entries {
  const pairs = value.startsWith('{') ? flattened(parsedJson(value)) : listedPairs(name, value);
  const entries = new Map<string, string>();
  for (const [key, text] of pairs) entries.set(entries.has(key) && REPEATS_KEYS.has(name) ? `${key}.${entries.size}` : key, text);
  return entries;
}

/** As text, so that QEMU reads each value by the type of its property. */
export function optionWith(name: string, entries: Entries): Option {
  const parts = [...entries].map(([key, text]) => {
    if (key === '') return escaped(text);
    return `${REPEATS_KEYS.has(name) ? key.replace(/\.\d+$/, '') : key}=${escaped(text)}`;
  });
  return [name, parts.join(',')];
}

/** @param changes An empty value removes its key. */
export function withEntries(option: Option, changes: Entries): Option {
  if (changes.size === 0) return option;
  const entries = new Map(entriesOf(option));
  for (const [key, text] of changes) {
    if (text === '') entries.delete(key);
    else entries.set(key, text);
  }
  return optionWith(option[0], entries);
}

function listedPairs(name: string, value: string): (readonly [string, string])[] {
  // A comma within a value is written twice.
  const parts = (value.match(/(?:[^,]|,,)+/g) ?? []).map((part) => part.replaceAll(',,', ','));
  return parts.map((part, index) => {
    const at = part.indexOf('=');
    if (at >= 0) return [part.slice(0, at), part.slice(at + 1)];
    return index === 0 ? [FIRST_KEYS[name] ?? '', part] : [part, 'on'];
  });
}

function parsedJson(text: string): object {
  try {
    return JSON.parse(text) as object;
  } catch {
    // From raw.qemu. QEMU reports the mistake when it gets the option.
    return {};
  }
}

const flattened = (values: object, prefix = ''): (readonly [string, string])[] =>
  Object.entries(values).flatMap(([key, value]: [string, unknown]) => {
    if (typeof value === 'object' && value !== null) return flattened(value, `${prefix}${key}.`);
    const text = typeof value === 'boolean' ? (value ? 'on' : 'off') : typeof value === 'string' ? value : JSON.stringify(value);
    return [[`${prefix}${key}`, text] as const];
  });
