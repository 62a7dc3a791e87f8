import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { textFlag } from '../../cli/flags.js';
import { quoted } from '../../output/go-text.js';

/** What is backed up, in the fields of the API. */
export interface Subject {
  readonly type: 'instance' | 'custom' | 'bucket' | 'server' | 'stack';
  readonly name: string;
  readonly pool: string;
}

export const volumeFlag = textFlag('Custom storage volume, as POOL/NAME, instead of an instance');
export const bucketFlag = textFlag('Storage bucket, as POOL/NAME, instead of an instance');

/** Whether its name includes its pool. */
export const isInPool = (type: string): boolean => type === 'custom' || type === 'bucket';

/** Undefined if neither an instance nor a flag names one. */
export function subjectOf(
  instance: string | undefined,
  flags: { readonly volume: string; readonly bucket?: string; readonly server?: boolean; readonly stack?: string },
): Subject | undefined {
  const named = [
    instance !== undefined && 'an instance',
    flags.volume !== '' && '--volume',
    flags.bucket && '--bucket',
    flags.server && '--server',
    flags.stack && '--stack',
  ].filter(Boolean);
  if (named.length > 1) throw new Error(`Cannot use ${named.join(' and ')} together`);
  if (instance === '') throw new Error('Missing instance name');
  if (instance !== undefined) return { type: 'instance', name: instance, pool: '' };
  if (flags.stack) return { type: 'stack', name: flags.stack, pool: '' };
  if (flags.server) return { type: 'server', name: '', pool: '' };
  const given = flags.bucket || flags.volume;
  if (given === '') return undefined;
  const [, pool, name] = /^([^/]+)\/([^/]+)$/.exec(given) ?? [];
  if (pool === undefined || name === undefined)
    throw new Error(`Invalid ${flags.bucket ? '--bucket' : '--volume'} ${quoted(given)}: use POOL/NAME`);
  return { type: flags.bucket ? 'bucket' : 'custom', name, pool };
}

export function subjectText({ type, name, pool }: Subject): string {
  if (type === 'server') return 'the server';
  return isInPool(type) ? `${type === 'custom' ? 'volume' : type} ${quoted(`${pool}/${name}`)}` : `${type} ${quoted(name)}`;
}

/** As the commands take it: a volume or a bucket with its pool. */
export const nameText = ({ type, name, pool }: { readonly type: string; readonly name: string; readonly pool: string }): string =>
  isInPool(type) ? `${pool}/${name}` : name;

export const shortId = ({ id }: RepositoryBackup): string => id.slice(0, 8);
