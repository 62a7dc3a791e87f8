import type { IncomingMessage } from 'node:http';
import type { Transport, TransportRequest, Upgraded } from '@incus/client/transport.js';
import { clearProgress } from '../output/progress.js';
import { printErrorLine } from '../output/stdio.js';

/** A server that is busy answers within this time. */
const PATIENCE_MS = 5_000;

/**
 * Names the server that a command waits for, once, when an answer does not begin for some seconds: a daemon that hangs accepts connections
 * and says nothing. The command goes on waiting.
 */
export class SlowAnswers implements Transport {
  readonly baseUrl: string;
  readonly socketPath: string;
  readonly serverCertificate: string;
  private isTold = false;

  constructor(
    private readonly inner: Transport,
    private readonly patienceMs = PATIENCE_MS,
    private readonly tell: (line: string) => void = printErrorLine,
  ) {
    ({ baseUrl: this.baseUrl, socketPath: this.socketPath, serverCertificate: this.serverCertificate } = inner);
  }

  request(request: TransportRequest): Promise<IncomingMessage> {
    return takesLong(request) ? this.inner.request(request) : this.watch(this.inner.request(request));
  }

  upgrade(request: TransportRequest): Promise<Upgraded | IncomingMessage> {
    return this.watch(this.inner.upgrade(request));
  }

  close(): void {
    this.inner.close();
  }

  private async watch<T>(answer: Promise<T>): Promise<T> {
    const timer = setTimeout(() => this.notice(), this.patienceMs);
    try {
      return await answer;
    } finally {
      clearTimeout(timer);
    }
  }

  private notice(): void {
    if (this.isTold) return;
    this.isTold = true;
    clearProgress();
    const where = this.socketPath === '' ? `The server at ${this.baseUrl}` : `The Incus daemon (socket path: ${this.socketPath})`;
    this.tell(`${where} has not answered for ${this.patienceMs / 1000} seconds. Still waiting`);
  }
}

/** An operation is waited for with its own progress, and an upload or a cluster shutdown is answered at its end. */
const takesLong = ({ path, body }: TransportRequest): boolean =>
  /\/(wait|cluster\/x-shutdown)(\?|$)/.test(path) || (typeof body === 'object' && !(body instanceof Uint8Array));
