/** Sends an edited read-only path to its volume. As with a bind mount, a running service sees the new files at once. */
import { posix } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { messageOf } from '@incus/base/fault.js';
import { type ApplyName, applyTitle } from '@incus/api/server/apply.js';
import { PATH_VOLUME_KEYS } from '@incus/api/server/stack-data.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Described, VolumeUpdate } from '@incus/client/compose/described.js';
import { keepVolumeAdvice } from '@incus/client/compose/translate/path-volumes.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { SftpClient } from '@incus/client/sftp-client.js';
import type { Cli } from '../../../cli/cli.js';
import { printLine } from '../../../output/stdio.js';
import { systemErrorText } from '../../../output/system-error.js';
import { volumeUrlOf } from '../../storage/volume-name.js';
import { fitsDigest, type OutlinedFile, outlineOf } from './local-trees.js';
import { kindOf, remoteEntries, TreeCopy } from './tree-copy.js';

/** The digest of a volume while it gets new files. The next apply then sends them again. */
const INCOMPLETE = 'incomplete';

export async function updateVolumes(cli: Pick<Cli, 'quiet'>, client: IncusClient, described: readonly Described[]): Promise<void> {
  for (const { object, update } of described) {
    if (update === undefined) continue;
    const sftp = await SftpClient.at(client, urlOf(object));
    try {
      await requireOnlyCopies(sftp, object, update);
      await setDigest(client, object, INCOMPLETE);
      await new TreeCopy(sftp, () => undefined, { replaces: true }).run(update.source, update.target);
      await setDigest(client, object, update.digest);
    } catch (error) {
      throw new Error(`Failed to send ${update.source} to ${applyTitle(object)}: ${systemErrorText(error) ?? messageOf(error)}`, {
        cause: error,
      });
    } finally {
      sftp.close();
    }
    if (!cli.quiet) printLine(`Updated ${applyTitle(object)} from ${update.source}`);
  }
}

const urlOf = ({ pool, name }: ApplyName): string => volumeUrlOf(pool, 'custom', name);

async function setDigest(client: IncusClient, volume: ApplyName, digest: string): Promise<void> {
  const { value, etag } = await client.get<{ readonly config: ConfigMap }>(urlOf(volume));
  await client.put(urlOf(volume), { ...value, config: { ...value.config, [PATH_VOLUME_KEYS.digest]: digest } }, { etag });
}

/** A user may have pushed files, or an earlier version of the service may have written there. @throws Error */
async function requireOnlyCopies(sftp: SftpClient, volume: ApplyName, { target, digest, formerDigest }: VolumeUpdate): Promise<void> {
  if (formerDigest === INCOMPLETE) return;
  const outline = await outlineOfVolume(sftp, target);
  if ([formerDigest, digest].some((known) => known.split('-')[0] === outline)) return;
  throw new Error(`the volume has changes that were not sent from there. ${keepVolumeAdvice(volume, digest)}`);
}

async function outlineOfVolume(sftp: SftpClient, root: string): Promise<string> {
  const files: (Pick<OutlinedFile, 'name' | 'size'> & { readonly path: string; readonly isLink: boolean })[] = [];
  const pending = [{ path: root, attributes: await sftp.lstat(root) }];
  for (const { path, attributes } of pending) {
    const kind = kindOf(attributes);
    if (kind === 'directory') pending.push(...(await remoteEntries(sftp, path)));
    else if (kind !== 'other')
      files.push({ path, name: posix.relative(root, path), size: Number(attributes.size), isLink: kind === 'link' });
  }
  const contents = new Map<string, Buffer | string>();
  for (const { path, isLink } of fitsDigest(files) ? files : [])
    contents.set(path, await (isLink ? sftp.readLink(path) : buffer(sftp.createReadStream(path))));
  return outlineOf(files.map((file) => ({ ...file, read: () => contents.get(file.path) ?? '' })));
}
