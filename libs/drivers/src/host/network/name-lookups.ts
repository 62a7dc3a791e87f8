import dns, { type LookupAddress, type LookupOptions } from 'node:dns';
import { isIP } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { callbackify } from 'node:util';
import { ifInstalled } from '../files/if-present.js';
import { run } from '../programs/process.js';
import { SharedCalls } from '../programs/shared-calls.js';

/** A lookup waits so long for the thread before it starts a process. */
const THREAD_WAIT_MS = 200;
/** Longer than glibc needs to give up on three silent servers. */
const DEADLINE_MS = 60_000;
/** Further names fail at once. */
const PROCESSES_MAX = 256;

type Addresses = [LookupAddress, ...LookupAddress[]];
type Lookup = (host: string, options: LookupOptions) => Promise<LookupAddress[]>;

const lookupError = (code: string, hostname: string): Error =>
  Object.assign(new Error(`getaddrinfo ${code} ${hostname}`), { code, hostname, syscall: 'getaddrinfo' });

/**
 * Resolves host names so that a silent DNS server holds only the names that need it. Node has two threads for all lookups. This takes
 * one, which leaves the other to the cluster log. While it is busy, `getent` asks the same sources in a process for each name.
 */
export class NameLookups {
  private readonly calls = new SharedCalls<LookupAddress[]>(DEADLINE_MS, (key) => lookupError('EAI_AGAIN', key.split(' ')[0] ?? ''));
  private threadUse: Promise<unknown> | undefined;
  private processes = 0;

  constructor(private readonly inThread: Lookup = (host, options) => dns.promises.lookup(host, { ...options, all: true })) {}

  /** @throws As `dns.lookup` does */
  async addressesOf(host: string, options: LookupOptions = {}): Promise<Addresses> {
    if (isIP(host) !== 0) return [{ address: host, family: isIP(host) }];
    const key = [host, options.family, options.hints, options.verbatim].join(' ');
    const [first, ...rest] = await this.calls.run(key, () => this.lookUp(host, options));
    if (first === undefined) throw lookupError('ENOTFOUND', host);
    return [first, ...rest];
  }

  /** Takes the place of `dns.lookup`, which all sockets of this thread call, also those of libraries. */
  install(): void {
    type Done = (error: unknown, address?: string | LookupAddress[], family?: number) => void;
    const lookup = (host: string, ...rest: [Done] | [LookupOptions | number | undefined, Done]): void => {
      const [given = {}, done] = rest.length === 1 ? [undefined, rest[0]] : rest;
      const options = typeof given === 'number' ? { family: given } : given;
      callbackify(() => this.addressesOf(host, options))((error: Error | null, all) => {
        if (error !== null) done(error);
        else if (options.all) done(null, all);
        else done(null, all[0].address, all[0].family);
      });
    };
    Object.assign(dns, { lookup });
  }

  private async lookUp(host: string, options: LookupOptions): Promise<LookupAddress[]> {
    const untilMs = performance.now() + THREAD_WAIT_MS;
    while (this.threadUse !== undefined) {
      const leftMs = untilMs - performance.now();
      if (leftMs <= 0) return this.inProcess(host, options);
      await Promise.race([this.threadUse, pause(leftMs)]);
    }
    const found = this.inThread(host, options);
    this.threadUse = Promise.allSettled([found]).then(() => (this.threadUse = undefined));
    return found;
  }

  private async inProcess(host: string, options: LookupOptions): Promise<LookupAddress[]> {
    if (this.processes >= PROCESSES_MAX) throw lookupError('EAI_AGAIN', host);
    this.processes++;
    const result = await ifInstalled(run(['getent', '--', 'ahosts', host], { timeoutMs: DEADLINE_MS })).finally(() => this.processes--);
    if (result === undefined) return this.inThread(host, options);
    const wanted = Number(String(options.family ?? 0).replace('IPv', ''));
    const found = [...new Set(result.stdout.match(/^\S+/gm))]
      .map((address) => ({ address, family: isIP(address) }))
      .filter(({ family }) => wanted === 0 || family === wanted);
    return options.verbatim === false ? found.sort((a, b) => a.family - b.family) : found;
  }
}

/** One for the whole process, like the threads that it guards. */
export const nameLookups = new NameLookups();
