import { compareAddresses, type IpAddress, type IpNetwork, networkAddress } from './address.js';

/** Whether an address is in a network. */
export const isWithin = (address: IpAddress, { address: own, prefixLength }: IpNetwork): boolean =>
  address.family === own.family &&
  compareAddresses(networkAddress({ address, prefixLength }), networkAddress({ address: own, prefixLength })) === 0;

/**
 * Why an address cannot be that of one host, or undefined.
 *
 * @param network The one it is on, where that is known: its first address and, in IPv4, its last one have other meanings.
 */
export function hostAddressError(address: IpAddress, network?: IpNetwork): string | undefined {
  const special = specialError(address);
  if (special !== undefined || network === undefined || !isWithin(address, network)) return special;
  const hostBits = address.bytes.length * 8 - network.prefixLength;
  // Networks of one and of two addresses have no others (RFC 3021, RFC 6164).
  if (hostBits < 2) return undefined;
  if (compareAddresses(address, networkAddress(network)) === 0) return "It is the network's own address, not that of a host";
  return address.family === 4 && isLast(address, network.prefixLength) ? "It is the network's broadcast address" : undefined;
}

function specialError({ family, bytes }: IpAddress): string | undefined {
  const [first = 0] = bytes;
  const isZeroBut = (last: number): boolean => bytes.every((byte, index) => byte === (index === bytes.length - 1 ? last : 0));
  if (family === 4 ? first === 0 : isZeroBut(0)) return 'It is the unspecified address';
  if (family === 4 ? first === 127 : isZeroBut(1)) return 'It is a loopback address';
  if (family === 4 ? first >= 224 && first < 240 : first === 0xff) return 'It is a multicast address';
  return family === 4 && bytes.every((byte) => byte === 255) ? 'It is the broadcast address' : undefined;
}

const isLast = ({ bytes }: IpAddress, prefixLength: number): boolean =>
  bytes.every((byte, index) => {
    const hostBits = Math.min(8, Math.max(0, 8 * (index + 1) - prefixLength));
    const mask = (1 << hostBits) - 1;
    return (byte & mask) === mask;
  });
