/** The sockets of the proxy on one member. */
import { isIP, SocketAddress } from 'node:net';
import { type IngressSettings, isEveryAddress } from '@incus/api/ingress/settings.js';
import { Fault } from '@incus/base/fault.js';
import { mendedBy } from '@incus/base/remedy.js';
import { listeningSockets } from '../../host/network/listening-sockets.js';
import { USERS } from '../../host/programs/confinement.js';
import { WORKER_ROOT } from '../haproxy.process.js';

export interface Listener {
  readonly address: string;
  readonly port: number;
  /** `https` serves other members too, and `relay` only them. */
  readonly role: 'http' | 'https' | 'relay';
}

export type Socket = Pick<Listener, 'address' | 'port'>;

const familyOf = (address: string): 'ipv4' | 'ipv6' => (address.includes(':') ? 'ipv6' : 'ipv4');
const canonical = (address: string): string => new SocketAddress({ address, family: familyOf(address) }).address;
const covers = (wide: string, address: string): boolean =>
  wide === address || (isEveryAddress(wide) && familyOf(wide) === familyOf(address));

export const overlaps = (a: Socket, b: Socket): boolean =>
  a.port === b.port && (covers(a.address, b.address) || covers(b.address, a.address));

/** Whether a connection to that socket would reach one of the listeners. @param hostAddresses Those of this member. */
export function isListenedOn(listeners: readonly Listener[], { address, port }: Socket, hostAddresses: readonly string[]): boolean {
  if (isIP(address) === 0) return false;
  const wanted = canonical(address);
  const isLocal = wanted.startsWith('127.') || wanted === '::1' || hostAddresses.includes(wanted);
  return listeners.some((one) => one.port === port && (one.address === wanted || (isLocal && covers(one.address, wanted))));
}

/** @param relayAddress Where other members reach this one. Empty on a single server. */
export function listenersOf({ addresses, floatingAddress, httpPort, httpsPort }: IngressSettings, relayAddress: string): Listener[] {
  const listeners: Listener[] = [];
  const add = (listener: Listener): void => void (listeners.some((one) => overlaps(one, listener)) || listeners.push(listener));
  const given = [...addresses, ...(floatingAddress === undefined ? [] : [floatingAddress])].map(canonical);
  for (const address of given.includes('::') ? ['0.0.0.0', '::'] : given) {
    add({ address, port: httpPort, role: 'http' });
    add({ address, port: httpsPort, role: 'https' });
  }
  if (relayAddress !== '') add({ address: canonical(relayAddress), port: httpsPort, role: 'relay' });
  return listeners;
}

export function addressBind({ address, port, role }: Listener): string {
  const host = address.includes(':') ? `ipv6@${address}:${port} v6only` : `ipv4@${address}:${port}`;
  // `transparent` binds an address that the host does not have.
  return `bind ${host} name ${role}${isEveryAddress(address) ? '' : ' transparent'}`;
}

/** For connections from one part of the proxy to another. Only its workers reach it, as `/NAME.sock`. */
export const socketBind = (name: string): string =>
  `bind unix@${WORKER_ROOT}/${name}.sock name ${name} uid ${USERS.ingress} mode 600 accept-proxy`;

/** The listeners of a configuration that has lines of {@link addressBind}. */
export const listenersIn = (config: string): Listener[] =>
  [...config.matchAll(/^ {2}bind ipv[46]@(\S+):(\d+) .*?name (\w+)/gm)].map(([, address = '', port, role]) => ({
    address,
    port: Number(port),
    role: role as Listener['role'],
  }));

/** A socket on `::` counts for both families, as it does by default. @param own Those of the running proxy. @throws Fault `conflict` */
export async function requireFree(wanted: readonly Listener[], own: readonly Listener[]): Promise<void> {
  const isNew = ({ address, port }: Socket): boolean => !own.some((one) => one.address === address && one.port === port);
  const foreign = (await listeningSockets()).filter((socket) => socket.protocol === 'tcp' && isNew(socket));
  for (const listener of wanted.filter(isNew)) {
    const rival = foreign.find((socket) => overlaps(socket, listener) || (socket.address === '::' && socket.port === listener.port));
    if (rival === undefined) continue;
    const key = listener.role === 'http' ? 'ingress.http_port' : 'ingress.https_port';
    const x_actions = [{ label: 'Find the program', command: `ss -ltnp sport = :${rival.port}` }];
    throw new Fault(
      'conflict',
      `The proxy for routes cannot listen on port ${rival.port}: a different program has it on ${rival.address}. Stop that program, or set ${key}`,
      mendedBy({ x_field: `config.${key}`, x_actions }),
    );
  }
}
