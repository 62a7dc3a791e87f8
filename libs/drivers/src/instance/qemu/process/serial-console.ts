import { Duplex } from 'node:stream';
import { CONSOLE_LOG_MAX } from '../../console-log.js';
import type { ConsoleSession } from '../../sessions.js';
import { appendFileSync, renameSync, statSync } from '../../../host/lanes/blocking.js';

/** Output that a client does not read is dropped beyond this, in bytes: the guest does not wait for it. */
const UNREAD_MAX = 1024 * 1024;

/**
 * The first serial port of a VM. It is read for as long as the VM runs, whether or not anybody looks, so that
 * the log is complete; what the guest prints while no daemon runs is lost.
 */
export class SerialConsole {
  private readonly clients = new Set<Duplex>();

  constructor(
    private readonly port: Duplex,
    private readonly logFile: string,
  ) {
    port.on('data', (chunk: Buffer) => this.hear(chunk));
    port.on('error', () => port.destroy());
    port.on('close', () => {
      for (const client of this.clients) client.destroy();
    });
  }

  /** Every client sees all output from now on, and all may type. */
  attach(): ConsoleSession {
    const { port, clients } = this;
    const client = new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        if (port.writable) port.write(chunk, () => done());
        else done();
      },
    });
    client.on('error', () => undefined);
    const closed = new Promise<void>((resolve) => {
      client.once('close', () => {
        clients.delete(client);
        resolve();
      });
    });
    if (port.destroyed) client.destroy();
    else clients.add(client);
    // A serial line has no size.
    return { stream: client, closed, resize: () => undefined, close: () => void client.destroy() };
  }

  close(): void {
    this.port.destroy();
  }

  private hear(chunk: Buffer): void {
    this.log(chunk);
    for (const client of this.clients) if (client.readableLength < UNREAD_MAX) client.push(chunk);
  }

  /** By this thread, so that the order is the guest's. A full disk costs the log, not the VM. */
  private log(chunk: Buffer): void {
    try {
      const size = statSync(this.logFile, { throwIfNoEntry: false })?.size ?? 0;
      if (size + chunk.length > CONSOLE_LOG_MAX / 2 && size > 0) renameSync(this.logFile, `${this.logFile}.1`);
      appendFileSync(this.logFile, chunk, { mode: 0o600 });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    }
  }
}
