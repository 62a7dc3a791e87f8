/** Where an image came from, and what that lets a project reuse. See docs/decisions/0068-projects-share-only-image-bytes.md. */
import { findImagesAnywhere, type ImageOrigin, imageProtocol, type ImageRecord } from '@incus/db/repositories/images/images.repository.js';
import type { View } from '@incus/db/store/store.js';
import { DEFAULT_PROJECT } from '../../../core/access/caller.js';
import { sees } from '../../../core/access/rights.js';
import { type Actor, callerOf } from '../image-events.js';
import type { RemotePlace } from './remote-server.js';

const PROJECT_QUERY = /\?project=([^&]+)$/;

const isIncus = ({ protocol }: RemotePlace): boolean => ['', 'incus', 'lxd'].includes(protocol);

/** The server as an origin records it. Each project of an Incus server has its own aliases, so it is part of the URL. */
export const serverOf = (place: RemotePlace): string =>
  isIncus(place) && place.project !== '' && place.project !== DEFAULT_PROJECT
    ? `${place.server}?${new URLSearchParams({ project: place.project }).toString()}`
    : place.server;

/** The reverse of {@link serverOf}. */
export function withRemoteProject(place: RemotePlace): RemotePlace {
  const query = isIncus(place) ? PROJECT_QUERY.exec(place.server) : null;
  if (query === null) return place;
  return { ...place, server: place.server.slice(0, query.index), project: new URLSearchParams(query[0]).get('project') ?? '' };
}

/** The origin of what `place` offers as `alias`. Undefined for an unknown protocol. */
export function sourceAt(place: RemotePlace, alias: string): ImageOrigin | undefined {
  const protocol = imageProtocol(isIncus(place) ? 'incus' : place.protocol);
  return protocol && { server: serverOf(place), protocol, certificate: place.certificate, alias };
}

/** The origin to record. An image that was named by its fingerprint, or needs a secret, cannot be updated and has none. */
export const originOf = (
  { place, name }: { readonly place: RemotePlace; readonly name: string },
  fingerprint: string,
): ImageOrigin | undefined => (name === fingerprint || place.secret !== '' ? undefined : sourceAt(place, name));

export const isSameOrigin = (a: ImageOrigin | undefined, b: ImageOrigin | undefined): boolean =>
  a !== undefined && b !== undefined && (['server', 'protocol', 'certificate', 'alias'] as const).every((key) => a[key] === b[key]);

/** The size of an image whose files the actor may have without a download: it may see the image, or it came from the same origin. */
export function sharedBytes(
  view: View,
  actor: Actor,
  { fingerprint, type }: Pick<ImageRecord, 'fingerprint' | 'type'>,
  origin: ImageOrigin | undefined,
): number | undefined {
  const caller = callerOf(actor);
  const isOpen = (image: ImageRecord): boolean =>
    image.public || isSameOrigin(origin, image.origin) || (caller !== undefined && sees(caller, 'image', image.project, fingerprint));
  return findImagesAnywhere(view, fingerprint).find((image) => image.type === type && isOpen(image))?.sizeBytes;
}
