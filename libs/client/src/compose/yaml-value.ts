import { messageOf } from '@incus/base/fault.js';
import { parseYamlDocuments } from '@incus/base/yaml-document.js';
import {
  isNull,
  keyTextOf,
  truthOf,
  type YamlDocument,
  type YamlEntry,
  type YamlNode,
  withoutAnchorHolders,
} from '@incus/base/yaml-node.js';
import { quote } from '@incus/api/values/go-text.js';

export interface YamlSource {
  readonly file: string;
  readonly document: YamlDocument;
  /** Of the whole file. */
  readonly text?: string;
  /** Where the relative paths in it begin. */
  readonly directory?: string;
}

/** @throws Error that names the file and the line */
export function yamlSources(file: string, text: string): YamlSource[] {
  try {
    return parseYamlDocuments(text).map((document) => ({ file, document, text }));
  } catch (error) {
    throw new Error(`${file}: ${messageOf(error)}`, { cause: error });
  }
}

/** Undefined: null, or missing. */
export type YamlContent = string | readonly YamlValue[] | ReadonlyMap<string, YamlValue> | undefined;

interface Origin {
  readonly source: YamlSource;
  readonly path: string;
  /** What errors point at. */
  readonly at: YamlNode | undefined;
  readonly entry?: YamlEntry | undefined;
  readonly tag?: string | undefined;
}

const below = (path: string, name: string): string => (path === '' ? name : `${path}.${name}`);

/** A value in a user's file, which knows where it stands. A missing value reads as an empty one. */
export class YamlValue {
  /** @param isPlain Written without quotes, so it can be a number or a truth value. */
  private constructor(
    private readonly content: YamlContent,
    private readonly origin: Origin,
    readonly isPlain = false,
  ) {}

  /** @throws Error for a key that is given twice */
  static of(source: YamlSource): YamlValue {
    return YamlValue.read(source.document.root, { source, path: '', at: source.document.root });
  }

  private static read(node: YamlNode | undefined, place: Origin): YamlValue {
    const origin = { ...place, tag: node?.tag };
    const { source, path } = origin;
    if (node === undefined || isNull(node)) return new YamlValue(undefined, origin);
    if (node.kind === 'scalar') return new YamlValue(node.text, origin, node.plain);
    if (node.kind === 'list')
      return new YamlValue(
        node.items.map((item) => YamlValue.read(item, { source, path, at: item })),
        origin,
      );
    const [entries, written] = [new Map<string, YamlValue>(), new Set<string>()];
    for (const entry of node.entries) {
      const name = keyTextOf(source.document, entry.key);
      const value = YamlValue.read(entry.value, { source, path: below(path, name), at: entry.key, entry });
      if (name === '__proto__') value.fail('this name is not allowed');
      if (written.has(name)) value.fail('this key is given twice');
      // A key that is merged in from an anchor stands earlier in the document, and may be overridden.
      if (entry.key.at >= node.at) written.add(name);
      entries.set(name, value);
    }
    return new YamlValue(entries, origin);
  }

  get kind(): YamlNode['kind'] | 'missing' {
    const { content } = this;
    if (content === undefined) return 'missing';
    return typeof content === 'string' ? 'scalar' : 'get' in content ? 'map' : 'list';
  }

  get isGiven(): boolean {
    return this.content !== undefined;
  }

  /** Such as `!reset`, or empty. */
  get tag(): string {
    return this.origin.tag ?? '';
  }

  get directory(): string {
    return this.origin.source.directory ?? '.';
  }

  /** Such as `web.yaml:12`. */
  get place(): string {
    const { source, at } = this.origin;
    return at === undefined ? source.file : `${source.file}:${source.document.lineOf(at)}`;
  }

  problem(text: string): string {
    const { path } = this.origin;
    return `${this.place}: ${path === '' ? '' : `${path}: `}${text}`;
  }

  fail(text: string): never {
    throw new Error(this.problem(text));
  }

  /** Different content at the same place. */
  with(content: YamlContent): YamlValue {
    return new YamlValue(content, this.origin);
  }

  /** A map at the same place. Texts get this place too, and undefined fields are left out. */
  withFields(fields: Readonly<Record<string, string | YamlValue | undefined>>): YamlValue {
    const given = Object.entries(fields).flatMap(([name, field]) =>
      field === undefined ? [] : [[name, typeof field === 'string' ? this.part(field) : field] as const],
    );
    return this.with(new Map(given));
  }

  /** Content that was written as a part of this value. */
  part(content: YamlContent): YamlValue {
    const { source, path, at } = this.origin;
    return new YamlValue(content, { source, path, at });
  }

  /** Changes each item of a list, or each value of a map. Undefined removes it. */
  map(change: (value: YamlValue, name: string) => YamlValue | undefined): YamlValue {
    if (this.kind === 'list') return this.with(this.items().flatMap((item) => change(item, '') ?? []));
    if (this.kind !== 'map') return this;
    const changed = [...this.entries()].map(([name, value]) => [name, change(value, name)] as const);
    return this.with(new Map(changed.flatMap(([name, value]) => (value === undefined ? [] : [[name, value] as const]))));
  }

  /** As it was written: `12.10` does not become `12.1`. */
  text(): string {
    const { content = '' } = this;
    return typeof content === 'string' ? content : this.fail(`expected a single value, not a ${this.kind}`);
  }

  flag(byDefault = false): boolean {
    const text = this.text();
    return text === '' ? byDefault : (truthOf({ text, plain: true }) ?? this.fail(`expected true or false, not ${quote(text)}`));
  }

  items(): readonly YamlValue[] {
    const { content = [] } = this;
    return typeof content === 'string' || 'get' in content ? this.fail('expected a list') : content;
  }

  texts(): string[] {
    return this.items().map((item) => item.text());
  }

  /** @param fields Of a map with fixed fields: its other keys are left out if they hold anchors. */
  entries(fields?: readonly string[]): ReadonlyMap<string, YamlValue> {
    const { content = new Map<string, YamlValue>() } = this;
    if (typeof content === 'string' || !('get' in content)) return this.fail('expected a map of keys and values');
    if (fields === undefined) return content;
    const kept = new Set(
      withoutAnchorHolders(
        [...content.values()].flatMap(({ origin }) => origin.entry ?? []),
        fields,
      ),
    );
    return new Map([...content].filter(([, { origin }]) => origin.entry === undefined || kept.has(origin.entry)));
  }

  get(name: string): YamlValue {
    const { source, path, at } = this.origin;
    return this.entries().get(name) ?? new YamlValue(undefined, { source, path: below(path, name), at });
  }

  textMap(): Record<string, string> {
    return Object.fromEntries([...this.entries()].map(([name, value]) => [name, value.text()]));
  }

  textMaps(): Record<string, Record<string, string>> {
    return Object.fromEntries([...this.entries()].map(([name, value]) => [name, value.textMap()]));
  }
}
