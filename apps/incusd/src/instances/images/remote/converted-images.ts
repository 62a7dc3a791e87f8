/**
 * OCI images whose fingerprint here differs from their name at the source. A registry offers the digest of a manifest, and stock Incus a
 * hash of the digests of the layers. Neither can be checked against the files, so neither may become a fingerprint: a server could then
 * put any content under the fingerprint of an image that other projects use.
 */
import type { RemoteImageInfo } from '@incus/api/images/image.schema.js';
import { SOURCE_DIGEST } from '@incus/api/images/oci-reference.js';
import { type ImageRecord, listImages } from '@incus/db/repositories/images/images.repository.js';
import type { View } from '@incus/db/store/store.js';
import { hasRuntimeConfig } from '@incus/drivers/image/packing/image-metadata.js';
import type { ReceivedImage } from '@incus/drivers/image/packing/image-upload.js';
import { serverOf } from './image-origins.js';
import type { RemotePlace } from './remote-server.js';
import { withoutCredentials } from '@incus/api/images/image-updates.js';

export const isConverted = (info: RemoteImageInfo | undefined): boolean => info?.properties['type'] === 'oci';

/** Whether the hash of the files may differ from what the source offered. A server's word that it is an OCI image is not enough. */
export async function mayDiffer(
  { protocol }: RemotePlace,
  info: RemoteImageInfo | undefined,
  received: ReceivedImage,
  signal: AbortSignal,
): Promise<boolean> {
  if (protocol === 'oci') return true;
  if (protocol === 'simplestreams' || !isConverted(info) || info?.type === 'virtual-machine') return false;
  return hasRuntimeConfig(received.metadataPath, signal);
}

/** The property that records what the source offered. */
export const sourceDigestOf = (offered: string): Record<string, string> => ({ [SOURCE_DIGEST]: `sha256:${offered}` });

/** The project's image that was downloaded from that server when it offered the same version. Each tag of a registry has its own. */
export function convertedImage(
  view: View,
  project: string,
  { place, name }: { readonly place: RemotePlace; readonly name: string },
  offered: string,
): ImageRecord | undefined {
  return listImages(view, { project }).find(
    ({ origin, properties, project: owner }) =>
      properties[SOURCE_DIGEST] === `sha256:${offered}` &&
      origin !== undefined &&
      // A project that only shares these images cannot change how their source is trusted.
      (owner === project || origin.certificate === place.certificate) &&
      (place.protocol !== 'oci' || origin.alias === name) &&
      withoutCredentials(origin.server) === withoutCredentials(serverOf(place)),
  );
}
