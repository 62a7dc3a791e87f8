import type { Server } from 'node:http';
import type { Server as TlsServer } from 'node:https';
import { createServer, type Server as SocketServer, type Socket } from 'node:net';
import { learnUserOfPeer } from '@incus/drivers/host/sockets/peer-credentials.js';

/**
 * What a client of the unix socket writes before it speaks TLS there: `incus-user` does, which lets in users of the host who
 * may not use the socket themselves, each with a certificate of their own.
 */
const START_TLS = Buffer.from('STARTTLS\n');

/** Takes connections for two servers, and gives each to the one it wants by what it says first. */
export function startTlsServer(plain: Server, encrypted: () => TlsServer): SocketServer {
  const ignore = (): void => undefined;
  // Authorization goes by the user's name, so only this connection waits for it.
  const servePlain = async (socket: Socket): Promise<void> => {
    await learnUserOfPeer(socket);
    if (socket.destroyed) return;
    plain.emit('connection', socket.off('error', ignore));
    socket.resume();
  };
  return createServer({ allowHalfOpen: true }, (socket: Socket) => {
    // Nobody else hears of a client that goes before it has said anything.
    socket.on('error', ignore);
    let said: Buffer = Buffer.alloc(0);
    const hear = (chunk: Buffer): void => {
      said = said.length === 0 ? chunk : Buffer.concat([said, chunk]);
      const length = Math.min(said.length, START_TLS.length);
      const isStart = said.subarray(0, length).equals(START_TLS.subarray(0, length));
      if (isStart && length < START_TLS.length) return;
      socket.off('data', hear);
      socket.pause();
      const rest = isStart ? said.subarray(START_TLS.length) : said;
      if (rest.length > 0) socket.unshift(rest);
      if (isStart) encrypted().emit('connection', socket.off('error', ignore));
      else void servePlain(socket);
    };
    socket.on('data', hear);
    socket.once('end', () => {
      if (said.length === 0) socket.destroy();
    });
  });
}
