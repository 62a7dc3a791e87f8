import { hash, X509Certificate } from 'node:crypto';
import { messageOf } from '@incus/base/fault.js';
import { wildcardOf } from '@incus/api/ingress/route-config.js';
import { ifPresent } from '../../host/files/if-present.js';
import { readdir } from '../../host/lanes/files.js';
import type { HaproxyProcess } from '../haproxy.process.js';
import { ANY_ANSWER } from '../runtime-api.js';
import { CERTIFICATE_LIST, RELAY_KEY, RELAY_NAME, RELAY_PEERS } from './config-words.js';

/** One certificate for one host. Its file is named after its content, so it never changes. */
interface Entry {
  readonly file: string;
  readonly pem: string;
  readonly host: string;
  readonly filters: string;
}

const FILES = /\b[0-9a-f]{32}\.pem\b/g;
/** After this long, changes of routes go first. */
const SLICE_MS = 100;
/** A line must fit into HAProxy's buffer. */
const EXCEPTIONS_MAX = 50;
/** The first line is HAProxy's default, which cannot be removed and must not ask for a client certificate. */
const OWN_LINES = [`${RELAY_KEY} _default`, `${RELAY_KEY} [verify required ca-file ${RELAY_PEERS}] ${RELAY_NAME}`];

const lineOf = ({ file, filters }: Entry): string => `${file} ${filters}`;

/** The certificates of the current worker. Old workers accept no connections. One that HAProxy refuses is left out, and harms no other. */
export class ProxyCertificates {
  private readonly byHost = new Map<string, Entry>();
  /** By file. */
  private readonly wanted = new Map<string, Entry>();
  /** The files that may have to be added or removed, the latest last. */
  private readonly due = new Set<string>();
  /** Wildcards whose exceptions may have changed. */
  private readonly wildcards = new Set<string>();
  /** The hosts below each wildcard that has a certificate, if their own one is different and has an RSA key. */
  private readonly exceptions = new Map<string, Set<string>>();
  /** Undefined while it is not known what the worker has. */
  private loaded: Set<string> | undefined;
  /** So that a renewed wildcard does not parse all certificates below it again. */
  private readonly rsaKeys = new WeakMap<Entry, boolean>();
  private readonly refused = new Set<string>();

  constructor(
    private readonly haproxy: HaproxyProcess,
    private readonly warn: (message: string) => void,
  ) {}

  get refusedHosts(): string[] {
    return [...this.refused].flatMap((file) => this.wanted.get(file)?.host ?? []);
  }

  /** Call {@link settleWildcards} after the last one. */
  set(host: string, pem: string | undefined): void {
    if (pem === this.byHost.get(host)?.pem) return;
    this.put(host, pem, host);
    const wildcard = wildcardOf(host);
    if (!wildcard.startsWith('*') || (wildcard !== host && !this.byHost.has(wildcard))) return;
    this.wildcards.add(wildcard);
    if (wildcard === host) this.exceptions.delete(wildcard);
    else if (this.isException(host)) this.exceptions.get(wildcard)?.add(host);
    else this.exceptions.get(wildcard)?.delete(host);
  }

  /** HAProxy prefers a wildcard with an ECDSA key to the exact name with an RSA key, so the wildcard's line excludes such names. */
  settleWildcards(): void {
    for (const wildcard of this.wildcards) {
      const pem = this.byHost.get(wildcard)?.pem;
      if (pem === undefined) continue;
      const hosts = this.exceptions.get(wildcard) ?? this.findExceptions(wildcard);
      this.exceptions.set(wildcard, hosts);
      const excluded = [...hosts].sort().slice(0, EXCEPTIONS_MAX);
      this.put(wildcard, pem, [wildcard, ...excluded.map((host) => `!${host}`)].join(' '));
    }
    this.wildcards.clear();
  }

  /** Starts or reloads HAProxy with all certificates that it accepts. */
  async loadAll(): Promise<void> {
    this.loaded = undefined;
    const present = new Set(await this.filesOnDisk());
    await this.haproxy.write(this.usable().flatMap(({ file, pem }) => (present.has(file) ? [] : [[file, pem] as const])));
    for (;;) {
      await this.writeList(this.usable());
      try {
        return await this.haproxy.load();
      } catch (error) {
        const culprit = this.usable().find(({ file }) => messageOf(error).includes(file));
        if (culprit === undefined) throw error;
        this.refuse(culprit, messageOf(error));
        await this.haproxy.write([[culprit.file, undefined]]);
      }
    }
  }

