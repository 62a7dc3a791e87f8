import { quote } from '@incus/api/values/go-text.js';
import { S3Error } from '../protocol/s3-error.js';

/** The files of a bucket are those of Incus 7.0: `data/KEY` has the content of an object, and `data/KEY.meta` the rest. */

export const DATA = 'data';
/** Beside {@link DATA}: where Incus before 7.0 has the objects. */
export const MINIO = 'minio';
export const META = '.meta';
/** In {@link DATA}. Has a directory for each multipart upload. */
export const UPLOADS = '.uploads';
/** The content of an object whose key ends in a slash. Incus has no such objects, and does not list this file. */
export const FOLDER_FILE = '.folder.meta.meta';
/** Incus leaves such files after a crash. They are objects only if they have metadata. */
export const TEMPORARY = '.tmp';

const KEY_BYTES_MAX = 1024;
const SEGMENT_BYTES_MAX = 255 - META.length;

export const fileOf = (key: string): string => (key.endsWith('/') ? `${key}${FOLDER_FILE}` : key);

export const isMetaFile = (name: string): boolean => name.endsWith(META) && name !== FOLDER_FILE;

/** Why no object can have this key; undefined if one can. */
export function keyError(key: string): S3Error | undefined {
  const segments = key.replace(/\/$/, '').split('/');
  const refused = (reason: string): S3Error => new S3Error('InvalidArgument', `The key ${quote(key.slice(0, 200))} ${reason}`);
  if (Buffer.byteLength(key) > KEY_BYTES_MAX || segments.some((segment) => Buffer.byteLength(segment) > SEGMENT_BYTES_MAX))
    return new S3Error('KeyTooLongError', `A key may have ${KEY_BYTES_MAX} bytes, and ${SEGMENT_BYTES_MAX} between two slashes`);
  if (segments.some((segment) => /^\.{0,2}$/.test(segment))) return refused('has an empty part, "." or ".."');
  if (/\0|\p{Surrogate}/u.test(key)) return refused('has an invalid character');
  if (segments[0] === UPLOADS || key.endsWith(META)) return refused(`is reserved: it begins with ${UPLOADS} or ends in ${META}`);
  return undefined;
}

/** @throws S3Error */
export function requireKey(key: string): void {
  const error = keyError(key);
  if (error !== undefined) throw error;
}

/** A directory must not take the place of metadata. Incus allows that, so such keys can still be read and imported. @throws S3Error */
export function requireNewKey(key: string): void {
  requireKey(key);
  if (key.includes(`${META}/`)) throw new S3Error('InvalidArgument', `The key ${quote(key)} is reserved: a part ends in ${META}`);
}
