/** Directories in restic's format, for `served-repository.ts`. */
import { createHash } from 'node:crypto';
import { setImmediate as breathe } from 'node:timers/promises';
import { type ServedBlob, sha256 } from './served-repository.js';

interface Attributes {
  readonly name: string;
  /** Only the permission bits count. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** RFC 3339. */
  readonly mtime: string;
}

export type TreeEntry = Attributes &
  (
    | { readonly type: 'dir'; readonly entries: readonly TreeEntry[] }
    | { readonly type: 'symlink'; readonly target: string }
    | { readonly type: 'file'; readonly content: Buffer }
    /** A file whose blobs the caller serves. There may be a million. */
    | { readonly type: 'listed'; readonly size: number; readonly blobIds: () => Iterable<string> }
  );

export interface ServedTree {
  readonly root: string;
  readonly trees: readonly ServedBlob[];
  readonly data: readonly ServedBlob[];
}

/** Bits of Go's `fs.FileMode`. */
const TYPE_BITS = { dir: 2 ** 31, symlink: 2 ** 27, file: 0, listed: 0 } as const;
const BLOB_BYTES = 1024 * 1024;
const IDS_PER_CHUNK = 4096;

export const blobOf = (content: Buffer): ServedBlob => ({ id: sha256(content), length: content.length, content: () => [content] });

export async function servedTree(top: readonly TreeEntry[]): Promise<ServedTree> {
  const [trees, data] = [new Map<string, ServedBlob>(), new Map<string, ServedBlob>()];
  const idsOf = (content: Buffer): string[] =>
    Array.from({ length: Math.ceil(content.length / BLOB_BYTES) }, (_, index) => {
      const blob = blobOf(content.subarray(index * BLOB_BYTES, (index + 1) * BLOB_BYTES));
      data.set(blob.id, blob);
      return blob.id;
    });
  const nodeOf = async (entry: TreeEntry): Promise<() => Iterable<string>> => {
    if (entry.type === 'listed') return () => withContent(fieldsOf(entry, { size: entry.size }), entry.blobIds());
    const own =
      entry.type === 'file'
        ? { size: entry.content.length, content: idsOf(entry.content) }
        : entry.type === 'dir'
          ? { content: null, subtree: await treeOf(entry.entries) }
          : { content: null, linktarget: entry.target };
    return () => [fieldsOf(entry, own)];
  };
  const treeOf = async (entries: readonly TreeEntry[]): Promise<string> => {
    const nodes: (() => Iterable<string>)[] = [];
    for (const entry of entries.toSorted((a, b) => Buffer.compare(Buffer.from(a.name), Buffer.from(b.name))))
      nodes.push(await nodeOf(entry));
    const content = async function* (): AsyncGenerator<Buffer> {
      yield Buffer.from('{"nodes":[');
      for (const [index, node] of nodes.entries()) {
        if (index > 0) yield Buffer.from(',');
        for (const text of node()) yield await breathe(Buffer.from(text));
      }
      yield Buffer.from(']}\n');
    };
    const hash = createHash('sha256');
    let length = 0;
    for await (const chunk of content()) {
      hash.update(chunk);
      length += chunk.length;
    }
    const id = hash.digest('hex');
    trees.set(id, { id, length, content });
    return id;
  };
  const root = await treeOf(top);
  return { root, trees: [...trees.values()], data: [...data.values()] };
}

function fieldsOf({ name, type, mode, uid, gid, mtime }: TreeEntry, own: object): string {
  // restic reads a name as a Go string literal without its quotes, inside the JSON string.
  const escaped = JSON.stringify(name).slice(1, -1);
  const shown = { name: escaped, type: type === 'listed' ? 'file' : type, mode: TYPE_BITS[type] + (mode & 0o777) };
  return JSON.stringify({ ...shown, mtime, atime: mtime, ctime: mtime, uid, gid, ...own });
}

function* withContent(fields: string, ids: Iterable<string>): Generator<string> {
  let text = `${fields.slice(0, -1)},"content":[`;
  let count = 0;
  for (const id of ids) {
    text += `${count === 0 ? '' : ','}"${id}"`;
    if (++count % IDS_PER_CHUNK !== 0) continue;
    yield text;
    text = '';
  }
  yield `${text}]}`;
}
