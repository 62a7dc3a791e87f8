/** From the images of a simplestreams server to what a form offers. Pure. */
import type { Image } from '@incus/api/images/image.js';
import type { CatalogImage } from '@incus/api/images/image-catalog.js';
import { supportedArchitectures } from '@incus/api/values/architecture.js';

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

/** @param hosts The architectures of the servers that run instances. A VM needs exactly that of its host. */
export function runnableImages(images: readonly OfferedImage[], hosts: ReadonlySet<string>): CatalogImage[] {
  const ofContainers = new Set([...hosts].flatMap(supportedArchitectures));
  return (
    images
      .filter(({ type, architecture }) => (type === 'container' ? ofContainers : hosts).has(architecture))
      // In a mixed cluster, a short alias would leave the architecture to the placement.
      .map(({ exactAlias, ...image }) => (hosts.size > 1 ? { ...image, alias: exactAlias } : image))
  );
}
