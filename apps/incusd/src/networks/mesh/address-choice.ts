/** Chooses the addresses of ports. The choice depends only on the database, so a transaction that runs again makes the same one. */
import { createHash } from 'node:crypto';
import { withoutPrefix } from '@incus/api/devices/nic-checks.js';
import { findPortWith, listPortAddresses, type MeshRecord } from '@incus/db/repositories/networks/mesh.repository.js';
import type { View } from '@incus/db/store/store.js';
import { contains, eui64Address, formatIp, type IpAddress, nthAddress, parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { type BridgeSettings, bridgeSettings, type FamilySettings } from '@incus/drivers/network/config/bridge-settings.js';
import { type IpRange, parseRange } from '@incus/drivers/network/config/network-rules.js';
import { NETWORK_NAME_KEY } from '@incus/api/server/stack.js';
import { targetsByListener } from './listener-targets.js';

const NARROW_RANGE_MAX = 32n;

export type Field = 'ipv4' | 'ipv6';
export const FIELDS: readonly Field[] = ['ipv4', 'ipv6'];

/** After so many taken addresses, one read of all is cheaper than further lookups. */
const LOOKUPS_MAX = 16;

/** What a port asks for in one family. */
export interface Wish {
  readonly hwaddr: string;
  /** `ipvN.address` of the NIC. */
  readonly configured?: string | undefined;
  /** What the port has, or what a deleted port with its MAC address had. */
  readonly former: string | null | undefined;
  /** Its instance has never run, so it is not a restored one that returns to its address. */
  readonly isNew?: boolean;
}

/** The addresses of one family of one network. */
export class AddressChoice {
  private readonly settings: BridgeSettings;
  private readonly family: FamilySettings | undefined;

  constructor(
    private readonly view: View,
    private readonly mesh: MeshRecord,
    private readonly field: Field,
  ) {
    this.settings = bridgeSettings(mesh.name, mesh.config);
    this.family = this.settings[field];
  }

  /** Whether a NIC with this `ipvN.address` should have an address. */
  isExpected(configured: string | undefined): boolean {
    return this.family !== undefined && configured !== 'none' && (this.fixed(configured) !== undefined || this.isLeased || this.usesSlaac);
  }

  /** The configured address, unless the network has got a different subnet since. */
  fixed(configured: string | undefined): string | undefined {
    const address = parseIp(withoutPrefix(configured ?? ''));
    return address !== undefined && this.isAssignable(address) ? formatIp(address) : undefined;
  }

  /** @returns Null if the NIC needs no address, or if none is free. */
  forNic({ hwaddr, configured, former, isNew }: Wish): string | null {
    if (this.family === undefined || !this.isExpected(configured)) return null;
    const slaac = this.isLeased ? undefined : eui64Address(this.family.subnet, hwaddr);
    const only = this.fixed(configured) ?? (slaac && formatIp(slaac));
    if (only !== undefined) return this.isFreeFor(hwaddr, only) && this.fixed(only) !== undefined ? only : null;
    if (former && this.offers(hwaddr, former) && this.isFreeFor(hwaddr, former)) return former;
    const ranges = this.ranges(this.family);
    // Concurrent transactions would all want the lowest free address. A hash also gives a restored instance its former address.
    const position = BigInt(`0x${createHash('sha256').update(hwaddr).digest('hex').slice(0, 16)}`);
    // A new instance must not get the clients of a deleted one.
    const targets = isNew ? [...targetsByListener(this.view, this.mesh.id).values()].flat() : [];
    return this.firstFree(rotated(ranges, position), new Set(targets.map((target) => parseIp(target)?.value)));
  }

  /** Whether a NIC without `ipvN.address` can have this address, if it is free. */
  offers(hwaddr: string, text: string): boolean {
    const address = parseIp(text);
    if (this.family === undefined || address === undefined || !this.isAssignable(address)) return false;
    if (!this.isLeased) return this.usesSlaac && eui64Address(this.family.subnet, hwaddr)?.value === address.value;
    return this.ranges(this.family).some(({ start, end }) => address.value >= start && address.value <= end);
  }

  /** Members take the highest addresses, which users seldom want for their instances. */
  forMember({ hwaddr, former }: Wish): string | null {
    if (this.family === undefined) return null;
    const whole = this.whole(this.family);
    const had = this.fixed(former ?? '');
    const kept = had !== undefined && this.isFreeFor(hwaddr, had) ? had : undefined;
    if (kept !== undefined && (!this.isLeased || this.offers(hwaddr, kept))) return kept;
    for (const { start, end } of this.rangesForMembers(this.family)) {
      const free = this.firstFree(downwards(end < whole.end ? end : whole.end, start));
      if (free !== null) return free;
    }
    return kept ?? this.firstFree(downwards(whole.end, whole.start));
  }

  /** The ranges of a stack's network leave out its static addresses. Narrow ones come from `ip_range`, and the services may need all of it. */
  private rangesForMembers(family: FamilySettings): IpRange[] {
    if (!(NETWORK_NAME_KEY in this.mesh.config)) return [];
    const ranges = this.ranges(family);
    const whole = this.whole(family);
    const size = ranges.reduce((sum, { start, end }) => sum + end - start + 1n, 0n);
    const isNarrow = size <= NARROW_RANGE_MAX && size * 3n < whole.end - whole.start;
    return isNarrow ? [] : ranges.toReversed();
  }

  private get isLeased(): boolean {
    return this.family?.dhcp === true && (this.field === 'ipv4' || this.settings.dhcp6.stateful);
  }

  private get usesSlaac(): boolean {
    return this.field === 'ipv6' && this.family?.subnet.prefix === 64 && this.settings.advertises;
  }

  /** The last 128 addresses of an IPv6 subnet are reserved for anycast. */
  private whole({ subnet }: FamilySettings): IpRange {
    return { start: nthAddress(subnet, 1).value, end: nthAddress(subnet, this.field === 'ipv4' ? -2 : -129).value };
  }

  private ranges(family: FamilySettings): IpRange[] {
    const texts = (this.field === 'ipv4' ? this.settings.dhcp4 : this.settings.dhcp6).ranges;
    const ranges = texts.map((text) => parseRange(text, family.subnet)).filter((range) => typeof range !== 'string');
    return ranges.length > 0 ? ranges : [this.whole(family)];
  }

  private isAssignable(address: IpAddress): boolean {
    if (this.family === undefined || !contains(this.family.subnet, address)) return false;
    const { subnet, gateway } = this.family;
    const reserved = [gateway.address, nthAddress(subnet, 0), ...(this.field === 'ipv4' ? [nthAddress(subnet, -1)] : [])];
    return reserved.every(({ value }) => value !== address.value);
  }

  private isFreeFor(hwaddr: string, address: string): boolean {
    return (findPortWith(this.view, this.mesh.id, this.field, address)?.hwaddr ?? hwaddr) === hwaddr;
  }

  private firstFree(values: Iterable<bigint>, reserved?: ReadonlySet<bigint | undefined>): string | null {
    let taken: ReadonlySet<string> | undefined;
    let lookups = 0;
    for (const value of values) {
      const address = { family: this.field === 'ipv4' ? 4 : 6, value } as const;
      if (!this.isAssignable(address) || reserved?.has(value)) continue;
      if (++lookups > LOOKUPS_MAX) taken ??= new Set(listPortAddresses(this.view, this.mesh.id, this.field));
      const text = formatIp(address);
      if (taken === undefined ? this.isFreeFor('', text) : !taken.has(text)) return text;
    }
    return null;
  }
}

function* downwards(from: bigint, to: bigint): Generator<bigint> {
  for (let value = from; value >= to; value--) yield value;
}

/** All values of the ranges, beginning at the one with this position, modulo their number. */
function* rotated(ranges: readonly IpRange[], position: bigint): Generator<bigint> {
  const size = ranges.reduce((sum, { start, end }) => sum + end - start + 1n, 0n);
  for (let step = 0n; step < size; step++) {
    let offset = (position + step) % size;
    for (const { start, end } of ranges) {
      if (offset >= 0n && offset <= end - start) yield start + offset;
      offset -= end - start + 1n;
    }
  }
}
