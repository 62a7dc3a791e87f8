import { type ImageUpdateSource, withoutCredentials } from '@incus/api/images/image-updates.js';
import { listImages } from '@incus/db/repositories/images/images.repository.js';
import type { View } from '@incus/db/store/store.js';

/**
 * The URL of a source, with the login under which the project has downloaded the same alias from the same server. The refresh of that
 * image uses it too. An instance records its source without a login.
 */
export function withStoredLogin(view: View, project: string, { server, alias, certificate }: ImageUpdateSource): string {
  if (server !== withoutCredentials(server)) return server;
  const known = listImages(view, { project })
    .toSorted((a, b) => Date.parse(b.uploadedAt) - Date.parse(a.uploadedAt))
    .map(({ origin }) => origin)
    .find((origin) => origin?.alias === alias && origin.certificate === certificate && withoutCredentials(origin.server) === server);
  return known?.server ?? server;
}
