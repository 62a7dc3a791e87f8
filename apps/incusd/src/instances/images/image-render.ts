import { boundedDate } from '@incus/api/values/time.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import { architectureOf } from '@incus/api/values/architecture.js';
import type { Image } from '@incus/api/images/image.js';
import type { ImageRecord } from '@incus/db/repositories/images/images.repository.js';
import { withoutCredentials } from '@incus/api/images/image-updates.js';

/** An image as the contract shows it. */
export const renderImage = (record: ImageRecord, payer?: string): Image => ({
  auto_update: record.autoUpdate,
  properties: record.properties,
  public: record.public,
  expires_at: wireTime(record.expiresAt),
  profiles: [...record.profiles],
  aliases: record.aliases.map((alias) => ({ ...alias })),
  architecture: architectureOf(record.architecture),
  cached: record.cached,
  filename: record.filename,
  fingerprint: record.fingerprint,
  size: record.sizeBytes,
  ...(record.origin === undefined
    ? {}
    : { update_source: { ...record.origin, server: withoutCredentials(record.origin.server), image_type: '' } }),
  type: record.type,
  created_at: wireTime(record.createdAt),
  last_used_at: wireTime(record.lastUsedAt),
  uploaded_at: wireTime(record.uploadedAt),
  project: record.project,
  locations: [...record.locations],
  ...(payer === undefined ? {} : { x_charged_to: payer }),
});

/** Operators set dates through `admin sql` in SQLite's spelling, with a space and an offset. */
function wireTime(stored: string | undefined): string {
  if (stored === undefined) return ZERO_TIME;
  return stored.replace(' ', 'T').replace(/\+00:00$/, 'Z');
}

/** Seconds since 1970 as a time on the wire, without the fraction that a whole second has not. */
export const timeOfSeconds = (seconds: number): string =>
  boundedDate(seconds * 1000)
    .toISOString()
    .replace(/[.]000Z$/, 'Z');