  /** Adds before it removes, so a renewed host always has a certificate. @returns False if work is left for a further call. */
  async follow(worker: number): Promise<boolean> {
    const isKnown = this.loaded !== undefined;
    const loaded = this.loaded ?? (await this.filesIn(worker));
    if (!isKnown) for (const file of [...loaded, ...(await this.filesOnDisk()), ...this.wanted.keys()]) this.due.add(file);
    const isMissing = (file: string): boolean => !loaded.has(file) && !this.refused.has(file);
    const missing = [...this.due].reverse().flatMap((file) => (isMissing(file) ? (this.wanted.get(file) ?? []) : []));
    const stale = [...this.due].filter((file) => !this.wanted.has(file) && (!isKnown || loaded.has(file)));
    if (isKnown && missing.length + stale.length === 0) {
      this.due.clear();
      return true;
    }
    this.loaded = undefined;
    const steps = [
      ...missing.map((entry) => async () => (await this.add(worker, entry)) && loaded.add(entry.file)),
      ...stale.map((file) => () => this.remove(worker, file).then(() => loaded.delete(file))),
    ];
    for (const deadline = performance.now() + SLICE_MS; steps.length > 0 && performance.now() < deadline;) await steps.shift()?.();
    await this.writeList(this.usable().filter(({ file }) => loaded.has(file)));
    this.loaded = loaded;
    if (steps.length === 0) this.due.clear();
    return steps.length === 0;
  }

  private put(host: string, pem: string | undefined, filters: string): void {
    const before = this.byHost.get(host);
    const after = pem === undefined ? undefined : { file: `${hash('sha256', filters + pem).slice(0, 32)}.pem`, pem, host, filters };
    if (before?.file === after?.file) return;
    if (before !== undefined) {
      this.byHost.delete(host);
      this.wanted.delete(before.file);
      this.refused.delete(before.file);
      this.due.add(before.file);
    }
    if (after === undefined) return;
    this.byHost.set(host, after);
    this.wanted.set(after.file, after);
    this.due.add(after.file);
  }

  private findExceptions(wildcard: string): Set<string> {
    return new Set([...this.byHost.keys()].filter((host) => wildcardOf(host) === wildcard && this.isException(host)));
  }

  private isException(host: string): boolean {
    const entry = this.byHost.get(host);
    if (entry === undefined || entry.pem === this.byHost.get(wildcardOf(host))?.pem) return false;
    const isRsa = this.rsaKeys.get(entry) ?? new X509Certificate(entry.pem).publicKey.asymmetricKeyType === 'rsa';
    this.rsaKeys.set(entry, isRsa);
    return isRsa;
  }

  private async add(worker: number, entry: Entry): Promise<boolean> {
    const { file, pem } = entry;
    await this.haproxy.write([[file, pem]]);
    for (const { success, ...command } of [
      { line: `new ssl cert ${file}`, success: /New empty|already exists/ },
      { line: `set ssl cert ${file}`, payload: pem, success: /Transaction (created|updated)/ },
      { line: `commit ssl cert ${file}`, success: /Success/ },
      { line: `add ssl crt-list ${CERTIFICATE_LIST}`, payload: lineOf(entry), success: /Success/ },
    ]) {
      // An answer about a missing worker names no certificate, and is no refusal.
      const answer = await this.haproxy.api.ask(worker, { ...command, expect: /\.pem|certificate/ });
      if (success.test(answer)) continue;
      await this.remove(worker, file);
      return this.refuse(entry, answer);
    }
    return true;
  }

  private async remove(worker: number, file: string): Promise<void> {
    // Each of the first two fails if the certificate has not got that far. The last one fails while it is in use.
    for (const verb of ['abort ssl cert', `del ssl crt-list ${CERTIFICATE_LIST}`])
      await this.haproxy.api.ask(worker, { line: `${verb} ${file}`, expect: ANY_ANSWER });
    await this.haproxy.api.ask(worker, { line: `del ssl cert ${file}`, expect: /' deleted!|doesn't exist/ });
    await this.haproxy.write([[file, undefined]]);
  }

  /** Also aborts a transaction that a crash has left, which would block all others. */
  private async filesIn(worker: number): Promise<Set<string>> {
    const { api } = this.haproxy;
    const [, open] = /^\*(\S+)/m.exec(await api.ask(worker, { line: 'show ssl cert', expect: /^#/ })) ?? [];
    if (open !== undefined) await api.ask(worker, { line: `abort ssl cert ${open}`, expect: /aborted/ });
    return new Set((await api.ask(worker, { line: `show ssl crt-list ${CERTIFICATE_LIST}`, expect: /^#/ })).match(FILES));
  }

  private async filesOnDisk(): Promise<string[]> {
    return (await ifPresent(readdir(this.haproxy.directory)))?.filter((name) => name.match(FILES)?.[0] === name) ?? [];
  }

  private usable(): Entry[] {
    return [...this.wanted.values()].filter(({ file }) => !this.refused.has(file));
  }

  private writeList(entries: readonly Entry[]): Promise<void> {
    return this.haproxy.write([[CERTIFICATE_LIST, [...OWN_LINES, ...entries.map(lineOf), ''].join('\n')]]);
  }

  private refuse({ file, host }: Entry, reason: string): false {
    this.refused.add(file);
    this.warn(`HAProxy refused the certificate of "${host}": ${reason}`);
    return false;
  }
}
