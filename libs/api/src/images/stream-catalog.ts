import { supportedArchitectures } from '../values/architecture.js';
import type { Image } from './image.js';
import type { ImageAliasesEntry } from './image-alias.js';
import { imagesOf, parseObject, preferenceOf, type StreamImage, type StreamList } from './stream-products.js';

/** Of one list. A real one has a value for about each 60 bytes. */
const VALUES_MAX = 1_500_000;

/** @param native The architecture of the host. @throws Error for an invalid list */
export const catalogOf = (lists: readonly StreamList[], native: string): StreamCatalog =>
  new StreamCatalog(
    lists.flatMap(({ path, text }) => imagesOf(parseObject(text, `products JSON from "${path}"`, VALUES_MAX))),
    native,
  );

interface CatalogAlias extends ImageAliasesEntry {
  readonly architecture: string;
}

/** Those of one name for several architectures: this machine's own first, then what it can run, then the others. */
const ORDER = ['os', 'release', 'variant', 'serial', 'architecture'] as const;

/**
 * All images of a simplestreams server, by alias and by fingerprint.
 *
 * Each alias stands for the newest image of its type and architecture, and in the best format. The short form of an
 * alias is shown with images for this machine's architecture only; `ALIAS/ARCH` with all.
 */
export class StreamCatalog {
  private readonly entries: readonly StreamImage[];
  private readonly aliasList: readonly CatalogAlias[];
  private readonly preferred: readonly string[];

  constructor(
    found: readonly StreamImage[],
    private readonly native: string,
  ) {
    this.preferred = supportedArchitectures(native);
    const entries: StreamImage[] = [];
    const aliases = new Map<string, CatalogAlias>();
    for (const entry of [...found].sort((a, b) => compare(a.image, b.image))) entries.push(this.withAliases(entry, aliases));
    this.entries = entries;
    this.aliasList = [...aliases.values()].sort((a, b) => this.rank(a) - this.rank(b));
  }

  images(): Image[] {
    return this.entries.map(({ image }) => image);
  }

  /** One per name and type. */
  aliases(): ImageAliasesEntry[] {
    const seen = new Map<string, ImageAliasesEntry>();
    for (const { architecture: _architecture, ...entry } of this.aliasList) {
      const key = `${entry.type}/${entry.name}`;
      if (!seen.has(key)) seen.set(key, entry);
    }
    return [...seen.values()];
  }

  /** The alias as this machine understands it, or for `architecture`. @param type Empty: a container's, else a virtual machine's */
  findAlias(name: string, type: string, architecture?: string): ImageAliasesEntry | undefined {
    const types = type === '' ? ['container', 'virtual-machine'] : [type];
    const named = types.flatMap((wanted) => this.aliasList.filter((alias) => alias.name === name && alias.type === wanted));
    const found = named.find((alias) => architecture === undefined || alias.architecture === architecture);
    if (found === undefined) return undefined;
    const { architecture: _architecture, ...entry } = found;
    return entry;
  }

  /** Architectures that an alias has images for. */
  architecturesOf(name: string, type: string): string[] {
    const types = type === '' ? ['container', 'virtual-machine'] : [type];
    const found = types.map((wanted) => this.aliasList.filter((alias) => alias.name === name && alias.type === wanted));
    return (found.find((aliases) => aliases.length > 0) ?? []).map((alias) => alias.architecture);
  }

  /** By the beginning of its fingerprint. @throws Error when there is none, or several */
  find(prefix: string): StreamImage {
    const found = this.entries.filter(({ image }) => image.fingerprint.startsWith(prefix));
    const [first] = found;
    if (first === undefined || prefix === '') throw new Error("The requested image couldn't be found");
    if (found.some(({ image }) => image.fingerprint !== first.image.fingerprint))
      throw new Error('More than one match for the provided partial fingerprint');
    return first;
  }

  private rank({ architecture }: CatalogAlias): number {
    const at = this.preferred.indexOf(architecture);
    return at < 0 ? this.preferred.length : at;
  }

  /** Takes the names that no better image has. */
  private withAliases(entry: StreamImage, taken: Map<string, CatalogAlias>): StreamImage {
    const { fingerprint, type, architecture, properties, aliases } = entry.image;
    const take = (name: string): boolean => {
      const key = `${type}/${architecture}/${name}`;
      if (taken.has(key)) return false;
      taken.set(key, { name, description: '', target: fingerprint, type, architecture });
      return true;
    };
    const shown: string[] = [];
    for (const { name } of aliases) {
      if (take(name) && architecture === this.native) shown.push(name);
      const long = `${name}/${properties['architecture'] ?? architecture}`;
      if (take(long)) shown.push(long);
    }
    return { ...entry, image: { ...entry.image, aliases: shown.map((name) => ({ name, description: '' })) } };
  }
}

/** Newer ones before older ones of the same kind; what a server does not say comes last. */
function compare(a: Image, b: Image): number {
  for (const key of ORDER) {
    const [left, right] = [a.properties[key] ?? '', b.properties[key] ?? ''];
    if (left === right) continue;
    if (left === '' || right === '') return left === '' ? 1 : -1;
    const order = left < right ? -1 : 1;
    return key === 'serial' ? -order : order;
  }
  return preferenceOf(a.properties['type'] ?? '') - preferenceOf(b.properties['type'] ?? '');
}
