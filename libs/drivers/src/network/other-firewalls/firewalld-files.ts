/** The permanent configuration that the daemon keeps in firewalld: a zone for its bridges, and policies. `deploy/debian/postrm` knows the names too. */
import { editConfigFile } from '../../host/files/config-file.js';
import { ifPresent } from '../../host/files/if-present.js';
import { isProjectBridge, PROJECT_PREFIX } from '../links/host-names.js';
import { readdir, readFile } from '../../host/lanes/files.js';
import type { Flow } from './flow.js';
import { linkText, richRule } from './rule-texts.js';

const CONFIG = '/etc/firewalld';
export const ZONE = 'incus-managed';

interface Policy {
  /** At most 18 characters. */
  readonly name: string;
  readonly target: 'ACCEPT' | 'CONTINUE';
  readonly from: string;
  readonly to: string;
  /** Whether the flow needs a rich rule here. firewalld itself accepts replies, DNAT and what the host sends. */
  readonly takes?: (flow: Flow) => boolean;
}

export const POLICIES: readonly Policy[] = [
  { name: 'incus-outgoing', target: 'ACCEPT', from: ZONE, to: 'ANY' },
  { name: 'incus-ports', target: 'CONTINUE', from: 'ANY', to: 'HOST', takes: (flow) => flow.hook === 'input' && !flow.isManaged },
  { name: 'incus-routed', target: 'CONTINUE', from: 'ANY', to: 'ANY', takes: (flow) => flow.hook === 'forward' && Boolean(flow.source) },
];

const DESCRIPTION = '<description>Written by incusd for network.manage_firewalls</description>';

const xmlFile = (tag: string, attributes: string, lines: readonly string[]): string =>
  ['<?xml version="1.0" encoding="utf-8"?>', `<${tag}${attributes}>`, ...lines.map((line) => `  ${line}`), `</${tag}>`, ''].join('\n');

/** With a positive priority, the operator's rules in the zones come first. */
const policyXml = ({ target, from, to, takes = () => false }: Policy, flows: readonly Flow[]): string =>
  xmlFile('policy', ` priority="100" target="${target}"`, [
    DESCRIPTION,
    `<ingress-zone name="${from}"/>`,
    `<egress-zone name="${to}"/>`,
    ...new Set(flows.filter(takes).map((flow) => richRule(flow).xml)),
  ]);

const NEW_ZONE = xmlFile('zone', '', [DESCRIPTION, ...['dhcp', 'dhcpv6', 'dns'].map((name) => `<service name="${name}"/>`), '<forward/>']);
const INTERFACE = /[ \t]*<interface\s+name\s*=\s*["']([^"']*)["']\s*(?:\/>|>\s*<\/interface>)\r?\n?/g;

/** Keeps the services and ports that the operator has added to the zone. */
const zoneXml = (text: string | undefined, bridges: readonly string[]): string =>
  (text?.includes('</zone>') ? text : NEW_ZONE)
    .replace(INTERFACE, '')
    .replace('</zone>', `${bridges.map((bridge) => `  <interface name="${bridge}"/>\n`).join('')}</zone>`);

async function otherFiles(directory: 'zones' | 'policies'): Promise<string> {
  const names = ((await ifPresent(readdir(`${CONFIG}/${directory}`))) ?? []).filter(
    (name) => name.endsWith('.xml') && name !== `${ZONE}.xml`,
  );
  return (await Promise.all(names.map((name) => ifPresent(readFile(`${CONFIG}/${directory}/${name}`, 'utf8'))))).join('\n');
}

const ZONE_FILE = `${CONFIG}/zones/${ZONE}.xml`;
const policyFile = ({ name }: Policy): string => `${CONFIG}/policies/${name}.xml`;

/**
 * The interfaces of our zone. A bridge that the operator has put into a different zone stays there. Tenants can create many networks,
 * so theirs share a wildcard unless that would match a different interface.
 */
export async function zoneInterfaces(flows: readonly Flow[]): Promise<string[]> {
  const taken = [...(await otherFiles('zones')).matchAll(INTERFACE)].map(([, name = '']) => name);
  const managed = flows.flatMap(({ isManaged, iif }) => (isManaged && iif && !taken.includes(iif) ? [iif] : []));
  const others = (await readdir('/sys/class/net')).filter((name) => !isProjectBridge(name) && !managed.includes(name));
  const isPrefixFree = ![...taken, ...others].some((name) => name.startsWith(PROJECT_PREFIX));
  return [...new Set(managed.map((name) => linkText(isPrefixFree && isProjectBridge(name) ? `${PROJECT_PREFIX}*` : name)))];
}

export async function writeFirewalldFiles(flows: readonly Flow[], bridges: readonly string[]): Promise<void> {
  // firewalld does not load a policy that names a missing zone.
  await editConfigFile(ZONE_FILE, (text) => zoneXml(text, bridges));
  for (const policy of POLICIES) await editConfigFile(policyFile(policy), () => policyXml(policy, flows));
}

/** The zone stays, without interfaces, while a policy of the operator names it. */
export async function removeFirewalldFiles(): Promise<void> {
  for (const policy of POLICIES) await editConfigFile(policyFile(policy), () => undefined);
  const isNamed = (await otherFiles('policies')).includes(ZONE);
  await editConfigFile(ZONE_FILE, (text) => (isNamed ? zoneXml(text, []) : undefined));
}
