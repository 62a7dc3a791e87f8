/** The ports of the host that proxy devices take. */
import { createHash } from 'node:crypto';
import { hostSideOf } from '@incus/api/devices/proxy-device.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { conflict } from '@incus/base/fault.js';
import { parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import type { HostPort } from '../../../core/member/host-port.js';
import { isWildcard, listensBesideDns } from './listen-addresses.js';

export interface PortSpan {
  readonly protocol: 'tcp' | 'udp';
  readonly address: string;
  readonly first: number;
  readonly last: number;
}

export interface PublishedPorts extends PortSpan {
  readonly device: string;
  readonly options: Readonly<ConfigMap>;
}

/** Free ports are chosen from these. */
const [FREE_FIRST, FREE_COUNT] = [32_768, 32_768];
/** The search asks about so many ports at once. */
const SEARCH_BLOCK = 128;

/** Returns at least the spans that have one of these ports. */
export type TakenPorts = (range: Pick<PortSpan, 'first' | 'last'>) => readonly PortSpan[];

export const publishedPorts = (devices: Readonly<DevicesMap>): PublishedPorts[] =>
  Object.entries(devices).flatMap(([device, options]) => {
    const listen = hostSideOf(options);
    if (listen === undefined) return [];
    const { protocol, host: address } = listen;
    return listen.ports.map((range) => ({ device, options, protocol, address, ...range }));
  });

export const isFromOutside = ({ first, address }: PublishedPorts): boolean => first > 0 && !/^(127\.|::1$)/.test(address);

export const spanOf = ({ protocol, address, port }: HostPort): PortSpan => ({ protocol, address, first: port, last: port });

export const isSameAddress = (a: string, b: string): boolean =>
  (isWildcard(a) && isWildcard(b)) || (parseIp(a)?.value === parseIp(b)?.value && a.includes(':') === b.includes(':'));

/** Unlike a relay, NAT takes only the family of its address. */
export const natFamily = (span: PortSpan | PublishedPorts): number | undefined =>
  'options' in span && isTrue(span.options['nat']) ? parseIp(span.address)?.family : undefined;

export function overlap(a: PortSpan, b: PortSpan): boolean {
  if (a.protocol !== b.protocol || a.first > b.last || b.first > a.last || a.first === 0) return false;
  const isNat = natFamily(a) !== undefined && natFamily(b) !== undefined;
  if (isNat && natFamily(a) !== natFamily(b)) return false;
  return isWildcard(a.address) || isWildcard(b.address) || isSameAddress(a.address, b.address);
}

/** NAT binds no port. */
export const isBlockedBy = (ports: PublishedPorts, bound: HostPort): boolean =>
  !isTrue(ports.options['nat']) && overlap(ports, spanOf(bound)) && (!listensBesideDns(ports.options) || bound.blocksDnsProxy);

export const wantsFreePort = ({ first, last, options }: PublishedPorts): boolean =>
  first + last === 0 && /:0+$/.test(options['listen'] ?? '');

/**
 * Replaces each listen port 0.
 * @param stored A device there keeps the port that it got. @param seed Decides where the search begins, so that plans seldom choose alike.
 * @throws Fault `conflict`
 */
export function withFreePorts(devices: DevicesMap, stored: DevicesMap, takenIn: TakenPorts, seed: string): DevicesMap {
  const [own, result] = [publishedPorts(devices), { ...devices }];
  const used: PortSpan[] = [...own];
  const blocks = new Map<number, readonly PortSpan[]>();
  const takenNear = (port: number): readonly PortSpan[] => {
    const first = port - (port % SEARCH_BLOCK);
    const taken = blocks.get(first) ?? takenIn({ first, last: first + SEARCH_BLOCK - 1 });
    blocks.set(first, taken);
    return taken;
  };
  for (const wanted of own.filter(wantsFreePort)) {
    const at = (port: number): PortSpan => ({ ...wanted, first: port, last: port });
    const isFree = (port: number, spans: readonly PortSpan[]): boolean => !spans.some((span) => overlap(at(port), span));
    const kept = keptPort(wanted, stored);
    const start = createHash('sha256').update(`${seed}/${wanted.device}`).digest().readUInt16BE();
    const candidates = Array.from({ length: FREE_COUNT }, (_, index) => FREE_FIRST + ((start + index) % FREE_COUNT));
    const port =
      kept !== undefined && isFree(kept, used) ? kept : candidates.find((one) => isFree(one, used) && isFree(one, takenNear(one)));
    if (port === undefined) throw conflict(`No port from ${FREE_FIRST} up is free for device ${quote(wanted.device)}. Name a port`);
    used.push(at(port));
    result[wanted.device] = { ...wanted.options, listen: (wanted.options['listen'] ?? '').replace(/0+$/, String(port)) };
  }
  return result;
}

function keptPort({ device, protocol }: PublishedPorts, stored: DevicesMap): number | undefined {
  const former = publishedPorts(stored).find((one) => one.device === device && one.protocol === protocol);
  return former !== undefined && former.first >= FREE_FIRST ? former.first : undefined;
}
