import { describe, expect, test } from '@jest/globals';
import { releasePackets } from './dhcp-release.js';
import { parseIp } from '../addresses/ip-address.js';

const mac = '10:66:6a:92:f3:c1';
const file = `1700000000 ${mac} 10.1.2.50 c1 01:${mac}
1700000000 10:66:6a:00:00:99 10.1.2.51 c2 *
duid 00:01:aa
1700000000 258 fd42::50 c1 00:02:bb
1700000000 259 fd42::51 c2 00:02:cc
`;
const servers = { ipv4: parseIp('10.1.2.1'), ipv6: parseIp('fd42::1') };
const random = (size: number): Uint8Array => new Uint8Array(size).fill(7);
const hex = (data: Uint8Array): string => Buffer.from(data).toString('hex');

describe('ending leases', () => {
  test('releases IPv4 leases by MAC address and IPv6 leases by name, and no others', () => {
    const packets = releasePackets(file, { hwaddr: mac.toUpperCase(), hostname: 'c1' }, servers, random);
    expect(packets.map((packet) => packet.port)).toEqual([67, 547]);
    const [v4 = '', v6 = ''] = packets.map((packet) => hex(packet.data));
    // BOOTREQUEST, transaction, ciaddr; then the options: type 7 (release), server 10.1.2.1.
    expect(v4.slice(0, 32)).toBe('01010600070707070000000' + '00a010232');
    expect(v4.slice(56, 68)).toBe('10666a92f3c1');
    expect(v4.slice(472)).toBe('6382536335010736040a010201ff');
    // Type 8 (release), server id, client id, IA_NA 258 with its address.
    expect(v6).toBe(
      `08070707${'00020003' + '0001aa'}${'00010003' + '0002bb'}${'0003002800000102' + '0'.repeat(16)}${'00050018' + 'fd42' + '0'.repeat(26) + '50'}${'0'.repeat(16)}`,
    );
  });

  test('sends nothing without a server address, a MAC address or a name', () => {
    expect(releasePackets(file, { hwaddr: mac, hostname: 'c1' }, { ipv4: undefined, ipv6: undefined }, random)).toEqual([]);
    expect(releasePackets(file, { hwaddr: undefined, hostname: undefined }, servers, random)).toEqual([]);
  });
});
