import { randomUUID } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, type Server } from 'node:https';
import type { Duplex } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { setImmediate as turn } from 'node:timers/promises';
import { type WebSocket, WebSocketServer } from 'ws';
import type { AgentIdentity } from './agent-identity.js';

interface Operation {
  readonly command: readonly string[];
  readonly names: readonly string[];
  readonly sockets: Map<string, WebSocket>;
  readonly ended: Promise<{ readonly status: number; readonly error: string }>;
  readonly end: (status: number, error?: string) => void;
}

const INTERACTIVE = ['control', '0'];
const STREAMS = [...INTERACTIVE, '1', '2'];

/**
 * Answers as the agent in a guest does, on a unix socket of the host. It knows three commands: `echo`, `cat`, and `control`, which
 * prints the first order that it gets.
 */
export class FakeAgent {
  /** TLS handshakes so far. */
  handshakes = 0;
  /** What `GET` answers as metadata, by path; text is sent as it is. */
  readonly answers = new Map<string, unknown>([['/', ['/1.0']]]);
  /** Bodies of what was posted to `/1.0/events`. */
  readonly events: unknown[] = [];
  /** Body of the last `PUT /1.0`. */
  connection: unknown;
  /** False: as the agent of LXD 5.0, which has no route to wait for an operation. */
  canWait = true;
  /** False: as agents before 7.0.2, which have no route to forward a port. */
  canForward = true;
  /** True: as a starved guest, whose agent gives a command up before a further handshake has ended. */
  isSlow = false;
  private readonly server: Server;
  private readonly upgrades = new WebSocketServer({ noServer: true });
  private readonly operations = new Map<string, Operation>();

  constructor({ agent, host }: AgentIdentity) {
    this.server = createServer({ cert: agent.certificate, key: agent.key, ca: host.certificate, requestCert: true });
    this.server.on('secureConnection', () => {
      this.handshakes++;
      if (this.isSlow) this.operations.clear();
    });
    this.server.on('request', (request: IncomingMessage, response: ServerResponse) => void this.serve(request, response));
    this.server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => this.upgrade(request, socket, head));
  }

  listen(path: string): Promise<void> {
    return new Promise((resolve) => this.server.listen(path, resolve));
  }

  close(): Promise<void> {
    for (const { sockets } of this.operations.values()) for (const socket of sockets.values()) socket.terminate();
    this.server.closeAllConnections();
    return new Promise((resolve) => this.server.close(() => resolve()));
  }

  private async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const chunks: Buffer[] = [];
    for await (const chunk of request as AsyncIterable<Buffer>) chunks.push(chunk);
    const body: unknown = chunks.length === 0 ? undefined : JSON.parse(Buffer.concat(chunks).toString('utf8'));
    const path = request.url ?? '';
    const [, id = '', wait] = /^\/1\.0\/operations\/([^/]+)(\/wait)?$/.exec(path) ?? [];
    const operation = this.operations.get(id);
    const answer = (metadata: unknown): void => void response.end(JSON.stringify({ type: 'sync', status_code: 200, metadata }));
    const refuse = (error: string): void => void response.end(JSON.stringify({ type: 'error', error, error_code: 404 }));
    if (request.method === 'PUT' && path === '/1.0') return answer(void (this.connection = body));
    if (path === '/1.0/exec') return answer(this.begin(body as { command: string[]; interactive: boolean }));
    if (path === '/1.0/events') return answer(void this.events.push(body));
    if (operation !== undefined) {
      if (!this.canWait && wait !== undefined) return refuse('not found');
      if (!this.canWait && (await Promise.race([operation.ended, turn()])) === undefined) return answer({ status_code: 103 });
      const { status, error } = await operation.ended;
      return wait !== undefined && error !== '' ? refuse(error) : answer({ err: error, metadata: { return: status } });
    }
    const known = this.answers.get(path);
    if (typeof known === 'string') return void response.end(known);
    return known === undefined ? refuse('not found') : answer(known);
  }

  private begin({ command, interactive }: { readonly command: readonly string[]; readonly interactive: boolean }): unknown {
    const id = randomUUID();
    let end: Operation['end'] = () => undefined;
    const ended: Operation['ended'] = new Promise((resolve) => (end = (status, error = '') => resolve({ status, error })));
    const names = interactive ? INTERACTIVE : STREAMS;
    this.operations.set(id, { command, names, sockets: new Map(), ended, end });
    return { id, metadata: { fds: Object.fromEntries(names.map((name) => [name, name])) } };
  }

  private upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    if (request.url === '/1.0/sftp') {
      // What follows is an echo: that it gets through is all that matters here.
      socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: sftp\r\n\r\nhello');
      return void socket.pipe(socket);
    }
    if (request.url === '/1.0/port-forward') return void buffer(request).then((body) => this.forward(socket, body));
    const [, id = '', name = ''] = /^\/1\.0\/operations\/([^/]+)\/websocket\?secret=(.+)$/.exec(request.url ?? '') ?? [];
    const operation = this.operations.get(id);
    if (operation === undefined) return void socket.end('HTTP/1.1 500 Internal Server Error\r\n\r\n');
    this.upgrades.handleUpgrade(request, socket, head, (client) => {
      operation.sockets.set(name, client);
      if (operation.sockets.size === operation.names.length) this.run(operation);
    });
  }

  /** Port 7 is an echo that first repeats the request. All other ports are closed. */
  private forward(socket: Duplex, body: Buffer): void {
    const refuse = (status: number, error: string): void =>
      void socket.end(`HTTP/1.1 ${status} Error\r\nConnection: close\r\n\r\n${JSON.stringify({ type: 'error', error })}`);
    if (!this.canForward) return refuse(404, 'not found');
    if ((JSON.parse(body.toString('utf8')) as { port: number }).port !== 7) return refuse(500, 'connection refused');
    socket.write(`HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n${body.toString('utf8')}`);
    socket.pipe(socket);
  }

  private run({ command: [program, ...words], sockets, end }: Operation): void {
    const output = sockets.get('1') ?? sockets.get('0');
    const finish = (status: number, error?: string): void => {
      for (const socket of sockets.values()) {
        socket.send('');
        socket.close();
      }
      end(status, error);
    };
    if (program === 'echo') {
      output?.send(Buffer.from(`${words.join(' ')}\n`));
      finish(0);
    } else if (program === 'cat') {
      sockets.get('0')?.on('message', (data: Buffer, isBinary) => (isBinary ? output?.send(data) : finish(0)));
    } else if (program === 'control') {
      sockets.get('control')?.once('message', (data: Buffer) => {
        output?.send(Buffer.from(data.toString('utf8')));
        finish(0);
      });
    } else {
      finish(127, `exec: "${program}": executable file not found in $PATH`);
    }
  }
}
