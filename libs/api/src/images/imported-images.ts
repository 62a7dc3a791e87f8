/** OCI images that came from an archive instead of a registry. Their tags are their aliases. */
import type { Image } from './image.js';

export const OCI_ARCHIVES_EXTENSION = 'x_oci_archives';
/** The property that marks them: the digest of the image's configuration. */
export const IMPORTED_ID = 'oci.imported';

const TAGGED_NAME = /^((?:[a-z0-9][a-z0-9.-]*:\d+\/)?[a-z0-9][\w.-]*(?:\/[a-z0-9][\w.-]*)*)(:\w[\w.-]{0,127})?$/i;
const NAME_LENGTH_MAX = 248;

/** `NAME:TAG`, without the registries that Docker and podman imply. Undefined for an invalid name, and for one with a digest. */
export function importedName(reference: string): string | undefined {
  const short = reference.replace(/^((index\.)?docker\.io\/|localhost\/)?(library\/)?/, '');
  const [, name, tag = ':latest'] = (short.length <= NAME_LENGTH_MAX ? TAGGED_NAME.exec(short) : null) ?? [];
  return name === undefined ? undefined : name + tag;
}

/** The imported image that a Compose file means by this name. */
export function findImported(images: readonly Image[], reference: string): Image | undefined {
  const imported = images.filter(({ properties }) => properties?.[IMPORTED_ID] !== undefined);
  const named = (wanted: string | undefined): Image | undefined =>
    imported.find(({ aliases }) => aliases?.some(({ name }) => name === wanted));
  return named(importedName(reference)) ?? named(reference);
}
