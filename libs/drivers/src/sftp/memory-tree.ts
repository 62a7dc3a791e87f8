import { FX, SftpRefusal } from './sftp-wire.js';
import type { SftpAttributes, SftpAttributesPut } from './sftp-wire.js';

const S_IFDIR = 0o040000;
const S_IFREG = 0o100000;
const S_IFLNK = 0o120000;
const S_IFMT = 0o170000;

/** More links than this in one path are a loop, as in the kernel. */
const LINKS_MAX = 40;

export interface MemoryNode {
  mode: number;
  uid: number;
  gid: number;
  /** Seconds since the epoch. */
  mtime: number;
  /** Of a file. */
  content: Buffer;
  /** Of a symbolic link. */
  target: string;
  /** Of a directory. */
  readonly entries: Map<string, MemoryNode>;
}

const refused = (text: string): SftpRefusal => new SftpRefusal(FX.failure, text);
const missing = (): SftpRefusal => new SftpRefusal(FX.noSuchFile, 'no such file or directory');

function node(mode: number): MemoryNode {
  return { mode, uid: 0, gid: 0, mtime: Math.trunc(Date.now() / 1000), content: Buffer.alloc(0), target: '', entries: new Map() };
}

export const isDirectory = (found: MemoryNode): boolean => (found.mode & S_IFMT) === S_IFDIR;
export const isLink = (found: MemoryNode): boolean => (found.mode & S_IFMT) === S_IFLNK;

export function attributesOf(found: MemoryNode): SftpAttributes {
  const size = isLink(found) ? found.target.length : isDirectory(found) ? 4096 : found.content.length;
  return { size, uid: found.uid, gid: found.gid, mode: found.mode, atime: found.mtime, mtime: found.mtime };
}

/** A file system in memory, with links that stay inside it. Errors are those an SFTP server gives. */
export class MemoryTree {
  private readonly root = node(S_IFDIR | 0o755);

  constructor(directories: readonly string[] = []) {
    for (const path of directories) this.mkdir(path, {});
  }

  /** @param follow Whether a link at the end of the path is followed. */
  find(path: string, follow = true): MemoryNode {
    const { parent, name } = this.place(path, follow);
    if (name === '') return parent;
    const found = parent.entries.get(name);
    if (found === undefined) throw missing();
    return found;
  }

  mkdir(path: string, put: SftpAttributesPut): void {
    const made = this.add(path, S_IFDIR | 0o755);
    this.change(made, put);
  }

  symlink(target: string, path: string): void {
    this.add(path, S_IFLNK | 0o777).target = target;
  }

  /** @throws when it is a directory, when it is missing and not to be created, when it exists and must not. */
  openFile(
    path: string,
    how: { readonly create: boolean; readonly exclusive: boolean; readonly truncate: boolean; readonly mode?: number },
  ): MemoryNode {
    const { parent, name } = this.place(path, true);
    let found = name === '' ? parent : parent.entries.get(name);
    if (found !== undefined && how.create && how.exclusive) throw refused('file exists');
    if (found === undefined) {
      if (!how.create) throw missing();
      found = node(S_IFREG | ((how.mode ?? 0o644) & 0o7777));
      parent.entries.set(name, found);
    }
    if (isDirectory(found)) throw refused('is a directory');
    if (how.truncate) found.content = Buffer.alloc(0);
    return found;
  }

  write(file: MemoryNode, offset: number, data: Uint8Array): void {
    const size = Math.max(file.content.length, offset + data.length);
    if (size !== file.content.length) file.content = Buffer.concat([file.content], size);
    file.content.set(data, offset);
    file.mtime = Math.trunc(Date.now() / 1000);
  }

  change(found: MemoryNode, put: SftpAttributesPut): void {
    if (put.size !== undefined) found.content = Buffer.concat([found.content], put.size);
    if (put.uid !== undefined) found.uid = put.uid;
    if (put.gid !== undefined) found.gid = put.gid;
    if (put.mode !== undefined) found.mode = (found.mode & S_IFMT) | (put.mode & 0o7777);
    if (put.mtime !== undefined) found.mtime = put.mtime;
  }

  /** @param directory Whether a directory is to be removed, or anything else. */
  remove(path: string, directory: boolean): void {
    const found = this.find(path, false);
    if (isDirectory(found) !== directory) throw refused(directory ? 'not a directory' : 'is a directory');
    if (found.entries.size > 0) throw refused('directory not empty');
    const { parent, name } = this.place(path, false);
    parent.entries.delete(name);
  }

  rename(from: string, to: string): void {
    const found = this.find(from, false);
    const source = this.place(from, false);
    const target = this.place(to, false);
    source.parent.entries.delete(source.name);
    target.parent.entries.set(target.name, found);
  }

  private add(path: string, mode: number): MemoryNode {
    const { parent, name } = this.place(path, false);
    if (name === '' || parent.entries.has(name)) throw refused('file exists');
    const added = node(mode);
    parent.entries.set(name, added);
    return added;
  }

  /** The directory a path ends in and the last name; the name is empty for the root itself. */
  private place(path: string, follow: boolean): { readonly parent: MemoryNode; readonly name: string } {
    const above: MemoryNode[] = [];
    let at = this.root;
    let rest = path.split('/').filter((part) => part !== '' && part !== '.');
    for (let links = 0; rest.length > 0;) {
      const [part = '', ...after] = rest;
      rest = after;
      if (part === '..') {
        at = above.pop() ?? this.root;
        continue;
      }
      if (!isDirectory(at)) throw refused('not a directory');
      const found = at.entries.get(part);
      if (found !== undefined && isLink(found) && (follow || after.length > 0)) {
        if (++links > LINKS_MAX) throw refused('too many levels of symbolic links');
        if (found.target.startsWith('/')) {
          above.length = 0;
          at = this.root;
        }
        rest = [...found.target.split('/').filter((piece) => piece !== '' && piece !== '.'), ...after];
        continue;
      }
      if (after.length === 0) return { parent: at, name: part };
      if (found === undefined) throw missing();
      above.push(at);
      at = found;
    }
    return { parent: at, name: '' };
  }
}
