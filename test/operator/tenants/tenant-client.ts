import { Agent, request } from 'node:https';

export interface Call {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  /** Below /1.0, with its query. */
  readonly path: string;
  readonly body?: object;
}

export interface Outcome {
  /** Empty on success. */
  readonly error: string;
  readonly metadata: unknown;
  /** Everything that the server has sent. */
  readonly text: string;
  readonly operation: string | undefined;
}

interface Envelope {
  readonly error?: string;
  readonly operation?: string;
  readonly metadata?: unknown;
}

/** Calls the API over HTTPS with a token, as the programs of a tenant do. */
export class TenantClient {
  private readonly agent = new Agent({ keepAlive: true, rejectUnauthorized: false });

  constructor(private readonly token: string) {}

  /** Also waits for the operation. */
  async call(address: string, call: Call): Promise<Outcome> {
    const first = await this.send(address, call);
    const operation = /[0-9a-f-]{36}/.exec(first.operation ?? '')?.[0];
    if (operation === undefined) return { error: first.error ?? '', metadata: first.metadata, text: JSON.stringify(first), operation };
    const last = await this.send(address, { method: 'GET', path: `operations/${operation}/wait?timeout=120` });
    const isRunning = (last.metadata as { status?: string } | null | undefined)?.status === 'Running';
    return {
      error: isRunning ? 'The operation did not end' : (last.error ?? ''),
      metadata: last.metadata,
      text: JSON.stringify([first, last]),
      operation,
    };
  }

  close(): void {
    this.agent.destroy();
  }

  private send(address: string, { method, path, body }: Call): Promise<Envelope> {
    const options = { method, agent: this.agent, headers: { authorization: `Bearer ${this.token}` } };
    return new Promise((resolve, reject) => {
      const sent = request(`https://${address}/1.0/${path}`, options, (reply) => {
        const chunks: Buffer[] = [];
        reply.on('data', (chunk: Buffer) => chunks.push(chunk)).on('error', reject);
        reply.on('end', () => resolve(JSON.parse(Buffer.concat(chunks).toString()) as Envelope));
      });
      sent.on('error', reject).end(body === undefined ? undefined : JSON.stringify(body));
    });
  }
}
