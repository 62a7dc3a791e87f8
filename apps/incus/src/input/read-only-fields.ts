/** `show` prints more fields than `edit` can change. An edit of one of those must not look as if it had worked. */
import { isNull, keyTextOf, type YamlNode } from '@incus/base/yaml-node.js';
import { Mistake } from '../cli/mistake.js';
import { fieldsOf } from '../output/conform.js';
import { quoted } from '../output/go-text.js';
import type { ShapeName } from '../output/shapes.js';
import { printWarning } from '../output/stdio.js';

/** They say which object a text was made from. */
const NAMES = ['name', 'server_name', 'listen_address', 'fingerprint'];
/** They change by themselves, so a saved file may have older values. */
const STATE =
  /_at$|^(used_by|status|status_code|message|size|locations?|cached|database|url|managed|expanded_\w+|environment|a(pi|uth)(_\w+)?)$/;
/** State fields that users may try to edit. A change of one prints a warning. */
const TEMPTING = /^(status|location|expanded_\w+)$/;

const RENAME = 'Leave the name as it is, and use the command "rename" where there is one';
const WAYS: Readonly<Record<string, string>> = {
  name: RENAME,
  server_name: RENAME,
  aliases: 'Use "incus image alias"',
  expanded_config: 'Change "config" instead',
  expanded_devices: 'Change "devices" instead',
};

/** The top-level fields of a text, each in a form that is the same for all spellings of its value. */
export type Fields = ReadonlyMap<string, string>;

export async function fieldsIn(text: string): Promise<Fields> {
  const { parseYaml } = await import('@incus/base/yaml-document.js');
  const document = parseYaml(text);
  const entriesOf = (node: YamlNode | undefined): [string, string][] =>
    node?.kind === 'map' ? node.entries.map(({ key, value }) => [keyTextOf(document, key), canonical(value)]) : [];
  function canonical(node: YamlNode | undefined): string {
    if (node === undefined || isNull(node)) return '';
    if (node.kind !== 'map' && node.kind !== 'list') return node.text;
    const parts =
      node.kind === 'list'
        ? node.items.map(canonical)
        : entriesOf(node)
            .map((entry) => JSON.stringify(entry))
            .sort();
    return parts.length === 0 ? '' : JSON.stringify(parts);
  }
  // The name of a snapshot is shown with or without its parent.
  return new Map(entriesOf(document.root).map(([field, value]) => [field, field === 'name' ? value.replace(/^.*\//, '') : value]));
}

export function readOnlyFields(written: Fields, whole: ShapeName, put: ShapeName): string[] {
  const has = (shape: ShapeName, field: string): boolean => fieldsOf(shape).some(({ yamlName }) => yamlName === field);
  // In a request, `stateful` only says how to restore a snapshot.
  const isIdle = (field: string): boolean => field === 'stateful' && written.get(field) === 'true' && !written.get('restore');
  return [...written.keys()].filter((field) => has(whole, field) && (!has(put, field) || isIdle(field)));
}

export interface Comparison {
  readonly written: Fields;
  readonly stored: Fields;
  readonly readOnly: readonly string[];
}

const changedIn = ({ written, stored }: Comparison): string[] =>
  [...written].flatMap(([field, value]) => (value === (stored.get(field) ?? '') ? [] : field));

const refusal = (field: string): Mistake =>
  new Mistake(`The field ${quoted(field)} is read-only. Nothing was changed`, { label: WAYS[field] ?? 'Undo its change, or leave it out' });

/** For the text of an editor, in which every difference is the user's. */
export function checkEdited(comparison: Comparison): void {
  const field = changedIn(comparison).find((one) => comparison.readOnly.includes(one));
  if (field !== undefined) throw refusal(field);
}

/** For a file, which may be old, or show a different object that is to be copied. It refuses only what must be an edit of this one. */
export function checkPiped(comparison: Comparison): void {
  const { written, stored, readOnly } = comparison;
  // Templates leave texts empty.
  const isBlank = (field: string): boolean => written.get(field) === '' && stored.get(field)?.startsWith('[') !== true;
  const dropped = changedIn(comparison).filter((field) => readOnly.includes(field) && !isBlank(field));
  // The other fields of a different object differ as a matter of course.
  const name = dropped.find((field) => field === 'project') ?? dropped.find((field) => NAMES.includes(field));
  if (name !== undefined) return warn(name);
  const edited = dropped.find((field) => !STATE.test(field));
  if (edited !== undefined) throw refusal(edited);
  for (const field of dropped) if (TEMPTING.test(field)) warn(field);
}

const warn = (field: string): void => printWarning(`The field ${quoted(field)} is read-only, and keeps its value`);
