import { duplexPair } from './duplex-pair.js';
import type { Duplex } from 'node:stream';
import { posix } from 'node:path';
import { FieldReader, FieldWriter, FX, FXP, OPEN, PacketCutter, SftpRefusal, type SftpAttributesPut } from './sftp-wire.js';
import { attributesOf, isDirectory, isLink, type MemoryNode, type MemoryTree } from './memory-tree.js';

interface Handle {
  readonly node: MemoryNode;
  readonly append: boolean;
  /** Names of a directory not yet told. */
  names: string[] | undefined;
}

/** SFTP version 3 over a tree in memory: what `incus-sidecar files` is over a container's. */
export class MemorySftpServer {
  private readonly cutter = new PacketCutter();
  private readonly handles = new Map<string, Handle>();
  private lastHandle = 0;

  private constructor(
    private readonly tree: MemoryTree,
    private readonly stream: Duplex,
  ) {
    stream.on('data', (chunk: Buffer) => this.receive(chunk));
    stream.on('error', () => undefined);
    stream.on('end', () => stream.end());
  }

  /** The client's end of a stream to a new server. */
  static serve(tree: MemoryTree): Duplex {
    const [mine, theirs] = duplexPair();
    new MemorySftpServer(tree, mine);
    return theirs;
  }

  private receive(chunk: Buffer): void {
    try {
      for (const packet of this.cutter.push(chunk)) this.answer(packet);
    } catch {
      // Not SFTP: there is nobody to tell.
      this.stream.destroy();
    }
  }

  private answer(packet: Buffer): void {
    const fields = new FieldReader(packet.subarray(1));
    const id = fields.u32();
    try {
      const [type, reply] = this.obey(packet.readUInt8(0), fields);
      this.send(type, id, reply);
    } catch (error) {
      const code = error instanceof SftpRefusal ? error.code : error instanceof RangeError ? FX.badMessage : FX.failure;
      this.send(FXP.status, id, status(code, error instanceof Error ? error.message : ''));
    }
  }

  private send(type: number, id: number, reply: FieldWriter): void {
    for (const part of reply.packet(type, id)) this.stream.write(part);
  }

  private obey(type: number, fields: FieldReader): readonly [number, FieldWriter] {
    const done = [FXP.status, status(FX.ok, '')] as const;
    const found = (node: MemoryNode) => [FXP.attrs, new FieldWriter().attributes(attributesOf(node))] as const;
    switch (type) {
      case FXP.init:
        return [FXP.version, new FieldWriter()];
      case FXP.open:
        return this.open(fields);
      case FXP.opendir:
        return this.openDirectory(fields.string());
      case FXP.close:
        this.handles.delete(fields.string());
        return done;
      case FXP.read:
        return this.read(fields);
      case FXP.write:
        this.write(fields);
        return done;
      case FXP.lstat:
        return found(this.tree.find(fields.string(), false));
      case FXP.stat:
        return found(this.tree.find(fields.string()));
      case FXP.fstat:
        return found(this.handle(fields.string()).node);
      case FXP.setstat:
        this.tree.change(this.tree.find(fields.string()), toPut(fields));
        return done;
      case FXP.fsetstat:
        this.tree.change(this.handle(fields.string()).node, toPut(fields));
        return done;
      default:
        return this.obeyNames(type, fields) ?? done;
    }
  }

  /** Undefined: done, nothing to tell. */
  private obeyNames(type: number, fields: FieldReader): readonly [number, FieldWriter] | undefined {
    const path = fields.string();
    switch (type) {
      case FXP.readdir:
        return this.readDirectory(path);
      case FXP.remove:
        this.tree.remove(path, false);
        return undefined;
      case FXP.rmdir:
        this.tree.remove(path, true);
        return undefined;
      case FXP.mkdir:
        this.tree.mkdir(path, toPut(fields));
        return undefined;
      case FXP.realpath:
        return [FXP.name, oneName(posix.join('/', path))];
      case FXP.rename:
        this.tree.rename(path, fields.string());
        return undefined;
      case FXP.readlink: {
        const link = this.tree.find(path, false);
        if (!isLink(link)) throw new SftpRefusal(FX.failure, 'invalid argument');
        return [FXP.name, oneName(link.target)];
      }
      case FXP.symlink:
        this.tree.symlink(path, fields.string());
        return undefined;
      default:
        throw new SftpRefusal(FX.opUnsupported, 'Unsupported operation');
    }
  }

  private open(fields: FieldReader): readonly [number, FieldWriter] {
    const path = fields.string();
    const flags = fields.u32();
    const mode = toPut(fields).mode;
    const has = (flag: number): boolean => (flags & flag) !== 0;
    const how = {
      create: has(OPEN.create),
      exclusive: has(OPEN.exclusive),
      truncate: has(OPEN.truncate),
      ...(mode === undefined ? {} : { mode }),
    };
    return this.addHandle({ node: this.tree.openFile(path, how), append: has(OPEN.append), names: undefined });
  }

  private openDirectory(path: string): readonly [number, FieldWriter] {
    const node = this.tree.find(path);
    if (!isDirectory(node)) throw new SftpRefusal(FX.failure, 'not a directory');
    return this.addHandle({ node, append: false, names: [...node.entries.keys()] });
  }

  private addHandle(handle: Handle): readonly [number, FieldWriter] {
    const name = String(++this.lastHandle);
    this.handles.set(name, handle);
    return [FXP.handle, new FieldWriter().string(name)];
  }

  private handle(name: string): Handle {
    const handle = this.handles.get(name);
    if (handle === undefined) throw new SftpRefusal(FX.failure, 'bad file descriptor');
    return handle;
  }

  private read(fields: FieldReader): readonly [number, FieldWriter] {
    const { node } = this.handle(fields.string());
    const offset = fields.u64();
    const data = node.content.subarray(offset, offset + fields.u32());
    if (data.length === 0) throw new SftpRefusal(FX.eof, 'EOF');
    return [FXP.data, new FieldWriter().bytes(data)];
  }

  private write(fields: FieldReader): void {
    const { node, append } = this.handle(fields.string());
    const offset = fields.u64();
    this.tree.write(node, append ? node.content.length : offset, fields.bytes());
  }

  private readDirectory(name: string): readonly [number, FieldWriter] {
    const { node, names } = this.handle(name);
    const batch = names?.splice(0, 100) ?? [];
    if (batch.length === 0) throw new SftpRefusal(FX.eof, 'EOF');
    const reply = new FieldWriter().u32(batch.length);
    for (const entry of batch) {
      const found = node.entries.get(entry);
      reply.string(entry).string(entry);
      if (found === undefined) reply.u32(0);
      else reply.attributes(attributesOf(found));
    }
    return [FXP.name, reply];
  }
}

const status = (code: number, text: string): FieldWriter => new FieldWriter().u32(code).string(text).string('en');
const oneName = (name: string): FieldWriter => new FieldWriter().u32(1).string(name).string(name).u32(0);

/** What a client asks to set: a field it left out must not become a zero. */
const toPut = (fields: FieldReader): SftpAttributesPut => fields.attributesPut();
