import type { Check } from './value-checks.js';

/** Of MAC addresses that the daemon chooses (`network.hwaddr_pattern`): the prefix of Incus. */
export const DEFAULT_MAC_PATTERN = '10:66:6a:xx:xx:xx';

export const isMacPattern: Check = (value) => {
  if (!/^[0-9a-fx]{2}(:[0-9a-fx]{2}){5}$/i.test(value))
    return 'Invalid MAC address pattern, must be 6 bytes (hex characters or `x` to denote a wildcard) separated by colons';
  return /^.[13579bdf]/i.test(value) ? 'Invalid MAC address pattern: an odd first byte gives multicast addresses' : undefined;
};

/** A unicast address. @param digits At least 12 hex digits, which replace the wildcards in their order. */
export function macOfPattern(digits: string, pattern = DEFAULT_MAC_PATTERN): string {
  let used = 0;
  return pattern
    .toLowerCase()
    .replace(/x/g, (_, at: number) => (Number.parseInt(digits.charAt(used++), 16) & (at === 1 ? 0xe : 0xf)).toString(16));
}
