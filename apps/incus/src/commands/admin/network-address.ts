import { networkInterfaces } from 'node:os';
import { joinHostPort, splitHostPort } from '@incus/base/host-port.js';

export const HTTPS_PORT = 8443;

/** Completes an address with brackets and the default port where they are missing. */
export function canonicalAddress(address: string): string {
  const { host, port } = splitHostPort(address);
  return joinHostPort(host, port || HTTPS_PORT);
}

export const isWildcard = (host: string): boolean => ['', '::', '0.0.0.0'].includes(host);

/** The addresses of this machine that others could use. */
export const ownAddresses = (): string[] =>
  Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .filter(({ address, internal }) => !internal && !/^(fe80|169\.254\.)/i.test(address))
    .map(({ address }) => address);

/** The first of them; empty without one. */
export const ownAddress = (): string => ownAddresses()[0] ?? '';
