import { expect, test } from '@jest/globals';
import { type SftpClient, SftpError } from '@incus/client/sftp-client.js';
import { emptyDirectory } from './remove-tree.js';

const NO_SUCH_FILE = 2;

/** Empties a directory that lists a name which is then not found. */
function emptyWith(name: string): Promise<void> {
  const client = { readDir: () => Promise.resolve([{ name }]), lstat: () => Promise.reject(new SftpError(NO_SUCH_FILE, 'not found')) };
  return emptyDirectory(client as unknown as SftpClient, '/data', new AbortController().signal);
}

test('a file that has vanished is skipped, and one whose name is not UTF-8 is named', async () => {
  await expect(emptyWith('gone')).resolves.toBeUndefined();
  await expect(emptyWith('caf\uFFFD')).rejects.toThrow(/\/data\/caf.*not valid UTF-8/);
});
