import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import * as is from '@incus/api/values/value-checks.js';
import type { KeyTexts } from '@incus/api/values/key-text.js';
import type { Check } from '@incus/api/values/value-checks.js';
import { PASSWORD_BYTES_MAX } from '../../host/sockets/signed-connection.js';
import { admin, type KeyRules } from '@incus/api/values/key-rules.js';

/** `bgp.peers.NAME.<key>`, of bridges and physical networks. */
export const BGP_PEER_RULES: KeyRules = {
  address: admin(is.optional(is.isIp)),
  asn: admin(is.optional(is.inRange(1, 4294967294))),
  holdtime: admin(is.optional(is.inRange(9, 65535))),
  interface: admin(is.optional(is.isInterfaceName)),
  password: admin(is.anything, 'secret'),
};

export const BGP_PEER_TEXTS: KeyTexts = {
  address: ['Address of a BGP peer that this server announces its routes to.'],
  asn: ['AS number of the peer.'],
  holdtime: ['Hold time: seconds of silence after which the session ends.', '`180`'],
  interface: ['Interface of the host that leads to the peer, for BGP unnumbered; instead of its address.'],
  password: ['Signs the connection (TCP MD5). At most 80 bytes.'],
};

/** @returns Undefined for an unknown key. @throws Fault `invalid` for a malformed key */
export function bgpPeerRule(key: string): Check | undefined {
  const [, , , name = '', ...more] = key.split('.');
  if (name === '' || more.length > 0) throw invalid(`Invalid network configuration key: ${quote(key)}`);
  return Object.hasOwn(BGP_PEER_RULES, name) ? BGP_PEER_RULES[name] : undefined;
}

/** @throws Fault `invalid` for a peer that is named in two ways */
export function checkBgpPeers(config: Readonly<Record<string, string>>): void {
  for (const [key, value] of Object.entries(config)) {
    const name = /^bgp\.peers\.([^.]+)\.interface$/.exec(key)?.[1];
    if (name !== undefined && value !== '' && config[`bgp.peers.${name}.address`])
      throw invalid(`BGP peer ${quote(name)} has both an address and an interface. Unset one of them`);
  }
}

/** @param former The stored configuration, whose passwords are not checked again. @throws Fault `invalid` naming the key */
export function checkBgpPasswords(
  network: string,
  config: Readonly<Record<string, string>>,
  former: Readonly<Record<string, string>> = {},
): void {
  for (const [key, value] of Object.entries(config))
    if (/^bgp\.peers\.[^.]+\.password$/.test(key) && value !== former[key] && Buffer.byteLength(value) > PASSWORD_BYTES_MAX)
      throw invalid(
        `Invalid value for network ${quote(network)} option ${quote(key)}: A BGP password has at most ${PASSWORD_BYTES_MAX} bytes`,
      );
}
