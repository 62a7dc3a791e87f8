import { createServer, type Server } from 'node:http';
import { libc } from '@incus/drivers/host/libc.js';
import { clock } from '../clock.js';
import { errorBody } from './fault.filter.js';

/** An ordinary start is over by then. */
const PATIENCE_MS = 10_000;

/**
 * Answers on the service manager's socket while the daemon cannot serve yet, as one whose database is too old to serve on:
 * clients can connect there, and would wait without a word.
 */
export class EarlyAnswers {
  private readonly timer: NodeJS.Timeout | undefined;
  private server: Server | undefined;

  /** @param handed Descriptor of the socket; undefined where the daemon makes its own, which clients do not find yet. */
  constructor(
    handed: number | undefined,
    private readonly message: () => string,
    patienceMs = PATIENCE_MS,
  ) {
    if (handed !== undefined) this.timer = clock.after(patienceMs, () => this.open(handed));
  }

  private open(handed: number): void {
    this.server = createServer((_request, response) => {
      response.writeHead(503, { 'content-type': 'application/json', connection: 'close' }).end(errorBody(503, this.message()));
    });
    // The socket itself is taken over later: closing this server closes only its own descriptor.
    this.server.listen({ fd: libc().duplicate(handed) });
  }

  /** The daemon can answer by itself. */
  async close(): Promise<void> {
    clearTimeout(this.timer);
    const { server } = this;
    if (server === undefined) return;
    await new Promise<void>((resolve) => {
      server.close(() => resolve());
      server.closeAllConnections();
    });
  }
}
