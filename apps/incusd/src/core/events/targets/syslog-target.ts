import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { Event, EventLogging } from '@incus/api/server/event.js';
import { quote } from '@incus/api/values/go-text.js';
import { parseSyslogAddress, type SyslogAddress, syslogFacility } from '@incus/api/server/syslog-config.js';
import { systemTrust } from '@incus/client/web/authorities.js';
import { nameLookups } from '@incus/drivers/host/network/name-lookups.js';
import { clock } from '../../clock.js';
import type { Log } from '../../log.js';
import type { EventTarget } from './event-target.js';
import { EventQueue, EventsRefused } from './event-queue.js';
import { truncated } from './truncated.js';

const SENT_MAX = 1000;
const ANSWER_MS = 10_000;
/** A datagram holds 65,507 bytes. */
const UDP_LINE_BYTES_MAX = 65_000;

/** For an unknown facility that an older version stored. */
const DAEMON = 3;
const SEVERITIES: Readonly<Record<string, number>> = { panic: 3, fatal: 3, error: 3, warning: 4, warn: 4, trace: 4, debug: 7 };
const INFO = 6;

export interface SyslogServer {
  /** As {@link parseSyslogAddress} reads it. */
  readonly address: string;
  /** PEM, for TLS; empty: the CAs of the system. */
  readonly authority: string;
  readonly facility: string;
  readonly hostName: string;
}

/** One line as the stock daemon sends it, without its end. */
export function syslogLine(event: Event, { facility, hostName }: Pick<SyslogServer, 'facility' | 'hostName'>, pid = process.pid): string {
  const level = event.type === 'logging' ? (event.metadata as EventLogging).level : 'info';
  const priority = (syslogFacility(facility) ?? DAEMON) * 8 + (SEVERITIES[level.toLowerCase()] ?? INFO);
  // JSON escapes line ends, so an event cannot forge a second line.
  return `<${priority}>${event.timestamp} ${hostName} incus[${pid}]: type: ${event.type} log: ${JSON.stringify(event.metadata)}`;
}

/** Sends events to a syslog server. */
export class SyslogTarget implements EventTarget {
  private readonly queue: EventQueue<string>;
  private readonly address: SyslogAddress | undefined;
  private connection: Socket | undefined;

  constructor(
    private readonly server: SyslogServer,
    log: Log,
    attemptsMax: number | undefined,
  ) {
    this.address = parseSyslogAddress(server.address);
    this.queue = new EventQueue({ batchMax: SENT_MAX, attemptsMax, sizeOf: (line) => line.length, send: (lines) => this.send(lines) }, log);
  }

  add(event: Event): void {
    const line = syslogLine(event, this.server);
    this.queue.add(`${this.address?.protocol === 'udp' ? truncated(line, UDP_LINE_BYTES_MAX) : line}\n`);
  }

  async close(): Promise<void> {
    await this.queue.close();
    this.connection?.destroySoon();
  }

  private async send(lines: readonly string[]): Promise<void> {
    const { address } = this;
    if (address === undefined) throw new EventsRefused(`invalid syslog address ${quote(this.server.address)}`);
    await (address.protocol === 'udp' ? sendDatagrams(lines, address) : this.stream(lines.join(''), address));
  }

  private async stream(text: string, address: SyslogAddress): Promise<void> {
    const open = this.connection?.writable === true ? this.connection : undefined;
    const socket = open ?? this.connect(address);
    this.connection = socket;
    const timer = clock.after(ANSWER_MS, () => socket.destroy(new Error('the server did not accept the events within 10 s')));
    try {
      if (open === undefined) await once(socket, address.protocol === 'tls' ? 'secureConnect' : 'connect');
      await new Promise<void>((resolve, reject) => {
        socket.write(text, (error) => ((error ?? socket.errored) ? reject(socket.errored ?? error) : resolve()));
      });
    } finally {
      clearTimeout(timer);
    }
  }

  private connect({ protocol, host, port }: SyslogAddress): Socket {
    const { authority } = this.server;
    const trust = (): object => (authority === '' ? { secureContext: systemTrust(process.env, 'TLSv1.2') } : { ca: authority });
    const socket: Socket =
      protocol === 'tls' ? connectTls({ host, port, servername: isIP(host) === 0 ? host : '', ...trust() }) : connect({ host, port });
    // After an error, the next batch opens a new connection.
    return socket.on('error', () => socket.destroy()).resume();
  }
}

async function sendDatagrams(lines: readonly string[], { host, port }: SyslogAddress): Promise<void> {
  // UDP cannot tell which address of a name works, and most servers listen on IPv4.
  const [{ address, family }] = await nameLookups.addressesOf(host, { verbatim: false });
  const socket = createSocket(family === 6 ? 'udp6' : 'udp4');
  try {
    for (const line of lines)
      await new Promise<void>((resolve, reject) => {
        socket.removeAllListeners('error').once('error', reject);
        socket.send(line, port, address, (error) => (error ? reject(error) : resolve()));
      });
  } finally {
    socket.close();
  }
}
