import { randomInt } from 'node:crypto';
import { invalid } from '@incus/base/fault.js';
import type { StorageBucketKey, StorageBucketKeysPost } from '@incus/api/storage/storage-bucket.js';

export const bucketNameError = (name: string): string | undefined =>
  /^[a-z0-9][-.a-z0-9]{2,62}$/.test(name)
    ? undefined
    : 'Bucket name must be between 3 and 63 lowercase letters, numbers, periods or hyphens and must start with a letter or number';

const CAPITALS_AND_DIGITS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789';
const LETTERS_AND_DIGITS = `${CAPITALS_AND_DIGITS}abcdefghijklmnopqrstuvwxyz`;

const random = (alphabet: string, length: number): string => Array.from({ length }, () => alphabet[randomInt(alphabet.length)]).join('');

/** Validates a key, and generates the credentials that it lacks. @throws Fault `invalid` */
export function completedKey({ name, description, role, ...given }: StorageBucketKeysPost): StorageBucketKey {
  if (name === '') throw invalid('Key name is required');
  if (/[/\p{Cc}]|^\.\.?$/u.test(name) || name.length > 255) throw invalid('A key name has at most 255 characters, and no slash');
  if (role !== 'admin' && role !== 'read-only') throw invalid('Invalid key role');
  const accessKey = given['access-key'] || random(CAPITALS_AND_DIGITS, 20);
  const secretKey = given['secret-key'] || random(LETTERS_AND_DIGITS, 40);
  // A comma would end it in the Authorization header.
  if (!/^[!-+\--~]{1,128}$/.test(accessKey)) throw invalid('An access key has at most 128 ASCII characters, and no blank or comma');
  if (!/^\P{Cc}{1,256}$/u.test(secretKey)) throw invalid('A secret key has at most 256 characters, and no control characters');
  return { description, role, 'access-key': accessKey, 'secret-key': secretKey, name };
}

/** The key that a new bucket gets. */
export const adminKey = (): StorageBucketKey =>
  completedKey({ name: 'admin', description: 'Admin user', role: 'admin', 'access-key': '', 'secret-key': '' });
