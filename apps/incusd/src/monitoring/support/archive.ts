import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { createGzip } from 'node:zlib';
import { encodeEntry, endOfArchive, padding } from '@incus/drivers/image/archive/tar-format.js';

/** A `.tar.gz` of texts, which only their owner may read after unpacking. @param files By their paths, in ASCII. */
export function archiveOf(files: ReadonlyMap<string, string>, nowMs: number): Promise<Buffer> {
  const mtime = String(Math.floor(nowMs / 1000));
  const common = { kind: 'file', linkName: '', mode: 0o600, uid: 0, gid: 0, mtime, deviceMajor: 0, deviceMinor: 0 } as const;
  function* blocks(): Generator<Buffer> {
    for (const [name, text] of files) {
      const content = Buffer.from(text);
      yield encodeEntry({ ...common, name, storedBytes: content.length, xattrs: new Map(), sparse: undefined });
      yield content;
      yield padding(content.length);
    }
    yield endOfArchive();
  }
  return buffer(Readable.from(blocks()).pipe(createGzip()));
}
