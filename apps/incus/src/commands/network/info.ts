import type { NetworkState } from '@incus/api/networks/network.js';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { textFlag } from '../../cli/flags.js';
import { decimalSize } from '../../output/sizes.js';
import { print } from '../../output/stdio.js';
import { serverOf } from '../config/subject.js';

export const info = command({
  name: 'info',
  usage: '[<remote>:]<network>',
  short: 'Get runtime information on networks',
  arity: [1, 1],
  flags: { target: textFlag('Cluster member name') },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    if (name === '') throw new Error('Missing network name');
    const member = await serverOf(client, flags.target);
    const { value } = await member.get<NetworkState>(path`/1.0/networks/${name}/state`);
    print(describe(name, value));
  },
});

type Facts = readonly (readonly [label: string, value: string | number | boolean])[];

const section = (title: string, facts: Facts): string =>
  `\n${title}:\n${facts.map(([label, value]) => `  ${label}: ${String(value)}\n`).join('')}`;

function describe(name: string, state: NetworkState): string {
  let out = `Name: ${name}\n`;
  if (state.hwaddr !== '') out += `MAC address: ${state.hwaddr}\n`;
  out += `MTU: ${state.mtu}\nState: ${state.state}\nType: ${state.type}\n`;
  const addresses = state.addresses ?? [];
  if (addresses.length > 0) {
    out += '\nIP addresses:\n';
    for (const { family, address, netmask, scope } of addresses) out += `  ${family}\t${address}/${netmask} (${scope})\n`;
  }
  const { counters } = state;
  if (counters) {
    out += section('Network usage', [
      ['Bytes received', decimalSize(counters.bytes_received)],
      ['Bytes sent', decimalSize(counters.bytes_sent)],
      ['Packets received', counters.packets_received],
      ['Packets sent', counters.packets_sent],
    ]);
  }
  return out + kindText(state);
}

/** What only some kinds of interface have. */
function kindText({ bond, bridge, vlan, ovn }: NetworkState): string {
  let out = '';
  if (bond) {
    out += section('Bond', [
      ['Mode', bond.mode],
      ['Transmit policy', bond.transmit_policy],
      ['Up delay', bond.up_delay],
      ['Down delay', bond.down_delay],
      ['MII Frequency', bond.mii_frequency],
      ['MII state', bond.mii_state],
      ['Lower devices', (bond.lower_devices ?? []).join(', ')],
    ]);
  }
  if (bridge) {
    out += section('Bridge', [
      ['ID', bridge.id],
      ['STP', bridge.stp],
      ['Forward delay', bridge.forward_delay],
      ['Default VLAN ID', bridge.vlan_default],
      ['VLAN filtering', bridge.vlan_filtering],
      ['Upper devices', (bridge.upper_devices ?? []).join(', ')],
    ]);
  }
  if (vlan) {
    out += section('VLAN', [
      ['Lower device', vlan.lower_device],
      ['VLAN ID', vlan.vid],
    ]);
  }
  if (ovn) {
    const facts: Facts = [
      ['Chassis', ovn.chassis],
      ['Logical router', ovn.logical_router],
      ['Logical switch', ovn.logical_switch],
      ['IPv4 uplink address', ovn.uplink_ipv4],
      ['IPv6 uplink address', ovn.uplink_ipv6],
    ];
    out += section(
      'OVN',
      facts.filter(([, value]) => value !== ''),
    );
  }
  return out;
}
