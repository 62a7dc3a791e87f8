import { parseYaml } from '@incus/base/yaml-document.js';
import { textsOf, truthOf, withoutAnchorHolders } from '@incus/base/yaml-node.js';
import { formatYaml } from '@incus/base/yaml-text.js';

/** The fields of an object that a user may write. */
export type Draft = Readonly<Record<string, unknown>>;

/** The keys of maps are sorted, so that a diff shows only what changed. */
export const yamlOf = (draft: Draft): string =>
  formatYaml(Object.fromEntries(Object.entries(draft).map(([key, value]) => [key, ordered(value)])));

function ordered(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([key, inner]) => [key, ordered(inner)]));
}

/**
 * Reads what the user made of `yamlOf(original)`. Values stay text as they were typed, so `1.10` is not `1.1`, except in fields that
 * are booleans in the original. A field that was deleted becomes empty.
 * @throws Error that names the line or the field
 */
export function draftOf(text: string, original: Draft): Draft {
  const document = parseYaml(text);
  const { root } = document;
  if (root?.kind !== 'map') throw new Error(`Expected a map with the fields ${Object.keys(original).join(', ')}`);
  const fields = textsOf(document, { ...root, entries: withoutAnchorHolders(root.entries, Object.keys(original)) }) as Draft;
  const unknown = Object.keys(fields).find((name) => !Object.hasOwn(original, name));
  if (unknown !== undefined) throw new Error(`Unknown field "${unknown}". Use ${Object.keys(original).join(', ')}`);
  return Object.fromEntries(Object.entries(original).map(([name, was]) => [name, fieldOf(name, fields[name], was)]));
}

const kindOf = (value: unknown): string =>
  Array.isArray(value) ? 'list' : typeof value === 'object' ? 'map' : typeof value === 'string' ? 'text' : typeof value;

const EMPTY: Readonly<Record<string, unknown>> = { list: [], map: {}, text: '', boolean: false };

function fieldOf(name: string, value: unknown, was: unknown): unknown {
  if (was === null || was === undefined) return value ?? was;
  const kind = kindOf(was);
  if (value === undefined) return EMPTY[kind];
  const typed = kind === 'boolean' && typeof value === 'string' ? truthOf({ text: value, plain: true }) : value;
  if (kindOf(typed) !== kind) throw new Error(`The field "${name}" must be ${kind === 'boolean' ? 'true or false' : `a ${kind}`}`);
  return typed;
}
