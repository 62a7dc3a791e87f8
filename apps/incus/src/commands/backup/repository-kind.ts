import { path } from '@incus/client/incus-client.js';
import { quoted } from '../../output/go-text.js';
import type { Configured, ObjectKind } from '../objects/kind.js';

export const EXTENSION = 'x_backup_repositories';
export const SETS_EXTENSION = 'x_backup_sets';
export const BUCKETS_EXTENSION = 'x_backup_buckets';
export const REPOSITORIES_URL = '/1.0/x-backup-repositories';

/** Variables of restic's back ends are in upper case; no configuration key is. */
const SECRET_NAME = /^(password|ssh\.key|[A-Z][A-Z0-9_]*)$/;

export function refuseSecretKeys(config: object): void {
  const key = Object.keys(config).find((name) => SECRET_NAME.test(name));
  if (key !== undefined)
    throw new Error(`${quoted(key)} is a secret, not a configuration key. Use --password-file, --secrets-file or --ssh-key-file`);
}

export const REPOSITORY: ObjectKind = {
  noun: 'backup repository',
  usage: '[<remote>:]<repository>',
  words: 1,
  extension: EXTENSION,
  shape: 'BackupRepository',
  putShape: 'BackupRepositoryPut',
  url: ([name]) => path`/1.0/x-backup-repositories/${name!}`,
  normalise: (body) => refuseSecretKeys((body as Partial<Configured>).config ?? {}),
};
