import { randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { isMissing, type OpenFile, type SftpClient, SftpError } from '@incus/client/sftp-client.js';
import { type FileAttributes, isRegular, isSymlink, OpenFlag } from '@incus/client/sftp-packets.js';

/** As in Linux. */
const LINKS_MAX = 40;

/**
 * Writes a file under a temporary name beside its place, and renames it when it is whole. An existing file keeps its owner and mode.
 * A user of the guest may put a link in the place of the temporary file, so only the rename goes by its name.
 * @param ownNew Gives a file that did not exist its owner and mode.
 */
export async function replaceFile(
  client: SftpClient,
  path: string,
  content: AsyncIterable<Uint8Array>,
  ownNew: (file: OpenFile) => Promise<void>,
): Promise<void> {
  const { target, old } = await followLinks(client, path);
  if (old !== undefined && !isRegular(old)) throw invalid(`${quote(path)} cannot be replaced: it is not a regular file`);
  const temporary = `${posix.dirname(target).replace(/\/$/, '')}/.incus-upload-${randomBytes(8).toString('hex')}`;
  const file = await client.open(temporary, OpenFlag.Read | OpenFlag.Write | OpenFlag.Create | OpenFlag.Exclusive, { mode: 0o600 });
  let isOnlyCopy = false;
  try {
    // The agent of a VM ignores the mode of a new file.
    await file.setStat({ mode: 0o600 });
    await pipeline(content, file.writer());
    await (old === undefined ? ownNew(file) : ownAs(file, old));
    await file.sync();
    try {
      await client.rename(temporary, target);
    } catch (error) {
      if (!(error instanceof SftpError)) throw error;
      if (!/busy/i.test(error.detail)) {
        // Windows cannot rename a file that is open.
        await file.close();
        return await client.rename(temporary, target);
      }
      // A file that is a mount point cannot be renamed over.
      const overwritten = await client.openWriteStream(target);
      isOnlyCopy = true;
      await pipeline(file.reader(), overwritten);
      isOnlyCopy = false;
      await client.remove(temporary);
    }
    await file.close();
  } catch (error) {
    if (isOnlyCopy) throw faultFrom(`${quote(path)} is incomplete. The whole upload is in ${quote(temporary)}`, error);
    // If this fails too, the guest's file server is gone, and the first error says so.
    await Promise.allSettled([file.close(), client.remove(temporary)]);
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

async function ownAs(file: OpenFile, { uid = 0, gid = 0, mode = 0 }: FileAttributes): Promise<void> {
  const current = await file.stat();
  // The owner comes first, because its change clears the setuid bit. Windows has no owners.
  if ((current.uid ?? 0) !== uid || (current.gid ?? 0) !== gid) await file.setStat({ uid, gid });
  await file.setStat({ mode: mode & 0o7777 });
}
