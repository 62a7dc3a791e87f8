import { setTimeout as pause } from 'node:timers/promises';
import { ifPresent, isPresent } from '../../host/files/if-present.js';
import { readFile } from '../../host/lanes/files.js';
import type { ApplicationFiles } from './application-files.js';

/** See `ORDER_NETWORK` in sidecar.h. */
const NETWORK_READY_AT = 1;
/** dhcp.c lets the command start without an address after five seconds. */
const WAIT_MS = 7_000;
const POLL_MS = 20;

/** Waits until the DHCP client of a container that was just started has its leases or has given up. False for a system container. */
export async function lacksFirstLease(files: ApplicationFiles): Promise<boolean> {
  for (const endMs = performance.now() + WAIT_MS; performance.now() < endMs; await pause(POLL_MS)) {
    if (!(await isPresent(files.dhcpRecord))) return false;
    if ((await ifPresent(readFile(files.order, 'latin1')))?.[NETWORK_READY_AT] !== '0') break;
  }
  return ((await ifPresent(readFile(files.dhcpLog, 'utf8'))) ?? '').includes('no DHCP server answered');
}
