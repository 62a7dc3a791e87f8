import type { RecordWithTtl } from 'node:dns';
import type { Miss } from './upstream-dns.js';

/** The lookups for A and AAAA, and the connections that follow, share one answer. */
const REUSE_MS = { found: 5_000, empty: 1_000, unknown: 1_000, failed: 0 };
/** Clients connect a little after their answer has expired. */
const GRACE_MS = 60_000;
const TTL_SECONDS_MAX = 3_600;
const NAME_ADDRESSES_MAX = 512;
/** Names and addresses together. */
const SIZE_MAX = 4_096;

export type Found = { readonly addresses: readonly string[]; readonly ttlSeconds: number } | Miss;

interface Entry {
  readonly found: Found;
  readonly reusableUntilMs: number;
  /** When the guest itself has last looked it up. 0 if only the gateway has. */
  askedAtMs: number;
  /** Until when each address counts as the name's, the latest last. Servers give a different part of their addresses each time. */
  readonly addresses: ReadonlyMap<string, number>;
}

/** Which addresses the names that one guest has asked for have, and had. */
export class AddressBook {
  /** The latest last. */
  private readonly entries = new Map<string, Entry>();
  private size = 0;

  constructor(private readonly nowMs: () => number = () => performance.now()) {}

  recent(name: string): Found | undefined {
    const entry = this.entries.get(name);
    return entry !== undefined && entry.reusableUntilMs > this.nowMs() ? entry.found : undefined;
  }

  add(name: string, answer: readonly RecordWithTtl[] | Miss): Found {
    const records = typeof answer === 'string' ? [] : answer.slice(0, NAME_ADDRESSES_MAX);
    const ttlSeconds = Math.max(0, Math.min(TTL_SECONDS_MAX, ...records.map(({ ttl }) => ttl)));
    const latest = new Set(records.map(({ address }) => address));
    const found = typeof answer === 'string' ? answer : { addresses: [...latest], ttlSeconds };
    const earlier = [...(this.entries.get(name)?.addresses ?? [])].filter(([address]) => !latest.has(address));
    const validUntilMs = this.nowMs() + ttlSeconds * 1_000 + GRACE_MS;
    const addresses = new Map([...earlier, ...[...latest].map((address) => [address, validUntilMs] as const)].slice(-NAME_ADDRESSES_MAX));
    const reuseMs = typeof answer === 'string' ? REUSE_MS[answer] : Math.min(REUSE_MS.found, ttlSeconds * 1_000);
    const askedAtMs = this.entries.get(name)?.askedAtMs ?? 0;
    this.remove(name);
    this.entries.set(name, { found, addresses, askedAtMs, reusableUntilMs: this.nowMs() + reuseMs });
    this.size += 1 + addresses.size;
    for (const oldest of this.entries.keys()) {
      if (this.size <= SIZE_MAX) break;
      this.remove(oldest);
    }
    return found;
  }

  /** The addresses that still count as the name's. */
  validAddresses(name: string): string[] {
    const all = [...(this.entries.get(name)?.addresses ?? [])];
    return all.filter(([, untilMs]) => untilMs > this.nowMs()).map(([address]) => address);
  }

  markAsked(name: string): void {
    const entry = this.entries.get(name);
    if (entry !== undefined) entry.askedAtMs = this.nowMs();
  }

  /** The names that have or had an address. The one that the guest has looked up last comes first. */
  namesAt(address: string): string[] {
    return [...this.entries]
      .filter(([, { addresses }]) => addresses.has(address))
      .sort(([, a], [, b]) => b.askedAtMs - a.askedAtMs)
      .map(([name]) => name);
  }

  namesByAddress(): Record<string, string> {
    return Object.fromEntries(
      [...this.entries].flatMap(([name, { addresses }]) => [...addresses.keys()].map((one) => [one, name] as const)),
    );
  }

  clear(): void {
    this.entries.clear();
    this.size = 0;
  }

  private remove(name: string): void {
    const entry = this.entries.get(name);
    if (entry !== undefined) this.size -= 1 + entry.addresses.size;
    this.entries.delete(name);
  }
}
