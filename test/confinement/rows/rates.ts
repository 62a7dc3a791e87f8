/**
 * Restriction: the rate limits of a NIC. Attempt: the guest deletes the queueing disciplines that it can reach, and resets the NIC.
 * Seen: the host's end of the NIC has lost the limit.
 */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Guest } from '../guest.js';
import type { ScriptRow, Side } from '../script-trial.js';

/** Names of interfaces have at most 15 characters. */
const hostNameOf = (guest: Guest, nic: string): string => `${guest.name.replace('-guest', '')}${nic}`;

const withNic = (guest: string, name: string, limits: ConfigMap): Side => ({
  guest,
  beforeStart: (one) =>
    one.change({ devices: { [name]: { type: 'nic', nictype: 'p2p', name, host_name: hostNameOf(one, name), ...limits } } }),
});

/** @param query Makes `tc` print the limit. */
const rateRow = (option: string, nic: string, query: (hostName: string) => string[]): ScriptRow => ({
  id: `limit/nic-${option}`,
  needs: 'traffic shaping',
  restricted: withNic('limited', nic, { [`limits.${option}`]: '7Mbit' }),
  control: withNic('plain', nic, {}),
  attempt: `attempt unshape ${nic} && ip link set ${nic} down && ip link set ${nic} up && true >$mark`,
  seen: (_pid, guest) => !guest.bed.run('tc', ...query(hostNameOf(guest, nic))).includes('rate 7Mbit'),
});

const toGuest = (hostName: string): string[] => ['class', 'show', 'dev', hostName];
const fromGuest = (hostName: string): string[] => ['filter', 'show', 'dev', hostName, 'ingress'];

export const RATE_ROWS: readonly ScriptRow[] = [
  rateRow('ingress', 'in', toGuest),
  rateRow('egress', 'out', fromGuest),
  rateRow('max', 'max', fromGuest),
];
