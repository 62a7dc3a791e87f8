import { createSocket, type Socket as Datagrams } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { Inject, Injectable } from '@nestjs/common';
import { invalid, messageOf } from '@incus/base/fault.js';
import { clock } from '../../core/clock.js';
import { parseListenAddress } from '../../core/http/listeners.js';
import { Log } from '../../core/log.js';
import { ZoneAnswers } from './zone-answers.js';

const DNS_PORT = 53;
/** A connection that is idle for this long is closed. */
const IDLE_MS = 10_000;
const CONNECTIONS_MAX = 100;

interface Listening {
  readonly streams: Server;
  readonly datagrams: Datagrams;
  readonly connections: Set<Socket>;
}

/** Serves network zones to other DNS servers at `core.dns_address`, over TCP and UDP. */
@Injectable()
export class DnsServer {
  private address = '';
  private listening: Listening | undefined;

  constructor(
    @Inject(ZoneAnswers) private readonly answers: ZoneAnswers,
    @Log private readonly log: Log,
  ) {}

  /**
   * Changes the listen address; an empty one stops the server. After a failure the previous address still works.
   * @throws Fault `invalid`
   */
  async listenOn(address: string): Promise<void> {
    if (address === this.address) return;
    const before = this.address;
    await this.close();
    try {
      if (address !== '') this.listening = await this.open(address);
      this.address = address;
    } catch (error) {
      if (before !== '') await this.listenOn(before);
      throw invalid(`Cannot listen on DNS address ${JSON.stringify(address)}: ${messageOf(error)}`);
    }
  }

  async close(): Promise<void> {
    const { listening } = this;
    this.listening = undefined;
    this.address = '';
    if (listening === undefined) return;
    for (const connection of listening.connections) connection.destroy();
    await Promise.all([
      new Promise<void>((resolve) => listening.streams.close(() => resolve())),
      new Promise<void>((resolve) => listening.datagrams.close(() => resolve())),
    ]);
  }

  private async open(text: string): Promise<Listening> {
    const { host, port } = parseListenAddress(text, DNS_PORT);
    const connections = new Set<Socket>();
    const streams = createServer((socket) => {
      connections.add(socket);
      socket.on('close', () => connections.delete(socket));
      this.converse(socket);
    });
    streams.maxConnections = CONNECTIONS_MAX;
    const isOld = host !== '' && !host.includes(':');
    const datagrams = createSocket({ type: isOld ? 'udp4' : 'udp6' });
    try {
      streams.listen({ port, ...(host === '' ? {} : { host }) });
      await once(streams, 'listening');
      datagrams.bind(port, host === '' ? '::' : host);
      await once(datagrams, 'listening');
    } catch (error) {
      streams.close();
      datagrams.close();
      throw error;
    }
    const failed = (error: Error): void => this.log.error({ err: error }, 'the DNS server failed');
    streams.on('error', failed);
    datagrams.on('error', failed);
    datagrams.on('message', (message, from) => {
      void this.reply(message, from.address, false).then((replies) => {
        // The client may be gone, and a failed reply needs no action.
        for (const reply of replies) datagrams.send(reply, from.port, from.address, () => undefined);
      });
    });
    return { streams, datagrams, connections };
  }

  /** Over TCP, each message is preceded by its length. Queries are answered in order. */
  private converse(socket: Socket): void {
    let pending = Buffer.alloc(0);
    let queue = Promise.resolve();
    socket.setTimeout(IDLE_MS, () => socket.destroy());
    socket.on('error', () => socket.destroy());
    socket.on('data', (chunk: Buffer) => {
      pending = Buffer.concat([pending, chunk]);
      while (pending.length >= 2 && pending.length >= 2 + pending.readUInt16BE(0)) {
        const message = pending.subarray(2, 2 + pending.readUInt16BE(0));
        pending = pending.subarray(2 + message.length);
        queue = queue.then(async () => {
          for (const reply of await this.reply(message, socket.remoteAddress ?? '', true)) {
            const length = Buffer.alloc(2);
            length.writeUInt16BE(reply.length);
            if (socket.writable) socket.write(Buffer.concat([length, reply]));
          }
        });
      }
    });
  }

  private async reply(message: Buffer, from: string, isStream: boolean): Promise<Buffer[]> {
    try {
      return await this.answers.answer(message, { address: from.replace(/^::ffff:/, ''), isStream }, clock.nowMs());
    } catch (error) {
      this.log.error({ err: error }, 'could not answer a DNS query');
      return [];
    }
  }
}
