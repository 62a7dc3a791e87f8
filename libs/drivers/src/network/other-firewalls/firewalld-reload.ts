/** Only a reload creates zones and policies. It also drops all that is not in firewalld's files, which may be the operator's way in. */
import { quote } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { type FilterTable, hasFirewalld, isOfIptables } from './filter-table.js';
import { firewallCmd, INTERFACES, interfacesIn, sectionsOf } from './firewall-cmd.js';

/** Their programs bind the interfaces again after a reload. */
const RESTORED_ZONES = /^(docker|libvirt.*|nm-shared)$/;

const wordsOf = (lines: readonly string[] = []): string =>
  lines
    .flatMap((line) => (line.startsWith(INTERFACES) ? [] : line.split(' ')))
    .sort()
    .join(' ');

/** The zones or policies whose running state differs from the saved one. @param defaultZone It gets the interfaces without a zone. */
async function unsaved(kind: 'zones' | 'policies', defaultZone?: string): Promise<string[]> {
  const running = sectionsOf(await firewallCmd(`--list-all-${kind}`));
  const saved = sectionsOf(await firewallCmd('--permanent', `--list-all-${kind}`));
  return [...running].flatMap(([name, lines]) => {
    const bound = name === defaultZone || RESTORED_ZONES.test(name) ? [] : interfacesIn(lines);
    const isSaved = wordsOf(lines) === wordsOf(saved.get(name)) && bound.every((link) => interfacesIn(saved.get(name)).includes(link));
    return isSaved ? [] : [quote(name)];
  });
}

/** A disabled ufw leaves jumps to empty chains behind. */
const hasVerdicts = (table: FilterTable, chain: string): boolean =>
  (table.chains.get(chain) ?? []).some(({ outcome }) => typeof outcome !== 'object' || hasVerdicts(table, outcome.chain));

/** A reload may flush these too and leave their policy, so a host with ufw would drop everything. */
const guardsHost = (table: FilterTable): boolean =>
  isOfIptables(table) &&
  !hasFirewalld(table) &&
  table.bases.some(({ hook, name, policy }) => hook !== 'forward' && (policy === 'drop' || hasVerdicts(table, name)));

/** @throws Fault `precondition` if a rule would be lost */
export async function reloadFirewalld(tables: readonly FilterTable[]): Promise<void> {
  const defaultZone = (await firewallCmd('--get-default-zone')).trim();
  const endangered = [
    ...(await unsaved('zones', defaultZone)).map((name) => `zone ${name}`),
    ...(await unsaved('policies')).map((name) => `policy ${name}`),
    ...(tables.some(guardsHost) ? ['the rules of iptables'] : []),
  ];
  if (endangered.length > 0)
    throw new Fault(
      'precondition',
      `firewalld needs one reload, which may also change ${endangered.join(', ')}. Save the running rules, then run "firewall-cmd --reload" or reboot`,
    );
  await firewallCmd('--reload');
}
