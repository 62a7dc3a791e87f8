import { Agent, request } from 'node:http';

export interface Answer {
  readonly status: number;
  readonly metadata: unknown;
  readonly error: string;
  readonly etag: string;
  /** Of a background operation: its id. */
  readonly operation: string;
}

/** There was no answer. `refused`: nobody was there to hear; `lost`: nobody knows what came of it. */
export class NoAnswer extends Error {
  constructor(
    readonly kind: 'refused' | 'lost',
    message: string,
  ) {
    super(message);
  }
}

export interface CallOptions {
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 30_000;
/** Half of the daemon's limit. */
const IDLE_MS = 30_000;
const NOBODY_THERE = new Set(['ECONNREFUSED', 'ENOENT']);

/** Talks to one daemon on its socket. */
export class Api {
  private readonly agent = new Agent({ keepAlive: true, maxSockets: 256 });
  private lastCallMs = 0;

  constructor(readonly socket: string) {}

  /** @throws NoAnswer */
  call(method: string, path: string, { body, headers = {}, timeoutMs = TIMEOUT_MS }: CallOptions = {}): Promise<Answer> {
    this.dropIdleConnections();
    return new Promise((resolve, reject) => {
      const text = body === undefined ? undefined : JSON.stringify(body);
      const sent = request({
        socketPath: this.socket,
        method,
        path,
        agent: this.agent,
        headers: { ...headers, ...(text === undefined ? {} : { 'content-type': 'application/json' }) },
      });
      const timer = setTimeout(() => sent.destroy(new Error('no answer in time')), timeoutMs);
      const lost = (error: NodeJS.ErrnoException): void => {
        clearTimeout(timer);
        reject(new NoAnswer(NOBODY_THERE.has(error.code ?? '') ? 'refused' : 'lost', error.message));
      };
      sent.once('error', lost);
      sent.once('response', (reply) => {
        const parts: Buffer[] = [];
        reply.on('data', (part: Buffer) => parts.push(part));
        reply.once('error', lost);
        reply.once('close', () => lost(new Error('the answer ended early')));
        reply.once('end', () => {
          clearTimeout(timer);
          try {
            resolve(answerOf(reply.statusCode ?? 0, Buffer.concat(parts).toString(), reply.headers['etag'] ?? ''));
          } catch (error) {
            lost(error as Error);
          }
        });
      });
      sent.end(text);
    });
  }

  /** The metadata of a successful answer. @throws NoAnswer, Error */
  async get<T>(path: string, timeoutMs?: number): Promise<T> {
    const answer = await this.call('GET', path, timeoutMs === undefined ? {} : { timeoutMs });
    if (answer.status !== 200) throw new Error(`GET ${path}: ${answer.status} ${answer.error}`);
    return answer.metadata as T;
  }

  close(): void {
    this.agent.destroy();
  }

  /** A test that waits in `spawnSync` does not notice that the daemon has closed them. */
  private dropIdleConnections(): void {
    if (performance.now() - this.lastCallMs > IDLE_MS) for (const socket of Object.values(this.agent.freeSockets).flat()) socket?.destroy();
    this.lastCallMs = performance.now();
  }
}

function answerOf(status: number, text: string, etag: string): Answer {
  const { metadata, error, operation, error_code } = JSON.parse(text) as Record<string, unknown>;
  // Waiting for an operation is always answered with 200; what came of it is in the body.
  const code = typeof error_code === 'number' && error_code > 0 ? error_code : status;
  const id = typeof operation === 'string' ? (operation.split('/').at(-1) ?? '') : '';
  return { status: code, metadata, error: typeof error === 'string' ? error : '', etag, operation: id };
}
