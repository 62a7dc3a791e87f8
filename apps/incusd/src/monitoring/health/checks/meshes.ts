import { quote } from '@incus/api/values/go-text.js';
import { PORT_OPENERS } from '@incus/drivers/network/other-firewalls/blocked-ports.js';
import { type Reach, REACHES } from '@incus/drivers/network/mesh/mesh-probes.js';
import { link } from '../../../core/access/caller.js';
import type { MeshFacts } from '../../../core/member/member-facts.js';
import { type Check, type Finding, incus, named, onHost, READ_LOG } from './check.js';
import { familyOf } from '@incus/drivers/network/addresses/ip-address.js';

/** One network, as one member has it. */
type End = MeshFacts & { readonly member: string };
type Pair = readonly [End, End];

/** Only members that have answered are judged: the check `member` reports the others. */
export const meshes: Check = ({ members }) => {
  const networks = new Map<string, End[]>();
  for (const { name: member, answer } of members)
    for (const facts of answer.kind === 'facts' ? answer.facts.meshes : []) {
      const url = link(facts.project, 'networks', facts.name);
      networks.set(url, [...(networks.get(url) ?? []), { ...facts, member }]);
    }
  return [...networks].flatMap(([entity_url, ends]) =>
    [...ends.flatMap(ofMember), ...otherFamily(ends), ...largeMtu(ends), ...ofPairs(ends)].map((found) => ({ ...found, entity_url })),
  );
};

const networkOf = ({ name, project }: End): string => `network ${named(name, project)}`;

function ofMember(end: End): Finding[] {
  const { member, name, project } = end;
  const findings = end.lacking.map(
    (field): Finding => ({
      x_code: 'subnet-full',
      ...{ severity: 'warning', member },
      message: `The member has no ${field.replace('ip', 'IP')} address of its own on ${networkOf(end)}, so it cannot reach instances of other members`,
      advice: 'The subnet is full. Choose a larger one',
      commands: [incus('network set', [name, `${field}.address=CIDR`], { project })],
    }),
  );
  if (end.endpoint === '' && end.memberCount > 1)
    findings.push({
      x_code: 'no-tunnel-address',
      ...{ severity: 'critical', member, commands: [READ_LOG] },
      message: `The member has announced no tunnel address, so it is cut off from ${networkOf(end)}`,
      advice: `An interface must have its cluster.https_address. The log ${onHost(member)} names the cause`,
    });
  if (end.probeFailure !== undefined)
    findings.push({
      x_code: 'tunnel-unchecked',
      ...{ severity: 'warning', member, commands: [incus('admin doctor')] },
      message: `Could not probe the tunnels of ${networkOf(end)}: ${end.probeFailure}`,
      advice: `Check the host ${onHost(member)}`,
    });
  return findings;
}

/** Blames the members with the rarer family. */
function otherFamily(ends: readonly End[]): Finding[] {
  const [most = [], fewer = []] = [4, 6]
    .map((family) => ends.filter(({ endpoint }) => endpoint !== '' && familyOf(endpoint) === family))
    .sort((a, b) => b.length - a.length);
  return fewer.map((end) => ({
    x_code: 'tunnel-family',
    ...{ severity: 'critical', member: end.member, commands: [incus('cluster list')] },
    message: `The member's tunnel address ${end.endpoint} is IPv${familyOf(end.endpoint)}, so ${networkOf(end)} has no tunnel to ${names(most)}`,
    advice: 'Give all members cluster addresses of one family',
  }));
}

const exceedsUnderlay = ({ mtu, mtuMax, memberCount }: End): boolean => memberCount > 1 && mtu > (mtuMax ?? mtu);

function largeMtu(ends: readonly End[]): Finding[] {
  const [end] = ends.filter(exceedsUnderlay).sort((a, b) => (a.mtuMax ?? 0) - (b.mtuMax ?? 0));
  if (end === undefined) return [];
  return [
    {
      x_code: 'mtu-too-large',
      x_field: 'config.bridge.mtu',
      ...{ severity: 'warning', member: end.member },
      message: `The MTU of ${networkOf(end)} is ${end.mtu}, but the member's cluster interface carries only ${end.mtuMax} through the tunnel`,
      advice: "Let the MTU follow the underlay, or raise that of the members' interfaces",
      commands: [incus('network unset', [end.name, 'bridge.mtu'], { project: end.project })],
    },
  ];
}

