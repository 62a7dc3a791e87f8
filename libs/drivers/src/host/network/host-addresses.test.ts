import { expect, test } from '@jest/globals';
import { assignedAddresses } from './host-addresses.js';

test("the kernel's tables give the global addresses, also of interfaces without a carrier", () => {
  const routes = `
           |-- 10.7.0.0
              /24 link UNICAST
           |-- 10.7.0.1
              /32 host LOCAL
        |-- 10.7.0.255
           /32 link BROADCAST
           |-- 127.0.0.1
              /32 host LOCAL
`;
  const inet6 = [
    '00000000000000000000000000000001 01 80 10 80       lo',
    'fe800000000000000000000000000005 02 40 20 80      br0',
    'fd420000000000010000000000000001 02 40 00 c0      br0',
  ];
  expect(assignedAddresses(`Main:${routes}Local:${routes}`, inet6.join('\n'))).toEqual(['10.7.0.1', 'fd42:0:0:1::1']);
});
