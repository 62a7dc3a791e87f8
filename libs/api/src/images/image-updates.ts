/** Where the image of an instance came from, and whether there is a newer one. Incus has nothing like it. */

import { withoutCredentials } from '@incus/base/url-secrets.js';
import type { ConfigMap } from '../values/config-map.js';

export interface ImageUpdateSource {
  /** Without a user name or password. */
  server: string;
  protocol: string;
  alias: string;
  /** Empty: CAs vouch for the server. */
  certificate: string;
}

/** `GET /1.0/x-image-updates`, with `project` or `all-projects`. With `name`, which may be repeated, only these instances. */
export interface ImageUpdate {
  name: string;
  project: string;
  /** `available`: the alias stands for a different image now. `unknown`: see `error`. */
  status: 'current' | 'available' | 'unknown';
  /** Null if the image came from no server, or by its fingerprint. */
  source: ImageUpdateSource | null;
  /** Of the image that the alias stands for now; of an OCI image, the hash of its manifest. Empty if unknown. */
  fingerprint: string;
  error: string;
}

const FIELDS = ['server', 'protocol', 'alias', 'certificate'] as const;

export { withoutCredentials };

/**
 * The properties that an instance gets as `image.*`. Its source is among them, because the record of a cached image expires or is
 * replaced, and because several aliases may stand for one image. What an image says about its own source is dropped.
 */
export function withSource(properties: Readonly<ConfigMap>, source: ImageUpdateSource | undefined): ConfigMap {
  const kept = Object.entries(properties).filter(([name]) => !FIELDS.some((field) => name === `x_${field}`));
  const shown = source && { ...source, server: withoutCredentials(source.server) };
  const added = FIELDS.flatMap((field) => (shown?.[field] ? [[`x_${field}`, shown[field]] as const] : []));
  return Object.fromEntries([...kept, ...added]);
}

export function recordedSource(config: Readonly<ConfigMap>): ImageUpdateSource | undefined {
  const [server = '', protocol = '', alias = '', certificate = ''] = FIELDS.map((field) => config[`image.x_${field}`]);
  return server === '' || alias === '' ? undefined : { server, protocol, alias, certificate };
}