/** A reply has crossed the tunnel in both directions, so the better result of the two members counts. */
function reachOf([a, b]: Pair): Reach | undefined {
  const results = [a.probe?.reaches[b.nodeId], b.probe?.reaches[a.nodeId]];
  return REACHES.findLast((reach) => results.includes(reach));
}

function ofPairs(ends: readonly End[]): Finding[] {
  const pairs = ends.flatMap((a, at) => ends.slice(at + 1).map((b): Pair => [a, b]));
  const having = (...reaches: readonly Reach[]): Pair[] => pairs.filter((pair) => reaches.some((reach) => reach === reachOf(pair)));
  const isClosed = ({ probe }: End): boolean => (probe?.blocked.length ?? 0) > 0;
  const isUnexplained = (pair: Pair): boolean => !pair.some(isClosed);
  const silent = having('none', 'underlay');
  return [
    ...ends.filter(isClosed).flatMap((end) => closedPort(end, partnersOf(end, silent))),
    ...grouped(having('underlay').filter(isUnexplained), blockedOnTheWay),
    ...grouped(having('none').filter(isUnexplained), unreachable),
    ...(ends.some(exceedsUnderlay) ? [] : grouped(having('small'), smallOnly)),
  ];
}

const partnersOf = (end: End, pairs: readonly Pair[]): End[] =>
  pairs.flatMap((pair) => (pair.includes(end) ? pair.filter((one) => one !== end) : []));

/** A member that fails with many others is one finding. */
function grouped(pairs: readonly Pair[], describe: (end: End, others: readonly End[]) => Finding): Finding[] {
  const [worst] = [...new Set(pairs.flat())]
    .map((end) => ({ end, others: partnersOf(end, pairs) }))
    .sort((a, b) => b.others.length - a.others.length);
  if (worst === undefined) return [];
  const rest = pairs.filter((pair) => !pair.includes(worst.end));
  return [{ ...describe(worst.end, worst.others), member: worst.end.member }, ...grouped(rest, describe)];
}

function names(ends: readonly End[]): string {
  const shown = ends.slice(0, 5).map(({ member }) => quote(member));
  return `${shown.join(', ')}${ends.length > shown.length ? ` and ${ends.length - shown.length} more` : ''}`;
}

const cutOff = (end: End, others: readonly End[]): string =>
  `Member ${quote(end.member)} cannot reach ${names(others)} on ${networkOf(end)}`;

function closedPort(end: End, others: readonly End[]): Finding[] {
  const blocked = end.probe?.blocked ?? [];
  if (others.length === 0) return [];
  const causes = blocked.map(({ chain, port }) => `its firewall chain ${quote(chain)} drops UDP port ${port}`);
  return [
    {
      x_code: 'tunnel-port-closed',
      ...{ severity: 'critical', member: end.member, message: `${cutOff(end, others)}: ${causes.join(', and ')}` },
      advice: `Open the port ${onHost(end.member)}, and add the rule to the firewall's configuration`,
      commands: [...new Set(blocked.flatMap(({ remedy }) => remedy))],
    },
  ];
}

function blockedOnTheWay(end: End, others: readonly End[]): Finding {
  const { port } = end;
  return {
    x_code: 'tunnel-blocked',
    severity: 'critical',
    message: `${cutOff(end, others)}. The hosts answer and the tunnel does not: UDP port ${port} seems to be blocked`,
    advice: 'Open it in both directions: in firewalls and security groups between the members, and in that of each host, with one of these',
    commands: Object.values(PORT_OPENERS).map((open) => open(port).join(' && ')),
  };
}

const unreachable = (end: End, others: readonly End[]): Finding => ({
  x_code: 'underlay-unreachable',
  severity: 'critical',
  message: `${cutOff(end, others)}. The hosts do not answer each other's pings outside the tunnel either`,
  advice: `Check the route ${onHost(end.member)}, and that firewalls let ICMP and UDP port ${end.port} pass`,
  commands: others.slice(0, 1).map(({ endpoint }) => `ip route get ${endpoint}`),
});

const smallOnly = (end: End, others: readonly End[]): Finding => ({
  x_code: 'mtu-too-large',
  x_field: 'config.bridge.mtu',
  severity: 'critical',
  message: `Packets of ${end.mtu} bytes are lost between ${quote(end.member)} and ${names(others)} on ${networkOf(end)}, and small ones pass`,
  advice: "A switch or router between them has a smaller MTU than their interfaces. Raise it, or lower the network's",
  commands: [incus('network set', [end.name, 'bridge.mtu=BYTES'], { project: end.project })],
});
