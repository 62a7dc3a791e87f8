import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { isMissing, type SftpClient } from '@incus/client/sftp-client.js';
import { isDirectory } from '@incus/client/sftp-packets.js';

/** A guest decides how many entries its directories have, and the agent of a VM could send them for ever. */
export const LISTING_BYTES_MAX = 32 * 1024 * 1024;

/** Linux takes no longer path. The agent of a VM could report directories without end. */
const PATH_MAX = 4096;

/** The path of a recursive deletion. With a slash or a dot after its name, a link would stand for its target. @throws Fault `invalid` */
export function treeRoot(path: string): string {
  const names = path.split('/').filter((name) => name !== '');
  if (['.', '..'].includes(names.at(-1) ?? '.')) throw invalid(`Cannot delete ${quote(path)} recursively: name a file or directory in it`);
  return `/${names.join('/')}`;
}

/** Deletes everything in a directory. Links are deleted, not followed. */
export async function emptyDirectory(client: SftpClient, directory: string, signal: AbortSignal): Promise<void> {
  if (directory.length > PATH_MAX) throw invalid(`Cannot delete paths of more than ${PATH_MAX} characters`);
  for (const { name } of await client.readDir(directory, LISTING_BYTES_MAX)) {
    signal.throwIfAborted();
    await removeEntry(client, `${directory}/${name}`, signal).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
      // Any other file that is not found was deleted by the guest meanwhile.
      if (name.includes('\uFFFD'))
        throw invalid(`Cannot delete ${quote(`${directory}/${name}`)}: its name is not valid UTF-8. Delete it from inside the instance`);
    });
  }
}

async function removeEntry(client: SftpClient, path: string, signal: AbortSignal): Promise<void> {
  if (!isDirectory(await client.lstat(path))) return client.remove(path);
  await emptyDirectory(client, path, signal);
  await client.rmdir(path);
}
