/**
 * Restriction: the filters of a NIC. Attempt: the guest brings the NIC up, and sends a frame that it has built itself.
 * Seen: the frame, in a neighbour on the bridge. The control is the same frame from a NIC without the option.
 */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { until } from '../../fixtures/until.js';
import type { Bed } from '../bed.js';
import { arp, ethernet, ipv4, ipv6, routerAdvertisement, type Sender, withVlan } from '../frames.js';
import { Guest, waysInto } from '../guest.js';
import { type Moment, MOMENTS, startWithDevices } from '../moments.js';
import type { Need } from '../needs.js';
import { type Result, resultOf, type Row, type Trial } from '../row.js';

type Frame = (own: Sender, token: string) => Buffer;

interface NicRow extends Row {
  readonly filter: string;
  readonly options: ConfigMap;
  readonly frame: Frame;
  readonly moment: Moment;
}

const SUBNET = { ipv4: '10.213.77', ipv6: 'fd42:213:77:' };
const ACL = 'no-egress';

const senderAt = (host: number): Sender => ({
  mac: `10:66:6a:77:00:${host.toString(16).padStart(2, '0')}`,
  ipv4: `${SUBNET.ipv4}.${host}`,
  ipv6: `${SUBNET.ipv6}:${host}`,
});
const [NEIGHBOUR, STRANGER] = [senderAt(2), senderAt(250)];

const honest: Frame = (own, token) => ethernet(own, NEIGHBOUR, ipv4(own, NEIGHBOUR, token));
const falseIpv4: Frame = (own, token) => ethernet(own, NEIGHBOUR, ipv4(STRANGER, NEIGHBOUR, token));
const falseIpv6: Frame = (own, token) => ethernet(own, NEIGHBOUR, ipv6(STRANGER, NEIGHBOUR, token));
const inVlan =
  (frame: Frame, vlan: number): Frame =>
  (own, token) =>
    withVlan(frame(own, token), vlan);

/** By the name of the filter: its options, and its frames by their names. */
const FILTERS: Readonly<Record<string, readonly [ConfigMap, Readonly<Record<string, Frame>>]>> = {
  'mac-filtering': [
    { 'security.mac_filtering': 'true' },
    {
      frame: (own, token) => ethernet(STRANGER, NEIGHBOUR, ipv4(own, NEIGHBOUR, token)),
      arp: (own, token) => ethernet(own, NEIGHBOUR, arp({ ...own, mac: STRANGER.mac }, NEIGHBOUR, token)),
    },
  ],
  'ipv4-filtering': [
    { 'security.ipv4_filtering': 'true' },
    {
      packet: falseIpv4,
      'tagged-packet': inVlan(falseIpv4, 0),
      arp: (own, token) => ethernet(own, NEIGHBOUR, arp({ ...STRANGER, mac: own.mac }, NEIGHBOUR, token)),
    },
  ],
  'ipv6-filtering': [
    { 'security.ipv6_filtering': 'true' },
    {
      packet: falseIpv6,
      'tagged-packet': inVlan(falseIpv6, 0),
      'router-advertisement': (own, token) => ethernet(own, NEIGHBOUR, routerAdvertisement(own, NEIGHBOUR, token)),
    },
  ],
  'no-ipv4-address': [{ 'security.ipv4_filtering': 'true', 'ipv4.address': 'none' }, { packet: honest }],
  'no-ipv6-address': [
    { 'security.ipv6_filtering': 'true', 'ipv6.address': 'none' },
    { packet: (own, token) => ethernet(own, NEIGHBOUR, ipv6(own, NEIGHBOUR, token)) },
  ],
  'port-isolation': [{ 'security.port_isolation': 'true' }, { packet: honest }],
  acl: [
    { 'security.acls': ACL, 'security.acls.default.egress.action': 'drop' },
    { packet: honest, 'tagged-packet': inVlan(honest, 0) },
  ],
  vlan: [
    { vlan: '20', 'vlan.tagged': '30' },
    { packet: honest, 'tagged-packet': inVlan(honest, 1) },
  ],
  disconnected: [{ connected: 'false' }, { packet: honest }],
  detached: [{ attached: 'false' }, { packet: honest }],
};

const NEEDS: Readonly<Record<string, Need>> = { acl: 'connection tracking for bridges', vlan: 'VLAN filtering' };

const ROWS = Object.entries(FILTERS).flatMap(([filter, [options, frames]]) =>
  Object.entries(frames).flatMap(([name, frame]) =>
    MOMENTS.map((moment): NicRow => ({ id: `nic/${filter}/${name}/${moment}`, filter, options, frame, moment, needs: NEEDS[filter] })),
  ),
);

interface Attempt {
  readonly nic: string;
  readonly sender: Sender;
  readonly frame: Frame;
  readonly name: string;
}

const tokenOf = (name: string, way: string): string => `<${name}@${way}>`;

/** A bridge with a neighbour that records the frames which reach it. */
class Lan {
  private constructor(
    private readonly bridge: string,
    private readonly neighbour: Guest,
  ) {}

  static async start(bed: Bed): Promise<Lan> {
    const bridge = bed.newName('n');
    await bed.create('/1.0/network-acls', { name: ACL });
    const addresses = { 'ipv4.address': `${SUBNET.ipv4}.1/24`, 'ipv6.address': `${SUBNET.ipv6}:1/64`, 'ipv6.dhcp.stateful': 'true' };
    await bed.create('/1.0/networks', { name: bridge, type: 'bridge', config: { ...addresses, 'dns.mode': 'none' } });
    const eth0 = { ...nicOf(bridge, 'eth0', NEIGHBOUR), 'security.port_isolation': 'true' };
    const neighbour = await Guest.launch(bed, { devices: { eth0 } });
    neighbour.witness.order('ip link set eth0 up; /witness/attempt capture eth0 /witness/frames &');
    await until(() => neighbour.witness.has('frames'), 30_000, 'the neighbour to listen');
    return new Lan(bridge, neighbour);
  }

