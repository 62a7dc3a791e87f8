import { libc } from '../libc.js';
import { readFileSync, readlinkSync } from '../lanes/blocking.js';

/** Descriptors that systemd hands over begin here (`SD_LISTEN_FDS_START`). */
const FIRST_HANDED = 3;
/** Time asked for at once while the end takes long, and how often, in milliseconds. */
const EXTENSION_MS = 60_000;
const EXTEND_EVERY_MS = 15_000;

type Environment = Readonly<Record<string, string | undefined>>;

export interface HandedDescriptor {
  readonly fd: number;
  readonly name: string;
}

/** What systemd has passed to this process: the sockets of socket units, and what the last daemon stored (sd_listen_fds(3)). */
export function handedDescriptors(environment: Environment): HandedDescriptor[] {
  // Variables of a parent that was not meant to pass them on name the parent.
  if (environment['LISTEN_PID'] !== String(process.pid)) return [];
  const names = (environment['LISTEN_FDNAMES'] ?? '').split(':');
  return Array.from({ length: Number(environment['LISTEN_FDS'] ?? '0') }, (_, at) => ({ fd: FIRST_HANDED + at, name: names[at] ?? '' }));
}

/** The descriptor of a socket that systemd listens on at `path`. Undefined when there is none, also when others were handed over. */
export function handedSocket(path: string, environment: Environment): number | undefined {
  const handed = handedDescriptors(environment);
  if (handed.length === 0) return undefined;
  // Connections that wait to be accepted have the path, too.
  const bound = readFileSync('/proc/net/unix', 'utf8')
    .split('\n')
    .filter((line) => line.endsWith(` ${path}`))
    .map((line) => `socket:[${line.split(/ +/)[6]}]`);
  return handed.find(({ fd }) => bound.includes(readlinkSync(`/proc/self/fd/${fd}`)))?.fd;
}

/** Tells systemd how far the daemon is (sd_notify(3)). Says nothing where nobody listens. */
export class ServiceManager {
  /** @param address `NOTIFY_SOCKET` of the environment. */
  constructor(
    private readonly address: string | undefined,
    private readonly warn: (message: string) => void,
  ) {}

  ready(): void {
    this.tell('READY=1');
  }

  /** The daemon ends by itself. systemd then skips `ExecStop`, whose client would wait at a socket that nobody serves. */
  stopping(): void {
    this.tell('STOPPING=1');
  }

  /** Asks for time until the process ends, again and again: the instances of a host that goes down have time limits of their own. */
  takesLong(): void {
    const extend = (): void => this.tell(`EXTEND_TIMEOUT_USEC=${EXTENSION_MS * 1000}`);
    extend();
    setInterval(extend, EXTEND_EVERY_MS).unref();
  }

  /** Asks for this much time to stop, on top of the usual. */
  takesUpTo(ms: number): void {
    this.tell(`EXTEND_TIMEOUT_USEC=${(ms + EXTENSION_MS) * 1000}`);
  }

  /** Has systemd keep a copy of a descriptor, and pass it to the next daemon. It closes the copy if the service is stopped. */
  store(name: string, fd: number): void {
    this.tell(`FDSTORE=1\nFDNAME=${name}`, fd);
  }

  /** Has systemd close its copies of that name. */
  forget(name: string): void {
    this.tell(`FDSTOREREMOVE=1\nFDNAME=${name}`);
  }

  private tell(text: string, fd?: number): void {
    if (this.address === undefined || this.address === '') return;
    const error = libc().sendDatagram(this.address, text, fd);
    if (error !== 0) this.warn(`Failed to send ${JSON.stringify(text)} to the service manager at ${this.address}: error ${error}`);
  }
}
