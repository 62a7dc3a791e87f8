import { Readable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { type SftpClient, SftpError } from '@incus/client/sftp-client.js';
import { applyOwnership, isDirectoryName, parseMode, writeFile } from './remote-files.js';

test.each([
  ['', undefined],
  ['644', 0o644],
  ['0644', 0o644],
  ['4755', 0o4755],
])('mode "%s"', (text, expected) => {
  expect(parseMode(text)).toBe(expected);
});

test.each(['abc', '0888', '-1', ' 644'])('"%s" is no mode', (text) => {
  expect(() => parseMode(text)).toThrow(/Invalid mode .* octal digits/);
});

test.each([
  ['/', true],
  ['/.', true],
  ['/a/', true],
  ['/a', false],
])('%s names a directory: %s', (path, expected) => {
  expect(isDirectoryName(path)).toBe(expected);
});

/** A file in a container that has a billion IDs. Nothing can be written to it. */
function containerFile(): { readonly sftp: SftpClient; readonly file: object } {
  const file = { uid: 0, gid: 0, mode: 0o600 };
  const stat = async (): Promise<object> => ({ ...file });
  const setStat = async (_path: string, wanted: { uid?: number; gid?: number }): Promise<void> => {
    if (Math.max(wanted.uid ?? 0, wanted.gid ?? 0) >= 1e9) throw new SftpError(4, 'invalid argument');
    Object.assign(file, wanted);
  };
  return { sftp: { stat, lstat: stat, setStat } as unknown as SftpClient, file };
}

test('a local owner that the instance lacks is left out, and so are the set-ID bits', async () => {
  const { sftp, file } = containerFile();
  await applyOwnership(sftp, '/tool', { local: { uid: 1_500_000_123, gid: 100 }, mode: 0o4755 });
  expect(file).toEqual({ uid: 0, gid: 100, mode: 0o755 });
});

test('a given owner that the instance lacks is refused before the file is written', async () => {
  const writing = writeFile(containerFile().sftp, '/tool', Readable.from(['new']), { uid: 1_500_000_123 });
  await expect(writing).rejects.toThrow('Cannot give /tool to 1500000123:0: that owner is outside the ID map');
});
