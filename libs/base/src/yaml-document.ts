import { binaryTag, EVENT_ID, type Event, getScalarValue, parseEvents, SCALAR_STYLE, type ScalarEvent, YAMLException } from 'js-yaml';
import { type Fault, invalid } from './fault.js';
import { decodeText } from './text-encoding.js';
import { withoutMargins } from './yaml-margin.js';
import {
  isNull,
  lineAt,
  type YamlDocument,
  type YamlEntry,
  type YamlList,
  type YamlMap,
  type YamlNode,
  type YamlScalar,
} from './yaml-node.js';

/** Lists and maps inside of each other. */
export const YAML_DEPTH_MAX = 100;
/** Characters that aliases may add to a document, each value counted as at least {@link VALUE_WEIGHT}. */
export const YAML_REPEATED_MAX = 16 * 1024 * 1024;
const VALUE_WEIGHT = 16;

interface YamlOptions {
  readonly others?: 'ignored';
  readonly binaries?: 'undecoded';
}

/**
 * Reads YAML as Incus does. Takes time and memory in proportion to its length.
 *
 * @param options.others Documents after the first: refused unless they are to be ignored.
 * @param options.binaries Values in base64: decoded, and refused when they are no text, unless they are to stay as they are.
 * @throws Fault `invalid`: `line 3: …`
 */
export function parseYaml(source: string, options: YamlOptions = {}): YamlDocument {
  const { text, events } = parsed(source);
  return documentOf(text, events, options);
}

/** As {@link parseYaml}, for a file with any number of documents. Empty ones are left out. */
export function parseYamlDocuments(source: string): YamlDocument[] {
  const { text, events } = parsed(source);
  const starts = events.flatMap(({ type }, at) => (type === EVENT_ID.DOCUMENT ? [at] : []));
  const documents = starts.map((start, index) => documentOf(text, events.slice(start, starts[index + 1]), {}));
  if (documents.reduce((sum, { root }) => sum + (root?.weight ?? 0), 0) > YAML_REPEATED_MAX + text.length * VALUE_WEIGHT)
    throw invalid(`aliases repeat more than ${YAML_REPEATED_MAX / 1024 / 1024} MiB of the file`);
  return documents.filter(({ root }) => !isNull(root));
}

const documentOf = (text: string, events: readonly Event[], options: YamlOptions): YamlDocument => ({
  root: new Composer(text, options).compose(events),
  lineOf: ({ at }) => lineAt(text, at),
});

function parsed(source: string): { readonly text: string; readonly events: readonly Event[] } {
  let text = source;
  let events: Event[];
  try {
    events = eventsOf(text);
  } catch (error) {
    if (!(error instanceof YAMLException) || error.reason !== 'deficient indentation') throw faultOf(error, source);
    text = withoutMargins(source);
    try {
      events = eventsOf(text);
    } catch (cause) {
      throw faultOf(cause, text);
    }
  }
  return { text, events };
}

const eventsOf = (text: string): Event[] => parseEvents(text, { maxDepth: YAML_DEPTH_MAX });

function faultOf(error: unknown, text: string): Fault {
  if (!(error instanceof YAMLException)) throw error;
  const reason = error.reason.startsWith('nesting exceeded') ? `lists and maps are nested deeper than ${YAML_DEPTH_MAX}` : error.reason;
  if (error.mark === undefined) return invalid(reason);
  const { position } = error.mark;
  return invalid(`line ${lineAt(text, position)}: ${likelyCause(text, position) ?? reason}`);
}

