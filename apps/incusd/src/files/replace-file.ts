import { randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { isMissing, type SftpClient, SftpError } from '@incus/client/sftp-client.js';
import { type FileAttributes, isRegular, isSymlink } from '@incus/client/sftp-packets.js';

/** As in Linux. */
const LINKS_MAX = 40;

/**
 * Writes a file under a temporary name beside its place, and renames it when it is whole. After a failure the old file is unchanged.
 * An existing file keeps its owner and mode.
 * @param ownNew Gives a file that did not exist its owner and mode.
 */
export async function replaceFile(
  client: SftpClient,
  path: string,
  content: AsyncIterable<Uint8Array>,
  ownNew: (path: string) => Promise<void>,
): Promise<void> {
  const { target, old } = await followLinks(client, path);
  if (old !== undefined && !isRegular(old)) throw invalid(`${quote(path)} cannot be replaced: it is not a regular file`);
  const temporary = `${posix.dirname(target).replace(/\/$/, '')}/.incus-upload-${randomBytes(8).toString('hex')}`;
  const file = await client.openWriteStream(temporary, { mode: 0o600 });
  try {
    // The agent of a VM ignores the mode of a new file.
    await client.setStat(temporary, { mode: 0o600 });
    await pipeline(content, file);
    await (old === undefined ? ownNew(temporary) : ownAs(client, temporary, old));
    await client.rename(temporary, target).catch(async (error: unknown) => {
      // A file that is a mount point cannot be renamed over.
      if (!(error instanceof SftpError) || !/busy/i.test(error.detail)) throw error;
      await pipeline(await client.openReadStream(temporary), client.createWriteStream(target));
      await client.remove(temporary);
    });
  } catch (error) {
    // If this fails too, the guest's file server is gone, and the first error says so.
    await client.remove(temporary).catch(() => undefined);
    throw error;
  }
}

async function followLinks(client: SftpClient, path: string): Promise<{ target: string; old: FileAttributes | undefined }> {
  let target = path;
  for (let links = 0; links <= LINKS_MAX; links++) {
    const old = await client.lstat(target).catch((error: unknown) => (isMissing(error) ? undefined : Promise.reject(error)));
    if (old === undefined || !isSymlink(old)) return { target, old };
    const next = await client.readLink(target);
    // Not normalized: `..` after a link to a directory is for the guest to resolve.
    target = next.startsWith('/') ? next : `${posix.dirname(target)}/${next}`;
  }
  throw invalid(`${quote(path)} cannot be replaced: too many levels of symbolic links`);
}

async function ownAs(client: SftpClient, path: string, { uid = 0, gid = 0, mode = 0 }: FileAttributes): Promise<void> {
  const current = await client.stat(path);
  // The owner comes first, because its change clears the setuid bit. Windows has no owners.
  if ((current.uid ?? 0) !== uid || (current.gid ?? 0) !== gid) await client.setStat(path, { uid, gid });
  await client.setStat(path, { mode: mode & 0o7777 });
}
