import { MAC } from '../addresses/ip-address.js';

/** Locally administered. No NIC on a mesh network may have an address that begins with it. */
export const RESERVED = '02:49:4d';

/** The same on all members, so that a guest keeps its gateway through a live migration. */
export const GATEWAY_MAC = `${RESERVED}:00:00:00`;

export const memberMac = (nodeId: number): string =>
  [RESERVED, ...[16, 8, 0].map((shift) => ((nodeId >> shift) & 0xff).toString(16).padStart(2, '0'))].join(':');

/** All members forward by a NIC's address, so it must not be one with a different meaning. @param hwaddr In lower case. */
export const isUsableMac = (hwaddr: string): boolean =>
  MAC.test(hwaddr) && Number.parseInt(hwaddr.slice(0, 2), 16) % 2 === 0 && hwaddr !== '00:00:00:00:00:00' && !hwaddr.startsWith(RESERVED);
