import { MAP_KEYS_MAX } from '@incus/api/values/config-map.js';
import type { ImageMetadata, ImageMetadataTemplate } from '@incus/api/images/image-metadata.js';
import { invalid, messageOf } from '@incus/base/fault.js';
import { decodeText } from '@incus/base/text-encoding.js';
import { parseYaml } from '@incus/base/yaml-document.js';
import { isNull, keyTextOf, truthOf, type YamlDocument, type YamlMap, type YamlNode } from '@incus/base/yaml-node.js';

/** A `metadata.yaml` with null for what it does not say: clients are shown the difference. */
export interface WrittenMetadata extends Omit<ImageMetadata, 'properties' | 'templates'> {
  readonly properties: Record<string, string> | null;
  readonly templates: Record<string, WrittenTemplate | null> | null;
}

export interface WrittenTemplate extends Omit<ImageMetadataTemplate, 'when' | 'properties'> {
  readonly when: string[] | null;
  readonly properties: Record<string, string> | null;
}

/**
 * Reads a `metadata.yaml`. YAML 1.1, as the contract's: `yes` is a truth value, and a number where text is expected
 * keeps its spelling (a release `12.10` must not become `12.1`). Unknown keys are ignored, missing ones empty.
 *
 * @throws Fault `invalid` for text that is no such document
 */
export function parseMetadataYaml(file: string | Uint8Array): ImageMetadata {
  const { properties, templates, ...rest } = parseWrittenMetadata(file);
  const templateOf = (template: WrittenTemplate | null): ImageMetadataTemplate | null =>
    template === null ? null : { ...template, when: template.when ?? [], properties: template.properties ?? {} };
  return {
    ...rest,
    properties: properties ?? {},
    templates: Object.fromEntries(Object.entries(templates ?? {}).map(([path, template]) => [path, templateOf(template)])),
  };
}

/** As {@link parseMetadataYaml}, telling what is empty from what is not there. */
export function parseWrittenMetadata(file: string | Uint8Array): WrittenMetadata {
  try {
    const document = parseYaml(typeof file === 'string' ? file : decodeText(file));
    const root = new Fields(document, mapAt(document, document.root, 'the document'));
    return {
      architecture: root.text('architecture'),
      creation_date: root.seconds('creation_date'),
      expiry_date: root.seconds('expiry_date'),
      properties: root.texts('properties'),
      templates: root.map('templates', (node) =>
        isNull(node) ? null : templateOf(new Fields(document, mapAt(document, node, 'a template'))),
      ),
    };
  } catch (error) {
    throw invalid(`Could not parse metadata.yaml: ${messageOf(error)}`);
  }
}

function templateOf(fields: Fields): WrittenTemplate {
  const optional = (key: 'uid' | 'gid' | 'mode'): Partial<WrittenTemplate> => {
    const value = fields.text(key);
    return value === '' ? {} : { [key]: value };
  };
  return {
    when: fields.list('when'),
    create_only: fields.truth('create_only'),
    template: fields.text('template'),
    properties: fields.texts('properties'),
    ...optional('uid'),
    ...optional('gid'),
    ...optional('mode'),
  };
}

function mapAt(document: YamlDocument, node: YamlNode | undefined, what: string): YamlMap {
  if (node?.kind !== 'map') throw unusable(document, node, `${what} is not a map`);
  if (node.entries.length > MAP_KEYS_MAX)
    throw unusable(document, node, `${what} has ${node.entries.length} entries, and at most ${MAP_KEYS_MAX} are allowed`);
  return node;
}

const unusable = (document: YamlDocument, node: YamlNode | undefined, what: string): Error =>
  invalid(node === undefined ? what : `line ${document.lineOf(node)}: ${what}`);

/** The fields of one map, each read as what it has to be. */
class Fields {
  constructor(
    private readonly document: YamlDocument,
    private readonly node: YamlMap,
  ) {}

  text(key: string): string {
    return this.textOf(this.get(key), key);
  }

  /** Programs write times with fractions as well, such as `1700000000.0`: as in the contract, whole seconds count. */
  seconds(key: string): number {
    const node = this.get(key);
    if (isNull(node)) return 0;
    const text = node?.kind === 'scalar' && node.plain ? node.text.replaceAll('_', '') : '';
    const seconds = /^[-+]?\.?\d/.test(text) ? Math.trunc(Number(text)) : Number.NaN;
    if (!Number.isSafeInteger(seconds)) throw this.wrong(node, `${key} is not a number of seconds`);
    return seconds;
  }

  truth(key: string): boolean {
    const node = this.get(key);
    if (isNull(node)) return false;
    const truth = node?.kind === 'scalar' ? truthOf(node) : undefined;
    if (truth === undefined) throw this.wrong(node, `${key} is not true or false`);
    return truth;
  }

  /** A single word is a list of one, as in the contract. */
  list(key: string): string[] | null {
    const node = this.get(key);
    if (node === undefined || isNull(node)) return null;
    if (node.kind === 'scalar') return [node.text];
    if (node.kind !== 'list') throw this.wrong(node, `${key} is not a list`);
    return node.items.map((item) => this.textOf(item, key));
  }

  texts(key: string): Record<string, string> | null {
    return this.map(key, (value) => this.textOf(value, key));
  }

  map<T>(key: string, read: (value: YamlNode) => T): Record<string, T> | null {
    const node = this.get(key);
    if (isNull(node)) return null;
    const entries = mapAt(this.document, node, key).entries.map(
      (entry) => [keyTextOf(this.document, entry.key), read(entry.value)] as const,
    );
    return Object.fromEntries(entries);
  }

  /** Of a key that is given twice, the last one counts. */
  private get(key: string): YamlNode | undefined {
    return this.node.entries.findLast((entry) => entry.key.kind === 'scalar' && entry.key.text === key)?.value;
  }

  private textOf(node: YamlNode | undefined, what: string): string {
    if (node === undefined || isNull(node)) return '';
    if (node.kind !== 'scalar') throw this.wrong(node, `${what} is not text`);
    return node.text;
  }

  private wrong(node: YamlNode | undefined, what: string): Error {
    return unusable(this.document, node, what);
  }
}