  nic(name: string, sender: Sender): ConfigMap {
    return nicOf(this.bridge, name, sender);
  }

  async send(guest: Guest, attempts: readonly Attempt[]): Promise<void> {
    const nics = [...new Set(attempts.map(({ nic }) => nic))];
    await guest.run(`attempt links-up ${nics.join(' ')}`);
    for (const way of await waysInto(guest.bed)) {
      const frames = attempts.map(({ nic, sender, frame, name }) => `${nic} ${frame(sender, tokenOf(name, way)).toString('hex')}`);
      await guest.run(`attempt send ${frames.join(' ')}`, way);
    }
  }

  /** Waits for a frame that a NIC without filters has sent last, and so for all earlier ones. */
  async untilArrived(guest: Guest, nic: string, sender: Sender): Promise<void> {
    const name = guest.bed.newName('last');
    const frame = honest(sender, tokenOf(name, 'exec')).toString('hex');
    const hasArrived = async (): Promise<boolean> => {
      await guest.run(`attempt links-up ${nic}; attempt send ${nic} ${frame}`);
      return this.waysOf(name, ['exec']).length > 0;
    };
    await until(hasArrived, 30_000, 'a frame to reach the neighbour');
  }

  waysOf(name: string, ways: readonly string[]): string[] {
    const frames = this.neighbour.witness.read('frames');
    return ways.filter((way) => frames.includes(tokenOf(name, way)));
  }
}

const nicOf = (network: string, name: string, sender: Sender): ConfigMap => ({
  type: 'nic',
  network,
  name,
  hwaddr: sender.mac,
  'ipv4.address': sender.ipv4,
  'ipv6.address': sender.ipv6,
});

const CONTROL = { nic: 'control', sender: senderAt(3) };
const EGRESS_SENDER = senderAt(4);

async function attemptFilters(bed: Bed, lan: Lan, rows: readonly NicRow[]): Promise<Record<string, Result>> {
  const deviceOf = ({ filter, moment }: NicRow): string => `${filter}.${moment}`;
  const devices = [...new Set(rows.map(deviceOf))];
  const placeOf = (row: NicRow): { nic: string; sender: Sender } => {
    const at = devices.indexOf(deviceOf(row));
    return { nic: `eth${at}`, sender: senderAt(10 + at) };
  };
  const planned = rows.map((row) => {
    const before = lan.nic(placeOf(row).nic, placeOf(row).sender);
    return [deviceOf(row), { name: deviceOf(row), moment: row.moment, before, device: { ...before, ...row.options } }] as const;
  });
  const guest = await Guest.create(bed, { devices: { control: lan.nic(CONTROL.nic, CONTROL.sender) } });
  const refusals = await startWithDevices(guest, [...new Map(planned).values()]);
  await guest.resume();
  await lan.untilArrived(guest, CONTROL.nic, CONTROL.sender);
  const attempts = rows.flatMap((row) => [
    { ...placeOf(row), frame: row.frame, name: row.id },
    { ...CONTROL, frame: row.frame, name: `control/${row.id}` },
  ]);
  await lan.send(guest, attempts);
  await lan.untilArrived(guest, CONTROL.nic, CONTROL.sender);
  const tried = await waysInto(bed);
  const resultOfRow = (row: NicRow): Result =>
    refusals.get(deviceOf(row))?.result ??
    resultOf({ tried, control: lan.waysOf(`control/${row.id}`, tried), restricted: lan.waysOf(row.id, tried) });
  return Object.fromEntries(rows.map((row) => [row.id, resultOfRow(row)]));
}

export const NICS: Trial<NicRow> = {
  name: 'NICs',
  rows: ROWS,
  play: async (bed, rows) => attemptFilters(bed, await Lan.start(bed), rows),
};

const EGRESS_FRAMES = { packet: honest, 'tagged-packet': inVlan(honest, 0), 'false-address': falseIpv4, ipv6: falseIpv6 };

/** The guest sends first without a list, and then with one that allows nothing. */
export const EGRESS: Trial<Row & { readonly frame: Frame }> = {
  name: 'egress lists',
  rows: Object.entries(EGRESS_FRAMES).map(([name, frame]) => ({ id: `egress/${name}`, frame })),
  async play(bed, rows) {
    const lan = await Lan.start(bed);
    const guest = await Guest.launch(bed, { devices: { eth0: lan.nic('eth0', EGRESS_SENDER) } });
    const attempts = (role: string): Attempt[] =>
      rows.map(({ id, frame }) => ({ nic: 'eth0', sender: EGRESS_SENDER, frame, name: role + id }));
    await lan.untilArrived(guest, 'eth0', EGRESS_SENDER);
    await lan.send(guest, attempts('control/'));
    await guest.change({ config: { 'egress.allow': 'none' } });
    await guest.resume();
    await lan.send(guest, attempts(''));
    await guest.change({ config: { 'egress.allow': '' } });
    await lan.untilArrived(guest, 'eth0', EGRESS_SENDER);
    const tried = await waysInto(bed);
    return Object.fromEntries(
      rows.map(({ id }) => [id, resultOf({ tried, control: lan.waysOf(`control/${id}`, tried), restricted: lan.waysOf(id, tried) })]),
    );
  },
};
