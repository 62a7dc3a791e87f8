import { SocketAddress } from 'node:net';
import { endianness } from 'node:os';
import { libc } from '../libc.js';
import type { HandedDescriptor, ServiceManager } from '../programs/service-manager.js';
import { closeSync } from '../lanes/blocking.js';
import { nameLookups } from '../network/name-lookups.js';

const STORED_NAME = 'stored-listener';
const AF_INET = 2;
const AF_INET6 = 10;
const WILDCARDS = ['::', '0.0.0.0'];

/**
 * TCP sockets that stay open while the daemon restarts, so that clients wait in the kernel's queue. A daemon that stops stores its
 * listeners with systemd; an operator can also declare them in a socket unit.
 */
export class HandedListeners {
  constructor(
    private handed: readonly HandedDescriptor[],
    private readonly manager: Pick<ServiceManager, 'store' | 'forget'>,
  ) {
    // From now on the ports are free as soon as this daemon closes them, for example because its address changes.
    if (handed.some(isStored)) manager.forget(STORED_NAME);
  }

  /** @param host Empty: all addresses. @returns A new descriptor of the socket that listens there, if one was handed over. */
  async take(host: string, port: number): Promise<number | undefined> {
    if (!this.handed.some(({ fd }) => boundTo(fd)?.port === port)) return undefined;
    const wanted = host === '' ? WILDCARDS : await addressesOf(host);
    const found = this.handed.find(({ fd }) => {
      const bound = boundTo(fd);
      return bound?.port === port && wanted.includes(bound.address);
    });
    return found === undefined ? undefined : libc().duplicate(found.fd);
  }

  /** Closes what the last daemon stored. Clients of a socket that was not taken are refused from now on. */
  release(): void {
    for (const { fd } of this.handed.filter(isStored)) closeSync(fd);
    this.handed = this.handed.filter((one) => !isStored(one));
  }

  /** For the next daemon. */
  store(fd: number): void {
    this.manager.store(STORED_NAME, fd);
  }
}

const isStored = ({ name }: HandedDescriptor): boolean => name === STORED_NAME;

/** A name that does not resolve matches nothing; listening on it then reports the cause. */
async function addressesOf(host: string): Promise<string[]> {
  const found = await nameLookups.addressesOf(host).catch(() => []);
  return found.map(({ address, family }) => new SocketAddress({ address, family: family === 6 ? 'ipv6' : 'ipv4' }).address);
}

function boundTo(fd: number): SocketAddress | undefined {
  const name = libc().socketName(fd);
  if (name === undefined) return undefined;
  const family = endianness() === 'LE' ? name.readUInt16LE(0) : name.readUInt16BE(0);
  const port = name.readUInt16BE(2);
  if (family === AF_INET) return new SocketAddress({ address: name.subarray(4, 8).join('.'), port });
  if (family !== AF_INET6) return undefined;
  const groups = name.subarray(8, 24).toString('hex').match(/..../g) ?? [];
  return new SocketAddress({ address: groups.join(':'), family: 'ipv6', port });
}