/** What people copy along with a document, and cannot see. */
function likelyCause(text: string, position: number): string | undefined {
  if (/^\s*```/.test(text)) return 'the document is in a Markdown fence: remove the lines that start with ```';
  // Often it is the line before that is read as something else.
  const start = text.lastIndexOf('\n', text.lastIndexOf('\n', position - 1) - 1) + 1;
  const end = text.indexOf('\n', position);
  return /(?:^[ \u00a0]*|:)\u00a0/m.test(text.slice(start, end < 0 ? undefined : end))
    ? 'this line or the one before contains a no-break space (U+00A0) instead of a space'
    : undefined;
}

interface Open {
  readonly node: YamlList | YamlMap;
  /** Of a map: its key, while the value is awaited. */
  key: YamlNode | undefined;
  /** The number of anchors that were defined up to that key. */
  anchorsAtKey: number;
  /** Maps to merge into this one. */
  readonly merged: YamlNode[];
}

class Composer {
  private readonly anchors = new Map<string, YamlNode>();
  private readonly open: Open[] = [];
  private root: YamlNode | undefined;
  private anchorsDefined = 0;
  private repeated = 0;
  private lastAt = 0;

  constructor(
    private readonly text: string,
    private readonly options: YamlOptions,
  ) {}

  compose(events: readonly Event[]): YamlNode | undefined {
    let documents = 0;
    for (const event of events) {
      switch (event.type) {
        case EVENT_ID.DOCUMENT:
          documents++;
          if (documents > 1 && this.options.others === 'ignored') return this.root;
          break;
        case EVENT_ID.SCALAR: {
          const scalar = this.scalar(event);
          // What is empty after the last `---` is no document.
          if (documents === 1 || this.open.length > 0 || scalar.text !== '') this.place(this.anchored(event, scalar), documents);
          break;
        }
        case EVENT_ID.SEQUENCE:
          this.enter(event, { kind: 'list', at: event.start, weight: VALUE_WEIGHT, items: [], ...this.tagged(event) });
          break;
        case EVENT_ID.MAPPING:
          this.enter(event, { kind: 'map', at: event.start, weight: VALUE_WEIGHT, entries: [], ...this.tagged(event) });
          break;
        case EVENT_ID.ALIAS:
          this.place(this.aliased(event), documents);
          break;
        case EVENT_ID.POP: {
          const last = this.open.pop();
          if (last === undefined) break;
          this.merge(last);
          this.place(last.node, documents);
        }
      }
    }
    return this.root;
  }

  private scalar(event: ScalarEvent): YamlScalar {
    const written = getScalarValue(this.text, event);
    const tagged = this.tagged(event);
    const { tag = '' } = tagged;
    const text = tag === '!!binary' && this.options.binaries !== 'undecoded' ? this.binary(written, event.tagStart) : written;
    // An empty one is nowhere.
    this.lastAt = event.valueStart < 0 ? this.lastAt : event.valueStart;
    const plain = event.style === SCALAR_STYLE.PLAIN && !TEXT_TAG.test(tag);
    return { kind: 'scalar', at: this.lastAt, weight: VALUE_WEIGHT + text.length, text, plain, ...tagged };
  }

  private tagged({ tagStart, tagEnd }: { readonly tagStart: number; readonly tagEnd: number }): { readonly tag?: string } {
    return tagStart < 0 ? {} : { tag: this.text.slice(tagStart, tagEnd) };
  }

  /** Base64 of a text that the writer took for something else. */
  private binary(written: string, at: number): string {
    const bytes = binaryTag.resolve(written, true, '!!binary');
    if (bytes instanceof Uint8Array) return decodeText(bytes, '!!binary');
    throw this.problem(at, '!!binary value contains invalid base64 data');
  }

  private enter(event: { readonly anchorStart: number; readonly anchorEnd: number }, node: YamlList | YamlMap): void {
    this.open.push({ node: this.anchored(event, node), key: undefined, anchorsAtKey: 0, merged: [] });
  }

  private anchored<T extends YamlNode>(
    { anchorStart, anchorEnd }: { readonly anchorStart: number; readonly anchorEnd: number },
    node: T,
  ): T {
    if (anchorStart < 0) return node;
    this.anchors.set(this.text.slice(anchorStart, anchorEnd), node);
    this.anchorsDefined++;
    return node;
  }

  private aliased({ anchorStart, anchorEnd }: { readonly anchorStart: number; readonly anchorEnd: number }): YamlNode {
    const name = this.text.slice(anchorStart, anchorEnd);
    const node = this.anchors.get(name);
    if (node === undefined) throw this.problem(anchorStart, `unknown anchor '${name}' referenced`);
    if (this.open.some((one) => one.node === node)) throw this.problem(anchorStart, `anchor '${name}' value contains itself`);
    this.repeat(node.weight, anchorStart);
    return node;
  }

  private repeat(weight: number, at: number): void {
    this.repeated += weight;
    if (this.repeated > YAML_REPEATED_MAX)
      throw this.problem(at, `aliases repeat more than ${YAML_REPEATED_MAX / 1024 / 1024} MiB of the document`);
  }

  private place(node: YamlNode, documents: number): void {
    const inside = this.open.at(-1);
    if (inside === undefined) {
      if (documents > 1) throw this.problem(node.at, 'there is more than one document in the file');
      this.root = node;
      return;
    }
    inside.node.weight += node.weight;
    if (inside.node.kind === 'list') {
      inside.node.items.push(node);
    } else if (inside.key === undefined) {
      inside.key = node;
      inside.anchorsAtKey = this.anchorsDefined;
    } else {
      if (isMergeKey(inside.key)) inside.merged.push(node);
      else inside.node.entries.push({ key: inside.key, value: node, hasAnchor: this.anchorsDefined > inside.anchorsAtKey });
      inside.key = undefined;
    }
  }

  /** What is merged comes first, so that the map's own entries win, and of several merged maps the first one. */
  private merge({ node, merged }: Open): void {
    if (node.kind !== 'map' || merged.length === 0) return;
    const maps = merged.flatMap((one) => (one.kind === 'list' ? one.items : [one])).reverse();
    const entries: YamlEntry[] = [];
    for (const map of maps) {
      if (map.kind !== 'map') throw this.problem(map.at, 'map merge requires map or sequence of maps as the value');
      // The same map merged into many: each has a copy of the entries.
      this.repeat(map.entries.length * VALUE_WEIGHT, map.at);
      for (const entry of map.entries) entries.push(entry);
    }
    node.entries = [...entries, ...node.entries];
  }

  private problem(at: number, what: string): Fault {
    return invalid(`line ${lineAt(this.text, at)}: ${what}`);
  }
}

/** Tags that make a text of whatever it looks like. */
const TEXT_TAG = /^!(?:!str|!binary|<tag:yaml\.org,2002:str>)?$/;

const isMergeKey = (node: YamlNode): boolean => node.kind === 'scalar' && node.plain && node.text === '<<';
