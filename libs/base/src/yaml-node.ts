import { editDistance } from './edit-distance.js';
import { invalid } from './fault.js';

/** A value of a YAML document. Aliases are the very node they stand for, and merge keys are merged. */
export type YamlNode = YamlScalar | YamlList | YamlMap;

interface Placed {
  /** Where it begins in the document. */
  readonly at: number;
  /** What it takes to write it out, with everything that aliases repeat in it. */
  weight: number;
  /** As written, such as `!reset`. */
  readonly tag?: string;
}

export interface YamlScalar extends Placed {
  readonly kind: 'scalar';
  readonly text: string;
  /** Written without quotes and tag: whoever reads it decides whether it is a text, a number, a truth value or nothing. */
  readonly plain: boolean;
}

export interface YamlList extends Placed {
  readonly kind: 'list';
  readonly items: YamlNode[];
}

export interface YamlMap extends Placed {
  readonly kind: 'map';
  /** In order. Of a key that is given twice, the last one counts. */
  entries: YamlEntry[];
}

export interface YamlEntry {
  readonly key: YamlNode;
  readonly value: YamlNode;
  /** An anchor is defined on the value or inside it. */
  readonly hasAnchor?: boolean;
}

export interface YamlDocument {
  /** Undefined where there is nothing but comments. */
  readonly root: YamlNode | undefined;
  /** Line of a node, from 1. */
  lineOf(node: YamlNode): number;
}

/** From 1. Any of the three line ends counts. */
export function lineAt(text: string, end: number): number {
  let line = 1;
  for (let at = 0; at < end; at++) {
    const char = text[at];
    if (char === '\n' || (char === '\r' && text[at + 1] !== '\n')) line++;
  }
  return line;
}

/** The words of YAML 1.1 for truth values: where one is expected, all of them count, and elsewhere they are texts. */
const TRUE: ReadonlySet<string> = new Set('y Y yes Yes YES true True TRUE on On ON'.split(' '));
const FALSE: ReadonlySet<string> = new Set('n N no No NO false False FALSE off Off OFF'.split(' '));
const NULL: ReadonlySet<string> = new Set(['', '~', 'null', 'Null', 'NULL']);

/** Undefined for what is no truth value, such as `"yes"` in quotes. */
export function truthOf({ text, plain }: Pick<YamlScalar, 'text' | 'plain'>): boolean | undefined {
  if (!plain) return undefined;
  return TRUE.has(text) ? true : FALSE.has(text) ? false : undefined;
}

/** Nothing at all, or a word for it. */
export const isNull = (node: YamlNode | undefined): boolean =>
  node === undefined || (node.kind === 'scalar' && node.plain && NULL.has(node.text));

/** @throws Fault `invalid` for a list or a map */
export function keyTextOf(document: YamlDocument, key: YamlNode): string {
  if (key.kind !== 'scalar') throw invalid(`line ${document.lineOf(key)}: a ${key.kind} cannot be used as a key`);
  return key.text;
}

/**
 * The entries of a map with fixed fields, without those that only hold anchors: `common: &base …`. An unknown key that resembles a
 * missing field stays, to be refused as misspelt.
 */
export function withoutAnchorHolders(entries: readonly YamlEntry[], fields: readonly string[]): YamlEntry[] {
  const nameOf = ({ key }: YamlEntry): string => (key.kind === 'scalar' ? key.text : '');
  const missing = fields.filter((field) => !entries.some((entry) => nameOf(entry) === field));
  const isMisspelt = (name: string): boolean => missing.some((field) => editDistance(name, field) <= (field.length > 4 ? 2 : 1));
  return entries.filter((entry) => entry.hasAnchor !== true || fields.includes(nameOf(entry)) || isMisspelt(nameOf(entry)));
}

/**
 * Lists and maps of texts as they were written; undefined for null. For documents whose fields say by themselves what they are:
 * a release `12.10` must not become `12.1`.
 *
 * @throws Fault `invalid` for keys that cannot be one here
 */
export function textsOf(document: YamlDocument, node: YamlNode | undefined = document.root): unknown {
  if (node === undefined || isNull(node)) return undefined;
  if (node.kind === 'scalar') return node.text;
  if (node.kind === 'list') return node.items.map((item) => textsOf(document, item));
  const entries = node.entries.map(({ key, value }) => [keyTextOf(document, key), textsOf(document, value)] as const);
  if (entries.some(([key]) => key === '__proto__')) throw invalid('__proto__ is not allowed as a key');
  return Object.fromEntries(entries);
}
