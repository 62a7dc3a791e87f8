import type { StorageBucket } from '@incus/api/storage/storage-bucket.js';
import { appendQuery, path, type Query } from '@incus/client/calls.js';
import { incus, type Word } from '../../text/commands.js';
import { placeFlags, type VolumeName } from './storage.js';

/** `target` is undefined on a single server and in a gateway. */
export type BucketName = VolumeName;

export const bucketsUrl = ({ project, pool, target }: Omit<BucketName, 'name'>, rest = '', query: Query = {}): string =>
  appendQuery(`${path`/1.0/storage-pools/${pool}/buckets`}${rest}`, { ...query, project, target });

export const bucketUrl = (bucket: BucketName, rest = '', query: Query = {}): string =>
  bucketsUrl(bucket, `${path`/${bucket.name}`}${rest}`, query);

export const bucketPage = ({ pool, name, target }: BucketName): string => appendQuery(path`/storage/${pool}/buckets/${name}`, { target });

/** `incus storage bucket VERB POOL NAME …`, with its member and project. */
export const bucketCommand = (verb: Word, bucket: BucketName, ...rest: readonly Word[]): string =>
  incus('storage', 'bucket', verb, bucket.pool, bucket.name, ...rest, placeFlags(bucket));

/**
 * What an S3 client needs. Undefined while the S3 server is off.
 * @param host Stands for a wildcard address, on which the server listens.
 */
export function endpointOf(
  { s3_url: url }: Pick<StorageBucket, 's3_url'>,
  host: string,
): { readonly url: string; readonly bucket: string } | undefined {
  const cut = url.lastIndexOf('/');
  if (cut < 0) return undefined;
  return { url: url.slice(0, cut).replace(/^https:\/\/(\[::\]|0\.0\.0\.0)(?=:)/, `https://${host}`), bucket: url.slice(cut + 1) };
}
