/** From the images of a simplestreams server to what a form offers. Pure. */
import type { CatalogImage } from '@incus/api/images/image-catalog.js';
import { supportedArchitectures } from '@incus/api/values/architecture.js';
import type { OfferedImage } from '@incus/drivers/documents/image-lists.js';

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
