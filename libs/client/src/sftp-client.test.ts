import { expect, test } from '@jest/globals';
import { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { isMissing, SftpClient } from './sftp-client.js';
import type { FileAttributes } from './sftp-packets.js';
import { isDirectory, Packet, PacketReader, PacketWriter, SftpStatus } from './sftp-packets.js';

function connectedPair(): [Duplex, Duplex] {
  const ends: Duplex[] = [];
  const end = (other: number): Duplex =>
    new Duplex({
      read: () => undefined,
      write(chunk, _encoding, done): void {
        ends[other]!.push(chunk);
        done();
      },
    });
  ends.push(end(1), end(0));
  return [ends[0]!, ends[1]!];
}

/** Keeps files in memory. Reads give at most `readBytesMax`, as servers may. */
class FakeServer {
  readonly files = new Map<string, Buffer>();
  private readonly handles = new Map<string, string>();
  private buffered = Buffer.alloc(0);

  constructor(
    private readonly connection: Duplex,
    private readonly readBytesMax = Infinity,
  ) {
    connection.on('data', (chunk: Buffer) => {
      this.buffered = Buffer.concat([this.buffered, chunk]);
      while (this.buffered.length >= 4 && this.buffered.length >= 4 + this.buffered.readUInt32BE(0)) {
        const length = this.buffered.readUInt32BE(0);
        this.handle(new PacketReader(this.buffered.subarray(4, 4 + length)));
        this.buffered = this.buffered.subarray(4 + length);
      }
    });
  }

  fallSilent(): void {
    this.connection.removeAllListeners('data');
  }

  private reply(packet: PacketWriter): void {
    for (const part of packet.finish()) this.connection.write(part);
  }

  private status(id: number, code: number, text = ''): void {
    this.reply(new PacketWriter().byte(Packet.Status).uint32(id).uint32(code).text(text).text(''));
  }

  private handle(packet: PacketReader): void {
    const type = packet.byte();
    const id = packet.uint32();
    if (type === Packet.Init) return this.reply(new PacketWriter().byte(Packet.Version).uint32(3));
    const name = packet.bytes().toString();
    switch (type) {
      case Packet.Open: {
        const create = (packet.uint32() & 8) !== 0;
        if (!create && !this.files.has(name)) return this.status(id, SftpStatus.NoSuchFile, 'x');
        if (create) this.files.set(name, Buffer.alloc(0));
        this.handles.set(`h${id}`, name);
        return this.reply(new PacketWriter().byte(Packet.Handle).uint32(id).text(`h${id}`));
      }
      case Packet.Read:
        return this.read(id, this.files.get(this.handles.get(name)!)!, packet.uint64(), packet.uint32());
      case Packet.Write: {
        const file = this.handles.get(name)!;
        const offset = packet.uint64();
        const data = packet.bytes();
        const old = this.files.get(file)!;
        const grown = Buffer.alloc(Math.max(old.length, offset + data.length));
        old.copy(grown);
        data.copy(grown, offset);
        this.files.set(file, grown);
        return this.status(id, SftpStatus.Ok);
      }
      case Packet.Stat: {
        const file = this.files.get(name);
        if (file === undefined) return this.status(id, SftpStatus.NoSuchFile);
        return this.reply(
          new PacketWriter().byte(Packet.Attrs).uint32(id).attributes({ size: file.length, mode: 0o40755, uid: 1, gid: 2 }),
        );
      }
      case Packet.Close:
        return this.status(id, SftpStatus.Ok);
      default:
        return this.status(id, SftpStatus.Failure, 'no');
    }
  }

  private read(id: number, content: Buffer, offset: number, length: number): void {
    const data = content.subarray(offset, offset + Math.min(length, this.readBytesMax));
    if (data.length === 0) this.status(id, SftpStatus.Eof);
    else this.reply(new PacketWriter().byte(Packet.Data).uint32(id).bytes(data));
  }
}

async function start(readBytesMax?: number): Promise<{ client: SftpClient; server: FakeServer }> {
  const [ours, theirs] = connectedPair();
  const server = new FakeServer(theirs, readBytesMax);
  return { client: await SftpClient.over(ours), server };
}

const content = Buffer.from(Array.from({ length: 200_001 }, (_, index) => index % 251));

test.each([Infinity, 10_000, 32_767])('a file comes back as it was written, also when reads are cut to %d bytes', async (readBytesMax) => {
  const { client, server } = await start(readBytesMax);
  await pipeline([content.subarray(0, 7), content.subarray(7, 150_000), content.subarray(150_000)], client.createWriteStream('/f'));
  expect(server.files.get('/f')!.equals(content)).toBe(true);
  const read = Buffer.concat((await client.createReadStream('/f').toArray()) as Buffer[]);
  expect(read.equals(content)).toBe(true);
});

test('an upload reuses its buffers only after their answers', async () => {
  const { client, server } = await start();
  const large = Buffer.concat(Array.from({ length: 8 }, () => content));
  let at = 0;
  await client.upload('/f', (buffer) => {
    const count = large.copy(buffer, 0, at);
    at += count;
    return count;
  });
  expect(server.files.get('/f')!.equals(large)).toBe(true);
});

test('attributes and failures are told', async () => {
  const { client, server } = await start();
  server.files.set('/d', content);
  const attributes: FileAttributes = await client.stat('/d');
  expect(attributes).toMatchObject({ size: content.length, uid: 1, gid: 2 });
  expect(isDirectory(attributes)).toBe(true);
  const missing = await client.stat('/nope').catch((error: unknown) => error);
  expect(isMissing(missing)).toBe(true);
  await expect(client.rmdir('/d')).rejects.toThrow('sftp: "no" (SSH_FX_FAILURE)');
  await expect(client.createReadStream('/nope').toArray()).rejects.toThrow('file does not exist');
});

test('a lost connection fails what is waiting and what comes', async () => {
  const { client, server } = await start();
  server.fallSilent();
  const waiting = client.stat('/x');
  client.close();
  await expect(waiting).rejects.toThrow('connection lost');
  await expect(client.stat('/x')).rejects.toThrow('connection lost');
});

test('a file is read from an offset, and one that cannot be opened is an error before the first read', async () => {
  const { client, server } = await start(10_000);
  server.files.set('/f', content);
  const read = Buffer.concat((await (await client.openReadStream('/f', 77)).toArray()) as Buffer[]);
  expect(read.equals(content.subarray(77))).toBe(true);
  await expect(client.openReadStream('/nope')).rejects.toThrow('file does not exist');
});

test.each([
  [0, 'too short'],
  [2 ** 30, 'too long'],
])('a packet of %d bytes ends the connection', async (length, message) => {
  const [ours, theirs] = connectedPair();
  const connecting = SftpClient.over(ours);
  for (const part of new PacketWriter().uint32(length).finish().slice(1)) theirs.write(part);
  await expect(connecting).rejects.toThrow(message);
});
