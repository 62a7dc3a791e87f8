/** Questions about the lists of a simplestreams server. The answers are small, so the lists never reach the main thread as objects. */
import type { Image } from '@incus/api/images/image.js';
import type { CatalogImage } from '@incus/api/images/image-catalog.js';
import { catalogOf } from '@incus/api/images/stream-catalog.js';
import type { StreamImage, StreamList } from '@incus/api/images/stream-products.js';
import { architectureOfNode } from '@incus/api/values/architecture.js';

const HOST = architectureOfNode(process.arch);

export interface ImageQuestion {
  readonly lists: readonly StreamList[];
  /** An alias, or the beginning of a fingerprint. */
  readonly name: string;
  /** Empty: any. */
  readonly type: string;
  /** Default: the host's. */
  readonly architecture?: string | undefined;
}

export interface ListedImage extends StreamImage {
  /** All for which the name has an image. */
  readonly architectures: readonly string[];
}

/** @throws Error for invalid lists, and for a name that has no image */
export function listedImage({ lists, name, type, architecture }: ImageQuestion): ListedImage {
  const catalog = catalogOf(lists, HOST);
  const alias = catalog.findAlias(name, type, architecture);
  const otherType = type === 'container' ? 'virtual-machine' : 'container';
  if (alias === undefined && catalog.findAlias(name, otherType, architecture) !== undefined)
    throw new Error(`The requested image couldn't be found for instance type "${type}", but there is one for "${otherType}"`);
  const found = catalog.find(alias?.target ?? name);
  const ofAlias = catalog.architecturesOf(name, type);
  return { ...found, architectures: ofAlias.length > 0 ? ofAlias : [found.image.architecture] };
}

/** @throws Error for invalid lists, and for too many images */
export const listedAliases = ({ lists }: Pick<ImageQuestion, 'lists'>): OfferedImage[] => offeredImages(catalogOf(lists, HOST).images());

/** Limits on what a server can make the daemon keep. The public server has a few hundred images. */
const IMAGES_MAX = 5000;
const TEXT_MAX = 200;

export interface OfferedImage extends CatalogImage {
  /** The shortest alias that names the architecture, such as `debian/12/amd64`. */
  readonly exactAlias: string;
}

/** Only the newest image of a product has aliases. @throws Error if there are too many */
export function offeredImages(images: readonly Image[]): OfferedImage[] {
  const offered = images.flatMap(({ aliases, properties, architecture, type, size }) => {
    const names = aliases.map(({ name }) => name).toSorted((a, b) => a.length - b.length || (a < b ? -1 : 1));
    const [alias] = names;
    const exactAlias = names.find((name) => name.endsWith(`/${properties['architecture'] ?? architecture}`));
    if (alias === undefined || exactAlias === undefined) return [];
    const { os = '', release = '', variant = '' } = properties;
    const texts = { alias, exactAlias, os, release, variant };
    return Object.values(texts).every((text) => text.length <= TEXT_MAX) ? [{ ...texts, architecture, type, size }] : [];
  });
  if (offered.length > IMAGES_MAX) throw new Error(`it has more than ${IMAGES_MAX} images`);
  return offered;
}
