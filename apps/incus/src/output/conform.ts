import type { Entry, Node } from './node.js';
import { untyped } from './node.js';
import type { ShapeName } from './shapes.js';
import { SHAPES } from './shapes.js';

/** A type in the notation of shapes.ts, for example `[]Instance`. */
export type TypeText = string;

export interface Field {
  /** JSON name. */
  readonly name: string;
  /** YAML name; `-` when it is not written there. */
  readonly yamlName: string;
  readonly type: TypeText;
  readonly omitEmpty: { readonly json: boolean; readonly yaml: boolean };
}

const ZERO_TIME = '0001-01-01T00:00:00Z';
const cache = new Map<string, readonly Field[]>();

function parseField(text: string): Field {
  const [, names, type, omit] = /^([^:]+):(.+?)(\?[jy]?)?$/.exec(text)!;
  const [name, yamlName] = names!.split('=') as [string, string | undefined];
  return {
    name,
    yamlName: yamlName ?? name,
    type: type!,
    omitEmpty: { json: omit === '?' || omit === '?j', yaml: omit === '?' || omit === '?y' },
  };
}

/** Fields of a record, those of embedded records included, in order. */
export function fieldsOf(shape: ShapeName): readonly Field[] {
  const known = cache.get(shape);
  if (known !== undefined) return known;
  const fields = SHAPES[shape]
    .split(' ')
    .flatMap((part) => (part.startsWith('<') ? fieldsOf(part.slice(1, -1) as ShapeName) : [parseField(part)]));
  cache.set(shape, fields);
  return fields;
}

export const isShape = (name: string): name is ShapeName => Object.hasOwn(SHAPES, name);

/** Decodes a JSON value as Go would decode it into the type, ready to be printed. */
export function conform(value: unknown, type: TypeText): Node {
  if (type.startsWith('*')) return value === null || value === undefined ? { kind: 'null' } : conform(value, type.slice(1));
  if (type.startsWith('[]')) return listNode(value, type.slice(2));
  if (type.startsWith('{}')) return mapNode(value, type.slice(2));
  switch (type) {
    case 's':
      return { kind: 'text', value: typeof value === 'string' ? value : '' };
    case 'b':
      return { kind: 'bool', value: value === true };
    case 'i':
      return { kind: 'integer', value: typeof value === 'bigint' || typeof value === 'number' ? value : 0 };
    case 'f':
      return { kind: 'float', value: typeof value === 'number' ? value : 0 };
    case 't':
      return { kind: 'time', value: typeof value === 'string' ? value : ZERO_TIME };
    case 'any':
      return untyped(value);
    default:
      return recordNode(value, type as ShapeName);
  }
}

function listNode(value: unknown, type: TypeText): Node {
  if (!Array.isArray(value)) return { kind: 'list', items: [], absent: true };
  return { kind: 'list', items: value.map((item) => conform(item, type)) };
}

function mapNode(value: unknown, type: TypeText): Node {
  if (typeof value !== 'object' || value === null) return { kind: 'map', entries: [], absent: true };
  return { kind: 'map', entries: Object.entries(value).map(([key, item]) => ({ key, node: conform(item, type) })) };
}

function recordNode(value: unknown, shape: ShapeName): Node {
  const source = (typeof value === 'object' && value !== null ? value : {}) as Record<string, unknown>;
  const entries = fieldsOf(shape).map((field): Entry => {
    const node = conform(source[field.name], field.type);
    return { key: field.name, yamlKey: field.yamlName, node, skip: skipOf(field, node) };
  });
  return { kind: 'map', ordered: true, entries };
}

function skipOf(field: Field, node: Node): Entry['skip'] {
  // To Go, an interface that holds 0 or false is not empty.
  if (field.type === 'any' && node.kind !== 'null') return undefined;
  const yaml = field.yamlName === '-' || (field.omitEmpty.yaml && isEmpty(node, 'yaml'));
  const json = field.omitEmpty.json && isEmpty(node, 'json');
  return yaml && json ? 'both' : yaml ? 'yaml' : json ? 'json' : undefined;
}

/** Structs are never empty to Go's JSON encoder, but are to its YAML encoder when all their fields are. */
function isEmpty(node: Node, format: 'json' | 'yaml'): boolean {
  switch (node.kind) {
    case 'null':
      return true;
    case 'bool':
      return !node.value;
    case 'integer':
    case 'float':
      return Number(node.value) === 0;
    case 'text':
      return node.value === '';
    case 'time':
      return format === 'yaml' && node.value === ZERO_TIME;
    case 'list':
      return node.items.length === 0;
    case 'map':
      if (!node.ordered) return node.entries.length === 0;
      return format === 'yaml' && node.entries.every((entry) => isEmpty(entry.node, format));
  }
}
