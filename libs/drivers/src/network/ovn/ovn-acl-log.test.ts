import { expect, test } from '@jest/globals';
import { aclLogEntry } from './ovn-acl-log.js';

const line = (name: string, rest: string): string =>
  `2026-12-23T01:02:03.456Z|00017|acl_log(ovn_pinctrl0)|INFO|name="${name}", verdict=drop, severity=info, ${rest}`;
const TCP = 'direction=to-lport: tcp,vlan_tci=0x0000,nw_src=10.7.0.2,nw_dst=10.7.0.3,nw_ttl=64,tp_src=4000,tp_dst=80';

test('logged packets are attributed to their ACL', () => {
  expect(JSON.stringify(aclLogEntry(line('incus_net7_acl3-ingress-0', TCP), 3))).toBe(
    '{"time":"2026-12-23T01:02:03Z","proto":"tcp","src":"10.7.0.2","dst":"10.7.0.3","src_port":"4000","dst_port":"80","action":"drop"}',
  );
  const ping = 'direction=to-lport: icmp6,ipv6_src=fd00::2,ipv6_dst=fd00::3,icmp_type=128,icmp_code=0';
  expect(aclLogEntry(line('incus_acl3-egress-1', ping), 3)).toMatchObject({ proto: 'icmp6', src: 'fd00::2', icmp_type: '128' });
  expect(aclLogEntry(line('incus_net7_acl31-ingress-0', TCP), 3)).toBeUndefined();
  expect(aclLogEntry('2026-12-23T01:02:03.456Z|00001|vlog|INFO|opened log file', 3)).toBeUndefined();
});
