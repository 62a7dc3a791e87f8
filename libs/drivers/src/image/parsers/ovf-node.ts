/** The XML of an OVF description, with an item for each attribute and each text. */
import type { XmlElement } from '@rgrove/parse-xml';
import { type Fault, invalid } from '@incus/base/fault.js';
import type { Items } from './items.js';

export const malformed = (what: string): Fault => invalid(`Invalid OVF description: ${what}`);

/** Captions, and the markup of XML and OVF. They are no settings. */
const LABELS = /^(Info|Caption|Description|ElementName|Label|Category|InstanceI[Dd]|Strings)$/;
const MARKUP = /^(xmlns(:|$)|xsi:|xml:)|(^|:)(required|msgid)$/;
/** Elements that get a row of their own in the report. */
const GROUPS = /(Section|Item|Collection)$|^(VirtualSystem|System|Machine|Property|Disk|File|Network|Configuration)$/;
const DEPTH_MAX = 32;

const local = (name: string): string => name.slice(name.indexOf(':') + 1);
const elementsIn = ({ children }: XmlElement): XmlElement[] => children.filter((child) => 'attributes' in child);
const attributeOf = ({ attributes }: XmlElement, name: string): string =>
  Object.entries(attributes).find(([key]) => local(key) === name && !MARKUP.test(key))?.[1] ?? '';

/** OVF 0.9 has `<Section xsi:type="ovf:DiskSection_Type">` for `<DiskSection>`. */
function kindOf({ name, attributes }: XmlElement): string {
  const type = /^(Section|Content)$/.test(local(name)) ? attributes['xsi:type'] : undefined;
  return local(type ?? name).replace(/_Type$/, '');
}

function titleOf(element: XmlElement): string {
  const caption = elementsIn(element).find(({ name }) => /^(ElementName|Caption)$/.test(local(name)))?.text;
  const label = caption ?? ['key', 'diskId', 'name', 'id'].map((name) => attributeOf(element, name)).find(Boolean);
  return [kindOf(element).replace(/^\w+Item$/, 'Item'), label && `"${label.trim()}"`].filter(Boolean).join(' ');
}

/** Producers choose their own prefixes, and the local names that matter here are unique. */
export class Node {
  readonly kind: string;
  private readonly nodes: readonly Node[];
  /** By attribute; the empty name is the text. */
  private readonly own: (readonly [name: string, index: number])[] = [];

  /** @param itemsFor Where an element and its content are recorded. Undefined: nowhere. */
  constructor(
    private readonly element: XmlElement,
    itemsFor: (kind: string) => Items | undefined,
    above = { group: 'Envelope', path: [] as string[], depth: 0, isSecret: false },
  ) {
    if (above.depth > DEPTH_MAX) throw malformed('its elements are nested too deeply');
    this.kind = kindOf(element);
    const isGroup = above.depth === 0 || GROUPS.test(this.kind) || (above.path[0] === 'Hardware' && above.path.length === 1);
    const place = {
      ...(isGroup ? { group: titleOf(element), path: [] } : { group: above.group, path: [...above.path, this.kind] }),
      depth: above.depth + 1,
      isSecret: above.isSecret || /^(true|1)$/.test(this.attribute('password')),
    };
    const recorded = LABELS.test(this.kind) ? undefined : itemsFor(this.kind);
    if (recorded !== undefined) this.record(recorded, place.group, place.path, place.isSecret);
    this.nodes = elementsIn(element).map((child) => new Node(child, recorded === undefined ? () => undefined : itemsFor, place));
  }

  private record(items: Items, group: string, path: readonly string[], isSecret: boolean): void {
    if (/^(Extra)?Config$/.test(this.kind)) {
      const key = this.attribute('key');
      const isOfMachine = group.startsWith('VirtualHardwareSection');
      this.own.push(['', items.add(isOfMachine ? `${this.kind} ${key.split('.')[0] ?? ''}` : group, key, this.attribute('value'))]);
      return;
    }
    const attributes = Object.entries(this.element.attributes).filter(([key]) => !MARKUP.test(key));
    for (const [key, value] of attributes) {
      const shown = isSecret && local(key) === 'value' && value !== '' ? '(hidden)' : value;
      this.own.push([local(key), items.add(group, [...path, local(key)].join('.'), shown)]);
    }
    const isLeaf = elementsIn(this.element).length === 0;
    if (isLeaf && (this.text !== '' || attributes.length === 0)) this.own.push(['', items.add(group, path.join('.'), this.text)]);
  }

  get text(): string {
    return this.element.text.trim();
  }

  attribute(name: string): string {
    return attributeOf(this.element, name);
  }

  children(...kinds: readonly string[]): Node[] {
    return this.nodes.filter(({ kind }) => kinds.includes(kind));
  }

  /** All elements at the end of a path. */
  at(...path: readonly string[]): Node[] {
    return path.reduce<Node[]>((nodes, kind) => nodes.flatMap((node) => node.children(kind)), [this]);
  }

  field(...kinds: readonly string[]): string {
    return this.children(...kinds)[0]?.text ?? '';
  }

  /** The items of these attributes, and of the first child of each of these names. */
  from(...names: readonly string[]): number[] {
    const attributes = this.own.filter(([name]) => names.includes(name)).map(([, index]) => index);
    return [...attributes, ...names.flatMap((name) => this.children(name)[0]?.all ?? [])];
  }

  /** The items of the element and of everything in it. */
  get all(): number[] {
    return [...this.own.map(([, index]) => index), ...this.nodes.flatMap((node) => node.all)];
  }
}

export const allOf = (nodes: readonly Node[]): number[] => nodes.flatMap((node) => node.all);
