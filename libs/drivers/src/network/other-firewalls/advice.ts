/** The commands by which an operator lets blocked flows through, also after a reload and a reboot. */
import { portRangeText } from '@incus/api/values/port-range.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { ifPresent } from '../../host/files/if-present.js';
import { readFile } from '../../host/lanes/files.js';
import type { BlockedFlow } from './blocked-flows.js';
import { DOCKER_CHAIN, hasUfw, isOfIptables } from './filter-table.js';
import type { Flow } from './flow.js';
import { iptablesMatch, linkText, nftMatch, richRule, subnetText, ufwMatch } from './rule-texts.js';

export interface Advice {
  /** None contains a semicolon, which separates them in messages. */
  readonly commands: readonly string[];
  /** The chains whose configuration file is unknown, so that their new rules last only until they are loaded again. */
  readonly unsaved: readonly string[];
}

const NFT_CONFIG = '/etc/nftables.conf';
const DOCKER_DROP_INS = '/etc/systemd/system/docker.service.d';

export const readNftConfig = async (): Promise<string> => (await ifPresent(readFile(NFT_CONFIG, 'utf8'))) ?? '';

/** @param nftConfig See {@link readNftConfig}. */
export function adviceFor(all: readonly BlockedFlow[], nftConfig: string): Advice {
  const blocked = all.filter((one) => !isCovered(one, all)).map((one) => ({ ...one, flow: lasting(one.flow) }));
  const by = (firewall: BlockedFlow['firewall']): BlockedFlow[] => blocked.filter((one) => one.firewall === firewall);
  const isSaved = (one: BlockedFlow): boolean => isDefinedIn(nftConfig, one);
  const commands = [
    ...(by('ufw').every(({ table }) => hasUfw(table)) ? [] : ["sed -i 's/^IPV6=.*/IPV6=yes/' /etc/default/ufw", 'ufw reload']),
    ...by('ufw').map(ufwCommand),
    ...firewalldCommands(by('firewalld')),
    ...dockerCommands(by('Docker')),
    ...by(undefined).flatMap((one) => plainCommands(one, isSaved(one))),
  ];
  const unsaved = by(undefined).filter((one) => !isSaved(one));
  return { commands: [...new Set(commands)], unsaved: [...new Set(unsaved.map(({ chain }) => chain))] };
}

/** The rule for the outgoing traffic of a bridge also lets its guests reach each other. */
const isCovered = ({ flow, chain, firewall }: BlockedFlow, all: readonly BlockedFlow[]): boolean =>
  flow.purpose === 'bridged' &&
  all.some(
    (one) =>
      one.flow.purpose === 'outgoing' &&
      one.flow.iif === flow.iif &&
      (one.chain === chain || (firewall === 'ufw' && one.firewall === 'ufw')),
  );

/** Members come and go. The daemon's own rules let only members use the untracked tunnels of a mesh network. */
const lasting = (flow: Flow): Flow =>
  flow.state === 'untracked' ? { ...flow, iif: undefined, oif: undefined, source: undefined, destination: undefined } : flow;

/** ufw takes the first rule that matches, so an `allow` at the end would not overrule a `deny`. */
function ufwCommand({ flow, path }: BlockedFlow): string {
  const isDenied = /^ufw6?-user-/.test(path.at(-1) ?? '');
  return `ufw ${flow.hook === 'forward' ? 'route ' : ''}${isDenied ? 'prepend ' : ''}allow ${ufwMatch(flow)}`;
}

const firewalldCommands = (blocked: readonly BlockedFlow[]): string[] =>
  blocked.length === 0 ? [] : [...blocked.flatMap(firewalldChanges), 'firewall-cmd --reload'];

function firewalldChanges({ flow, path }: BlockedFlow): string[] {
  const { iif, oif, source, destination, ports, protocol } = flow;
  const permanent = (...options: string[]): string => shellCommand('firewall-cmd', '--permanent', ...options);
  const zones = path.flatMap((chain) => /^(?:filter_)?(?:IN|FWD)_(?!policy_|allow-host-ipv6)(.+)$/.exec(chain)?.[1] ?? []);
  const zone = zones.slice(0, 1).map((name) => `--zone=${name}`);
  if (flow.state === 'dnat') return ['sed -i s/^StrictForwardPorts=yes/StrictForwardPorts=no/ /etc/firewalld/firewalld.conf'];
  if (flow.isManaged) return [permanent('--zone=trusted', `--change-interface=${linkText(iif ?? oif ?? '')}`)];
  if (flow.purpose === 'bridged')
    return [permanent(...zone, `--change-interface=${linkText(iif ?? '')}`), permanent(...zone, '--add-forward')];
  if (flow.hook === 'forward') return [permanent('--zone=trusted', `--add-source=${subnetText(source ?? destination ?? '', flow)}`)];
  if (ports === undefined || source || destination) return [permanent(...zone, '--add-rich-rule', richRule(flow).text)];
  return [permanent(...zone, `--add-port=${portRangeText(ports)}/${protocol}`)];
}

const programOf = ({ table }: BlockedFlow): string => table.program?.replace(/-nft$/, '') ?? `${table.family}tables`;

/** Docker has no file for such rules, so its service adds those that are missing after each start. */
function dockerCommands(blocked: readonly BlockedFlow[]): string[] {
  if (blocked.length === 0) return [];
  const call = (one: BlockedFlow, verb: string): string => `${programOf(one)} ${verb} ${DOCKER_CHAIN} ${iptablesMatch(one.flow)} -j ACCEPT`;
  const save = (line: string): string => `${shellCommand('echo', line)} >>${DOCKER_DROP_INS}/incus-networks.conf`;
  return [
    ...blocked.map((one) => call(one, '-I')),
    `mkdir -p ${DOCKER_DROP_INS}`,
    save('[Service]'),
    ...blocked.map((one) => save(`ExecStartPost=-sh -c "${call(one, '-C')} || ${call(one, '-I')}"`)),
    'systemctl daemon-reload',
  ];
}

function plainCommands(one: BlockedFlow, isSaved: boolean): string[] {
  const { table, chain, flow, path } = one;
  if (isOfIptables(table) && !isSaved) return [`${programOf(one)} -I ${path[0]} ${iptablesMatch(flow)} -j ACCEPT`];
  const rule = `insert rule ${chain} ${nftMatch(flow)} accept`;
  const now = shellCommand('nft', ...(rule.includes('"') ? [rule] : rule.split(' ')));
  // The file may lack its last line break.
  return isSaved ? [now, `${shellCommand('printf', '\\n%s\\n', rule)} >>${NFT_CONFIG}`] : [now];
}

/** A rule for a chain that the file does not define would keep the whole file from loading. */
function isDefinedIn(config: string, { table, path }: BlockedFlow): boolean {
  const words = ` ${config.replace(/#.*/g, '').replace(/[\s{]+/g, ' ')}`;
  return words.split(' table ').some((part) => part.startsWith(`${table.family} ${table.name} `) && part.includes(` chain ${path[0]} `));
}
