import { Duplex, Writable } from 'node:stream';
import { callbackify } from 'node:util';
import { Fault } from '@incus/base/fault.js';
import { CONSOLE_LOG_MAX } from '../../console-log.js';
import type { ConsoleSession } from '../../sessions.js';
import { appendFile, rename, stat } from '../../../host/lanes/files.js';
import { ifPresent } from '../../../host/files/if-present.js';

/** Output that a client or the log does not take is dropped beyond this, in bytes: the guest does not wait for it. */
const UNREAD_MAX = 1024 * 1024;

/**
 * The first serial port of a VM. It is read for as long as the VM runs, whether or not anybody looks, so that
 * the log is complete; what the guest prints while no daemon runs is lost.
 */
export class SerialConsole {
  private readonly clients = new Set<Duplex>();
  private readonly log = new Writable({
    writev: (parts, done) => callbackify(() => this.append(Buffer.concat(parts.map(({ chunk }) => chunk as Buffer))))(done),
  });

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
    if (this.log.writableLength < UNREAD_MAX) this.log.write(chunk);
    for (const client of this.clients) if (client.readableLength < UNREAD_MAX) client.push(chunk);
  }

  /** A full or stalled disk costs the log, not the VM. */
  private async append(output: Buffer): Promise<void> {
    const chunk = output.subarray(-CONSOLE_LOG_MAX / 2);
    try {
      const size = (await ifPresent(stat(this.logFile)))?.size ?? 0;
      if (size + chunk.length > CONSOLE_LOG_MAX / 2 && size > 0) await rename(this.logFile, `${this.logFile}.1`);
      await appendFile(this.logFile, chunk, { mode: 0o600 });
    } catch (error) {
      if (!(error instanceof Fault) && (error as NodeJS.ErrnoException).code === undefined) throw error;
    }
  }
}
