import type { Image } from '@incus/api/images/image.js';
import { appendQuery } from '@incus/client/calls.js';

export const shortOf = (fingerprint: string): string => fingerprint.slice(0, 12);

export const titleOf = ({ properties, aliases, fingerprint }: Image): string =>
  properties['description'] ||
  [properties['os'], properties['release']].filter(Boolean).join(' ') ||
  (aliases[0]?.name ?? shortOf(fingerprint));

export const createInstancePage = ({ fingerprint, type }: Image): string => appendQuery('/create-instance', { image: fingerprint, type });
