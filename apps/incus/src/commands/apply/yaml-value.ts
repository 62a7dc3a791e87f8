import { messageOf } from '@incus/base/fault.js';
import { isNull, keyTextOf, truthOf, type YamlDocument, type YamlNode, withoutAnchorHolders } from '@incus/base/yaml-node.js';
import { quoted } from '../../output/go-text.js';

export interface YamlSource {
  readonly file: string;
  readonly document: YamlDocument;
  /** Replaces the variables in a text. */
  readonly expand?: (text: string) => string;
}

/** A value in a user's file, which knows where it stands. A missing value reads as an empty one. */
export class YamlValue {
  /** @param at What errors point at. */
  constructor(
    private readonly source: YamlSource,
    private readonly node: YamlNode | undefined = source.document.root,
    private readonly path = '',
    private readonly at: YamlNode | undefined = node,
  ) {}

  get kind(): YamlNode['kind'] | 'missing' {
    return this.node === undefined || isNull(this.node) ? 'missing' : this.node.kind;
  }

  /** Such as `web.yaml:12`. */
  get place(): string {
    return this.at === undefined ? this.source.file : `${this.source.file}:${this.source.document.lineOf(this.at)}`;
  }

  problem(text: string): string {
    return `${this.place}: ${this.path === '' ? '' : `${this.path}: `}${text}`;
  }

  fail(text: string): never {
    throw new Error(this.problem(text));
  }

  /** As it was written: `12.10` does not become `12.1`. */
  text(): string {
    const { node, source } = this;
    if (node === undefined || isNull(node)) return '';
    if (node.kind !== 'scalar') this.fail(`expected a single value, not a ${node.kind}`);
    try {
      return source.expand?.(node.text) ?? node.text;
    } catch (error) {
      return this.fail(messageOf(error));
    }
  }

  flag(): boolean {
    const text = this.text();
    return text !== '' && (truthOf({ text, plain: true }) ?? this.fail(`expected true or false, not ${quoted(text)}`));
  }

  items(): YamlValue[] {
    const { node } = this;
    if (node === undefined || isNull(node)) return [];
    if (node.kind !== 'list') this.fail('expected a list');
    return node.items.map((item) => new YamlValue(this.source, item, this.path));
  }

  texts(): string[] {
    return this.items().map((item) => item.text());
  }

  /** @param fields Of a map with fixed fields: its other keys are left out if they hold anchors. */
  entries(fields?: readonly string[]): Map<string, YamlValue> {
    const { node, source } = this;
    const entries = new Map<string, YamlValue>();
    if (node === undefined || isNull(node)) return entries;
    if (node.kind !== 'map') this.fail('expected a map of keys and values');
    const written = new Set<string>();
    for (const { key, value } of fields === undefined ? node.entries : withoutAnchorHolders(node.entries, fields)) {
      const name = keyTextOf(source.document, key);
      const entry = new YamlValue(source, value, this.path === '' ? name : `${this.path}.${name}`, key);
      if (name === '__proto__') entry.fail('this name is not allowed');
      if (written.has(name)) entry.fail('this key is given twice');
      // A key that is merged in from an anchor stands earlier in the document, and may be overridden.
      if (key.at >= node.at) written.add(name);
      entries.set(name, entry);
    }
    return entries;
  }

  get(name: string): YamlValue {
    return this.entries().get(name) ?? new YamlValue(this.source, MISSING, this.path === '' ? name : `${this.path}.${name}`, this.at);
  }

  textMap(): Record<string, string> {
    return Object.fromEntries([...this.entries()].map(([name, value]) => [name, value.text()]));
  }

  textMaps(): Record<string, Record<string, string>> {
    return Object.fromEntries([...this.entries()].map(([name, value]) => [name, value.textMap()]));
  }
}

const MISSING: YamlNode = { kind: 'scalar', text: '', plain: true, at: 0, weight: 0 };
