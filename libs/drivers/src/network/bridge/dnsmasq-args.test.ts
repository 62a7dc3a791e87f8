import { describe, expect, test } from '@jest/globals';
import { bridgeSettings, usesDnsmasq } from '../config/bridge-settings.js';
import { dnsmasqArgs } from './dnsmasq-args.js';

const paths = { leases: 'L', hosts: 'H', raw: 'R', names: 'N', projectNames: 'PN', projectOptions: 'PO', macTags: 'M', pid: 'P', log: 'O' };
const as = { user: 'nobody', group: 'incus' };
const head =
  '--keep-in-foreground --strict-order --bind-interfaces --except-interface=lo --pid-file= --no-ping --interface=br0 --dhcp-rapid-commit --no-negcache --quiet-dhcp --quiet-dhcp6 --quiet-ra';
const dhcp = '--dhcp-no-override --dhcp-authoritative --dhcp-leasefile=L --dhcp-hostsdir=H';
const dns = '-s incus --interface-name _gateway.incus,br0 -S /incus/';
/** With Incus, guests get the loopback names of their host. */
const tail = '--no-hosts --addn-hosts=N --conf-file=R -u nobody -g incus';
const v4 = { 'ipv4.address': '10.91.17.1/24' };
const v6 = { 'ipv6.address': 'fd42:91:17:1::1/64' };

const allOff = { 'dns.mode': 'none', 'ipv6.dhcp': 'false', 'ipv6.routing': 'false' };
const dns6 = '--dhcp-option-force=option6:dns-server,[fd42:91:17:1::1]';

/** The command lines of Incus 7.0. */
const LINES: readonly (readonly [name: string, config: Record<string, string>, line: string])[] = [
  [
    'defaults',
    { ...v4, ...v6 },
    `${head} --listen-address=10.91.17.1 ${dhcp} --dhcp-range 10.91.17.2,10.91.17.254,1h --listen-address=fd42:91:17:1::1 --enable-ra --dhcp-range ::,constructor:br0,ra-stateless,ra-names ${dns6} ${dns} ${tail}`,
  ],
  [
    'no gateway',
    { ...v4, 'ipv4.dhcp.gateway': 'none' },
    `${head} --listen-address=10.91.17.1 ${dhcp} --dhcp-option=3 --dhcp-range 10.91.17.2,10.91.17.254,1h ${dns} ${tail}`,
  ],
  [
    'everything',
    {
      ...v4,
      ...v6,
      'dns.nameservers': '1.1.1.1,8.8.8.8,fd00::1',
      'bridge.mtu': '1600',
      'dns.search': ' a.b,c.d ',
      'ipv4.dhcp.ranges': '10.91.17.10-10.91.17.20, 10.91.17.30-10.91.17.40',
      'ipv4.dhcp.routes': '10.7.0.0/16, 10.91.17.1',
      'ipv4.dhcp.gateway': '10.91.17.5',
      'ipv4.dhcp.expiry': '2h',
      'ipv6.dhcp.stateful': 'true',
      'dns.domain': 'lab',
    },
    `${head} --listen-address=10.91.17.1 ${dhcp} --dhcp-option-force=3,10.91.17.5 --dhcp-option-force=6,1.1.1.1,8.8.8.8 --dhcp-option-force=26,1600 --dhcp-option-force=119,a.b,c.d --dhcp-option-force=121,10.7.0.0/16,10.91.17.1 --dhcp-range 10.91.17.10,10.91.17.20,2h --dhcp-range 10.91.17.30,10.91.17.40,2h --listen-address=fd42:91:17:1::1 --enable-ra --dhcp-range fd42:91:17:1::2,fd42:91:17:1:ffff:ffff:ffff:ffff,64,1h --dhcp-option-force=option6:dns-server,[fd00::1] -s lab --interface-name _gateway.lab,br0 -S /lab/ ${tail}`,
  ],
  [
    'IPv6 without DHCP',
    { ...v6, 'ipv6.dhcp': 'false', 'dns.mode': 'none' },
    `${head} --listen-address=fd42:91:17:1::1 --enable-ra --dhcp-range ::,constructor:br0,ra-only ${dns6} ${tail}`,
  ],
  [
    'IPv4 without DHCP leaves the lease file to IPv6',
    { ...v4, ...v6, 'ipv4.dhcp': 'false', 'ipv6.dhcp.stateful': 'true', 'ipv6.dhcp.ranges': 'fd42:91:17:1::5-fd42:91:17:1::9' },
    `${head} --listen-address=10.91.17.1 --listen-address=fd42:91:17:1::1 --enable-ra ${dhcp} --dhcp-range fd42:91:17:1::5,fd42:91:17:1::9,64,1h ${dns6} ${dns} ${tail}`,
  ],
];

describe('dnsmasq arguments', () => {
  test.each(LINES)('%s', (_name, config, line) => {
    expect(dnsmasqArgs('br0', bridgeSettings('br0', config), paths, as).join(' ')).toBe(line);
  });

  test('two IPv6 name servers are two addresses', () => {
    // Incus puts both into one pair of brackets, which dnsmasq refuses.
    const args = dnsmasqArgs('br0', bridgeSettings('br0', { ...v6, 'dns.nameservers': 'fd00::1,fd00::2' }), paths, as);
    expect(args).toContain('--dhcp-option-force=option6:dns-server,[fd00::1],[fd00::2]');
  });

  test.each([
    [{ 'ipv4.address': 'none', 'ipv6.address': 'none' }, false],
    [{}, false],
    [v4, true],
    [{ ...v4, 'dns.mode': 'none', 'ipv4.dhcp': 'false' }, false],
    [{ ...v4, 'dns.mode': 'none' }, true],
    [{ ...v6, 'dns.mode': 'none', 'ipv6.dhcp': 'false' }, true],
    [{ ...v6, ...allOff }, false],
    [{ ...v6, ...allOff, 'ipv6.ra': 'true' }, true],
    [{ 'ipv6.address': 'fe80::1/64', 'dns.mode': 'none' }, false],
  ])('needed for %j: %s', (config: Record<string, string>, needed) => {
    expect(usesDnsmasq(bridgeSettings('br0', config))).toBe(needed);
  });
});

test.each(['true', 'false'])('with ipv6.ra=false and ipv6.dhcp=%s nothing makes dnsmasq advertise', (hasDhcp) => {
  const settings = bridgeSettings('br0', { ...v6, 'ipv6.ra': 'false', 'ipv6.dhcp': hasDhcp });
  expect(dnsmasqArgs('br0', settings, paths, as).join(' ')).not.toMatch(/--enable-ra|,ra-/);
});

test('the dnsmasq of IPv4 sends no router advertisements while IPv6 has no DHCP, routing or DNS', () => {
  const settings = bridgeSettings('br0', { ...v4, ...v6, ...allOff });
  expect(usesDnsmasq(settings)).toBe(true);
  expect(dnsmasqArgs('br0', settings, paths, as).join(' ')).not.toMatch(/--enable-ra|,ra-/);
});

test('dns.include_hosts=false keeps the names of the host out of DNS', () => {
  const args = dnsmasqArgs('br0', bridgeSettings('br0', { ...v4, 'dns.include_hosts': 'false' }), paths, as);
  expect(args.filter((arg) => arg.includes('-hosts'))).toEqual(['--dhcp-hostsdir=H', '--no-hosts']);
});
